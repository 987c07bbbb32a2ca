"""When a notifier delivers, waits and retries."""

import asyncio
from types import SimpleNamespace

import pytest

from managers.report.diagnostics.incident_debouncing import IncidentTracker
from managers.report.diagnostics.notification_planning import Notification, NotificationLogEntry
from managers.runtime.condition import Condition, ConditionRegistry, ConditionType
from p2p.api.peer.notifications import notification_sync_handlers
from p2p.notify import notifier
from p2p.notify.notifier import GROUP_WAIT_S, StandaloneSenderPolicy, build_notify_service
from p2p.notify.schemas import WebhookDeliveryResult
from tests.support.nodes.direct_calls import DirectClient, in_background
from tests.support.system.threadless_loop import loop_time, threadless

PROBLEM = Condition(type=ConditionType.BACKUP_STALLED, message="the disk is full")


@threadless
async def test_a_lasting_problem_is_retried_with_backoff_until_it_arrives_once(monkeypatch):
    posts = []
    registry = ConditionRegistry(loop_time)
    registry.add_source(lambda: [PROBLEM])
    registry.refresh()

    async def post(webhook, payload):
        posts.append(SimpleNamespace(**payload, conditions=[condition.message for condition in registry.refresh()]))
        return WebhookDeliveryResult(receiver=webhook.name, delivered=len(posts) > 5, detail="is down")

    monkeypatch.setattr(notifier.Webhook, "post", post)
    monkeypatch.setattr(notifier, "POLL_S", 10)
    monkeypatch.setattr(notifier, "RETRY_S", (20, 50))
    service = build_notify_service(
        {"chat": "http://chat.test"}, StandaloneSenderPolicy("serve", str), registry, loop_time
    )
    async with in_background(service.run(lambda: None)):
        await asyncio.sleep(notifier.NOTIFY_AFTER_S + 600)
    assert [attempt.at - posts[0].at for attempt in posts] == [0, 20, 70, 120, 170, 220]
    assert "disk is full" in posts[-1].text
    assert "Notifications cannot be delivered: chat is down." in posts[-1].conditions
    assert len(registry.refresh()) == 1


class Announcer(StandaloneSenderPolicy):
    """A sender with one receiver, which records what arrives and when."""

    def __init__(self, monkeypatch, *, is_primary=True):
        super().__init__("n1", str)
        monkeypatch.setattr(notifier.Webhook, "post", self.receive)
        self.is_primary = lambda: is_primary
        self.notifier = notifier.Notifier({"chat": "http://chat.test"}, self, IncidentTracker(), loop_time)
        self.due = []
        self.received = []
        self.is_up = True
        self.served_by_others = ()

    def announce(self, text, kind="champion"):
        self.due.append(Notification(kind, text, {text: NotificationLogEntry(at=1)}))

    def announcements(self):
        return self.due

    async def sync_sent_logs(self, own):
        self.shared_logs = own.sent_logs
        return self.served_by_others

    async def receive(self, payload):
        if self.is_up:
            self.received.append((payload["text"], loop_time()))
        return WebhookDeliveryResult(receiver="chat", delivered=self.is_up, detail="")

    async def run_until(self, at):
        async with in_background(self.notifier.run(lambda: None)):
            await asyncio.sleep(at - loop_time())


@pytest.mark.parametrize(
    ("kind", "is_primary", "wait_s"),
    [("champion", True, 0), ("trouble", True, GROUP_WAIT_S), ("champion", False, GROUP_WAIT_S)],
)
@threadless
async def test_problems_and_secondary_senders_wait_each_time(monkeypatch, kind, is_primary, wait_s):
    sender = Announcer(monkeypatch, is_primary=is_primary)
    sender.announce("first", kind)
    await sender.run_until(wait_s + 0.5)
    sender.announce("second", kind)
    await sender.run_until(2 * wait_s + 3)
    assert sender.received == [("first", wait_s), ("second", pytest.approx(2 * wait_s, abs=2 * notifier.POLL_S))]


@threadless
async def test_a_node_that_takes_over_a_receiver_does_not_repeat_its_messages(monkeypatch):
    first = Announcer(monkeypatch)
    first.announce("old")
    await first.run_until(2)
    second = Announcer(monkeypatch)
    await DirectClient(notification_sync_handlers(second.notifier)).json(
        "POST /cluster/notifications", first.shared_logs.model_dump()
    )
    second.announce("old")
    second.announce("new")
    second.served_by_others = set(first.shared_logs.logs)
    await second.run_until(4)
    second.served_by_others = ()
    await second.run_until(4 + GROUP_WAIT_S)
    assert second.received == [("new", 2 + GROUP_WAIT_S)]


@pytest.mark.parametrize(
    ("is_taken_over", "expected"), [(False, ["Delayed, and possibly out of date: news"]), (True, [])]
)
@threadless
async def test_a_missed_message_arrives_late_unless_another_node_has_taken_over(monkeypatch, is_taken_over, expected):
    monkeypatch.setattr(notifier, "FAILING_AFTER", 1)
    sender = Announcer(monkeypatch)
    sender.is_up = False
    sender.announce("news")
    await sender.run_until(1)
    sender.is_up = True
    sender.served_by_others = set(sender.shared_logs.logs) if is_taken_over else ()
    sender.due.clear()
    await sender.run_until(4)
    assert list(sender.notifier.conditions()) == []
    sender.served_by_others = ()
    await sender.run_until(4 + GROUP_WAIT_S)
    assert [text for text, _ in sender.received] == expected
