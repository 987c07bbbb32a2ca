"""Notifier: delivers the notifications that are due to every receiver, and retries until they arrive.

Nothing is queued: each attempt is planned from the open incidents, so a receiver that returns gets one current message.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import partial

from managers.report.diagnostics.incident_debouncing import IncidentTracker, TrackerContext
from managers.report.diagnostics.notification_planning import (
    NOTIFY_AFTER_S,
    Notification,
    NotificationKind,
    NotificationLog,
    merge_notification_logs,
    plan_notifications,
)
from managers.runtime.condition import Condition, ConditionRegistry, ConditionType
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from p2p.notify.schemas import NotificationTestReport, SentNotificationLogs, WebhookDeliveryResult
from p2p.notify.webhook import Webhook

POLL_S = 1.0
GROUP_WAIT_S = 10.0  # the wait for related incidents, and for a node of a higher rank to respond
RETRY_S = (2.0, 10.0, 30.0, 60.0)  # the wait after each consecutive failure; the last one repeats
FAILING_AFTER = 3  # a receiver is reported after this many failures in a row
PASS_TIMEOUT_S = 300.0  # enough for one message per game, and two about incidents

logger = logging.getLogger(__name__)


class StandaloneSenderPolicy:
    """A process that notifies on its own, such as `serve`. A node overrides the methods to involve its cluster."""

    def __init__(self, name: str, link: Callable[[], str]) -> None:
        """Name the sender. `link` returns the URL at which people reach the process, or ""."""
        self.name = name
        self.link = link

    def cluster_id(self) -> str:
        """The `cluster` field of the payload."""
        return ""

    def is_primary(self) -> bool:
        """Whether no other process takes precedence."""
        return True

    def notify_after_s(self, _condition: Condition, /) -> float | None:
        """Return how long a condition must hold before it is sent, or None if it is never sent."""
        return NOTIFY_AFTER_S

    def announcements(self) -> Iterable[Notification]:
        """Return the messages that are not about incidents. Each is sent unless the log has its entries."""
        return ()

    async def sync_sent_logs(self, _notifier: "Notifier", /) -> Collection[str]:
        """Exchange logs with the other senders, and return the digests of the receivers that they serve."""
        return ()


@dataclass(slots=True)
class _ReceiverState:
    webhook: Webhook
    log: NotificationLog = field(default_factory=dict)
    not_before: float = 0.0  # the earliest time of the next attempt, by the event loop's clock
    has_waited: bool = False  # whether the due messages have already been held back for GROUP_WAIT_S
    failures: int = 0
    error: str = ""
    undelivered: Notification | None = None  # the first message that failed since the last success

    def reset(self) -> None:
        self.has_waited = False
        self.failures = 0
        self.undelivered = None


class Notifier:
    """The notifications of one process."""

    def __init__(
        self,
        urls: Mapping[str, str],
        sender: StandaloneSenderPolicy,
        tracker: IncidentTracker,
        clock: Callable[[], float],
    ) -> None:
        """Create a receiver for each URL.

        `urls` is keyed by the name of the setting that holds each URL. `clock` returns unix seconds.
        """
        self._receivers = [_ReceiverState(Webhook(name, url)) for name, url in urls.items()]
        self._sender = sender
        self._tracker = tracker
        self._clock = clock

    @property
    def service(self) -> Service:
        """The service, under its public name."""
        return Service(name="NOTIFY", run=self.run, progress_s=PASS_TIMEOUT_S)

    @property
    def sent_logs(self) -> SentNotificationLogs:
        """What each receiver has been sent, as far as this process knows."""
        return SentNotificationLogs(logs={receiver.webhook.digest: receiver.log for receiver in self._receivers})

    def merge_sent_logs(self, other: SentNotificationLogs) -> None:
        """Learn what another node, or an earlier run, has sent."""
        for receiver in self._receivers:
            receiver.log = merge_notification_logs(receiver.log, other.logs.get(receiver.webhook.digest, {}))

    def conditions(self) -> Iterator[Condition]:
        """Yield one condition for each receiver that keeps failing."""
        for receiver in self._receivers:
            if receiver.failures >= FAILING_AFTER:
                yield Condition(
                    type=ConditionType.NOTIFICATION_FAILING,
                    reason="Undeliverable",
                    message=f"Notifications cannot be delivered: {receiver.webhook.name} {receiver.error}.",
                    remedy="Check the URL and its receiver. Delivery is retried every minute.",
                    node=self._sender.name,
                    subject=receiver.webhook.name,
                )

    async def send_test_notification(self) -> NotificationTestReport:
        """Post a test message to every receiver, once."""
        text = f"This is a test notification from RingRift on {self._sender.name}. No action is needed."
        deliveries = await asyncio.gather(*(self._post(receiver, "test", text) for receiver in self._receivers))
        return NotificationTestReport(node=self._sender.name, deliveries=tuple(deliveries))

    async def run(self, beat: Beat) -> None:
        """Run until cancelled; a slow receiver does not delay the others."""
        async with asyncio.TaskGroup() as tasks:
            for receiver in self._receivers:
                deliver = partial(self._deliver_due, receiver)
                tasks.create_task(every(POLL_S, deliver, timeout_s=PASS_TIMEOUT_S, beat=beat))

    async def _deliver_due(self, receiver: _ReceiverState) -> None:
        time = asyncio.get_running_loop().time
        if time() < receiver.not_before:
            return
        if not self._due_notifications(receiver):
            receiver.reset()
            return

        served_by_others = await self._sender.sync_sent_logs(self)
        if receiver.webhook.digest in served_by_others:
            receiver.reset()
            receiver.not_before = time() + GROUP_WAIT_S
            return

        # Plan again, because the other senders' logs may show that a message was already sent.
        for notification in self._due_notifications(receiver):
            if not receiver.has_waited and (notification.kind == "trouble" or not self._sender.is_primary()):
                receiver.has_waited = True
                receiver.not_before = time() + GROUP_WAIT_S
                return
            if not await self._deliver(receiver, notification):
                retry_index = min(receiver.failures, len(RETRY_S)) - 1
                receiver.not_before = time() + RETRY_S[retry_index]
                return
            await self._sender.sync_sent_logs(self)
        receiver.reset()

    def _due_notifications(self, receiver: _ReceiverState) -> list[Notification]:
        def delay_s(condition: Condition) -> float | None:
            # A receiver is not notified that deliveries to itself are failing.
            is_own_failure = (
                condition.type is ConditionType.NOTIFICATION_FAILING and condition.subject == receiver.webhook.name
            )
            return None if is_own_failure else self._sender.notify_after_s(condition)

        log = receiver.log
        due = [
            notification
            for notification in self._sender.announcements()
            if merge_notification_logs(log, notification.entries) != log
        ]
        due += plan_notifications(self._clock(), self._tracker, log, delay_s)
        if not due and receiver.undelivered is not None:
            text = f"Delayed, and possibly out of date: {receiver.undelivered.text}"
            return [Notification(receiver.undelivered.kind, text, entries={})]
        return due

    async def _deliver(self, receiver: _ReceiverState, notification: Notification) -> bool:
        delivery = await self._post(receiver, notification.kind, notification.text)
        if delivery.delivered:
            receiver.log = merge_notification_logs(receiver.log, notification.entries)
            receiver.failures = 0
            receiver.undelivered = None
            return True
        if not receiver.failures:
            logger.warning("%s %s; retrying this message: %s", delivery.receiver, delivery.detail, notification.text)
            receiver.undelivered = notification
        receiver.failures += 1
        receiver.error = delivery.detail
        return False

    async def _post(self, receiver: _ReceiverState, kind: NotificationKind, text: str) -> WebhookDeliveryResult:
        sender = self._sender
        origin = {"cluster": sender.cluster_id(), "node": sender.name, "link": sender.link()}
        return await receiver.webhook.post({"at": self._clock(), "kind": kind, "text": text, **origin})


def build_notify_service(
    urls: Mapping[str, str], sender: StandaloneSenderPolicy, registry: ConditionRegistry, clock: Callable[[], float]
) -> Service:
    """Build the notification service of a process that is not a node. The caller must refresh `registry`."""
    tracker = IncidentTracker()
    notifier = Notifier(urls, sender, tracker, clock)
    registry.add_source(notifier.conditions)

    async def track() -> None:
        tracker.update(clock(), registry.active, TrackerContext(sender.name))

    async def run(beat: Beat) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(notifier.run(beat))
            tasks.create_task(every(POLL_S, track, timeout_s=PASS_TIMEOUT_S))

    return Service(name="NOTIFY", run=run)
