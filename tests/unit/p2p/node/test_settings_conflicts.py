"""Whose local settings are fetched for comparison, and how often."""

from types import SimpleNamespace

import pytest

from managers.state.commands import TakeRole
from managers.state.records.members import LEADER
from p2p.api.schemas.cluster_settings import ClusterConfig
from p2p.node.settings_conflicts import POLL_S, SettingsConflictMonitor
from p2p.transport.client.signed_calls import CallError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.system.threadless_loop import threadless

GUEST = "guest.00aabbcc"


class ComparingNode(StateBuilder):
    settings = build_settings(jobs={"attempts_max": 3})
    response = None

    def __init__(self, name, *, is_leader, is_seeded):
        super().__init__("a")
        for member in ("a", "b", GUEST):
            self.join(member)
        self.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))
        if is_seeded:
            self.configure({})
        self.name = name
        self.is_leader = is_leader
        self.status = SimpleNamespace(settings_conflicts=())
        self.sync = SimpleNamespace(ignored=None, explicit={})
        self.requests = []
        self.monitor = SettingsConflictMonitor(self, self.sync, self, lambda: self.now)

    async def request(self, node, _method, path, **_):
        self.requests.append(node + path)
        if self.response is None:
            raise CallError(node, "no connection")
        return self.response.model_dump_json()

    async def poll(self, times):
        for _ in range(times):
            await self.monitor.poll()
            self.advance(POLL_S)


@pytest.mark.parametrize(
    ("name", "is_leader", "is_seeded", "requests"),
    [
        ("a", True, True, ["b/config/cluster"]),
        ("a", False, False, []),
        ("b", False, False, []),
        ("b", False, True, []),
        (GUEST, False, False, []),
    ],
)
@threadless
async def test_settings_are_fetched_among_own_nodes_and_retried_with_backoff(name, is_leader, is_seeded, requests):
    node = ComparingNode(name, is_leader=is_leader, is_seeded=is_seeded)
    await node.poll(4)
    assert node.requests == 3 * requests


@threadless
async def test_ignored_settings_are_fetched_once_per_session_and_reported_together(caplog):
    node = ComparingNode("a", is_leader=True, is_seeded=True)
    node.sync.ignored = {"jobs.attempts_max": 5}
    local = {"jobs.attempts_max": 5, "jobs.lease_seconds": 77}
    node.response = ClusterConfig(
        revision=1, writable=True, reason="", settings=(), local=local, ignored=("jobs.attempts_max",)
    )
    await node.poll(3)
    (conflict,) = node.status.settings_conflicts
    assert conflict.message == "the settings of a and b differ from the cluster's: jobs.attempts_max is 5 (cluster: 3)"
    assert "ringrift config set" in conflict.remedy
    assert caplog.text.count(conflict.message) == 1
    node.join("b", session=2)
    await node.poll(1)
    assert len(node.requests) == 2
