"""Which node notifies, of what, and after how long."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.report.diagnostics.notification_planning import NOTIFY_AFTER_S
from managers.report.diagnostics.outages import RESTART_S
from managers.runtime.condition import Condition, ConditionType, Severity
from p2p.node.monitoring.notification_sender import ClusterNotificationSender
from p2p.notify.schemas import SentNotificationLogs
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.builders.statuses import NOW, champion_status, game_status

GUEST = "guest.00aabbcc"


class SendingNode(StateBuilder):
    """A node that started two hours ago, with one receiver."""

    is_any_node_restarting = False
    sent_logs = SentNotificationLogs(logs={"own": {}})

    def __init__(self, members, name="c"):
        super().__init__()
        for member in members:
            self.join(member)
        self.name = name
        self.errors = {}
        self.merged = set()
        self.clock = lambda: NOW - 7200
        self.sender = ClusterNotificationSender(self, self, self, self, str)
        self.clock = lambda: NOW

    async def request(self, peer, *_, **__):
        if peer in self.errors:
            raise self.errors[peer]
        return SentNotificationLogs(logs={peer: {}}).model_dump_json()

    def merge_sent_logs(self, other):
        self.merged.update(other.logs)

    def announced(self, champion):
        self.status = SimpleNamespace(games=[game_status(champion=champion)])
        return [topic.split()[0] for message in self.sender.announcements() for topic in message.entries]


@pytest.mark.parametrize(
    ("members", "kind", "fields", "is_sent"),
    [
        (["c"], ConditionType.STATE_NOT_REPLICATED, {}, True),
        (["c", "d"], ConditionType.STATE_NOT_REPLICATED, {}, True),
        (["c", GUEST], ConditionType.STATE_NOT_REPLICATED, {}, False),
        (["c"], ConditionType.LOCAL_STATE_FAILING, {}, True),
        ([GUEST], ConditionType.LOCAL_STATE_FAILING, {}, False),
        ([GUEST], ConditionType.LOCAL_STATE_FAILING, {"severity": Severity.CRITICAL}, True),
        ([GUEST], ConditionType.RESULTS_REJECTED, {}, True),
        ([GUEST], ConditionType.RESULTS_REJECTED, {"forwarded": True}, False),
    ],
)
def test_what_is_routine_with_guests_is_not_sent_and_the_rest_waits_for_restarts(members, kind, fields, is_sent):
    node = SendingNode(members)
    condition = Condition(type=kind, message="a problem", node=members[0], **fields)
    assert node.sender.notify_after_s(condition) == (NOTIFY_AFTER_S if is_sent else None)
    node.is_any_node_restarting = True
    assert node.sender.notify_after_s(condition) == (RESTART_S if is_sent else None)


@pytest.mark.parametrize(
    ("champion", "topics"),
    [
        (None, []),
        (champion_status(1, kind="bundled"), []),
        (champion_status(1, kind="rollback"), []),
        (champion_status(1), ["champion"]),
        (champion_status(3, rated_at=NOW), ["rating"]),
        (champion_status(3, rated_at=NOW - 9000), []),
    ],
)
def test_only_promotions_and_ratings_since_the_start_are_announced(champion, topics):
    assert SendingNode("c").announced(champion) == topics


@pytest.mark.parametrize(
    ("errors", "served", "topics"),
    [
        ({}, {"a", "b"}, ["champion"]),
        ({"a": CallError("a", "no connection")}, {"b"}, ["champion"]),
        ({"a": CallRefusedError("a", 503, "busy", "busy", {})}, {"b"}, ["champion"]),
    ],
)
def test_receivers_are_left_to_higher_ranked_nodes_that_respond(errors, served, topics):
    node = SendingNode("abcd")
    node.errors = errors
    assert asyncio.run(node.sender.sync_sent_logs(node)) == served
    assert node.merged == {"a", "b", "d"} - errors.keys()
    assert node.announced(champion_status(1)) == topics
