"""IncidentMonitor: turns a node's conditions into its incident history, its terminal lines and its notifications."""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, suppress

from pydantic import BaseModel, ValidationError

from managers.cluster.reachable_members import Reachability
from managers.events.base import Event
from managers.events.catalog import (
    ConditionCleared,
    ConditionRaised,
    LeaderChanged,
    NodeRestartedAfterCrash,
)
from managers.events.incident_persistence import IncidentHistory
from managers.events.records import ActivityLine
from managers.report.diagnostics.incident_debouncing import (
    IncidentChange,
    IncidentTracker,
    TrackerContext,
    summarize_changes,
)
from managers.report.diagnostics.outages import MemberReachability, OutageDetector
from managers.report.diagnostics.problems import find_rental_idleness
from managers.report.status_cache import StatusCache
from managers.runtime.condition import OUTAGE_TYPES, Condition, ConditionType
from managers.runtime.every import periodic_service
from managers.runtime.service import Service
from managers.runtime.unschedulable_reasons import INTENDED
from managers.state.records.members import LEADER
from p2p.node.monitoring.notification_sender import ClusterNotificationSender
from p2p.node.orchestrator import Node
from p2p.notify.notifier import Notifier
from p2p.notify.schemas import SentNotificationLogs
from p2p.rental.rental_announcer import RentalAnnouncer
from ringrift_core.errors import RingriftError

POLL_S = 1.0
POLL_TIMEOUT_S = 90.0  # longer than two writes to the database may take
FINAL_SAVE_S = 5.0
# The kind and name of the monitor's record in the node's database.
KIND = "monitor/1"
NAME = "state"

logger = logging.getLogger(__name__)


class _SavedMonitorState(BaseModel):
    is_running: bool = False  # still set at the next start after a crash
    leader: str = ""
    notified: SentNotificationLogs = SentNotificationLogs(logs={})


class IncidentMonitor:
    """The incidents of one node. Run `services` inside `restore_and_save_history`."""

    def __init__(self, node: Node, board: StatusCache, link: Callable[[], str]) -> None:
        """Build the monitor and its notifier. `link` returns the URL at which people reach this node, or ""."""
        local = node.local
        self._local = local
        self._voters = node.voters
        self._board = board
        self._store = node.link.basics.store
        self._gossip = node.gossip
        self._renting = node.renting
        self._is_guest = node.link.basics.is_guest

        self._reachability = Reachability(local.name, local.membership)
        self._detector = OutageDetector()
        self._tracker = IncidentTracker()
        self._outages: list[Condition] = []
        self._paused: set[str] = set()

        self._history = IncidentHistory(local.router, self._store)
        self._saved = _SavedMonitorState()
        self._leader = ""
        self._save_error = ""
        self._unannounced_crash: Event | None = None

        self._rental = RentalAnnouncer(local, board, self._history, lambda: node.renting.ledger)
        sender = ClusterNotificationSender(
            local, node.link.calls, board, self._detector, link, lambda: self._rental.notifications
        )
        self.notifier = Notifier(local.live_settings.local.notify.webhook_urls, sender, self._tracker, local.clock)
        local.conditions.add_source(self._conditions)

    @property
    def services(self) -> list[Service]:
        """The monitor's services. Saving has its own, so that a hanging disk delays no notification."""
        return [
            periodic_service("INCIDENTS", POLL_S, self._update_incidents, timeout_s=POLL_TIMEOUT_S),
            periodic_service("INCIDENT_HISTORY", POLL_S, self._save, timeout_s=POLL_TIMEOUT_S),
            *([self.notifier.service] if self._local.settings.notify.webhook_urls else []),
        ]

    @asynccontextmanager
    async def restore_and_save_history(self) -> AsyncIterator[None]:
        """Continue where the previous run ended, and record a clean shutdown when the block ends.

        Raise StorageError if the history cannot be read.
        """
        self._tracker.open = await self._history.restore()
        records = await self._store.load_records(KIND)
        try:
            self._saved = _SavedMonitorState.model_validate_json(records.get(NAME, "{}"))
        except ValidationError as error:
            logger.warning("the notification log is unreadable, so notifications may be repeated: %s", error)
        self._leader = self._saved.leader
        self.notifier.merge_sent_logs(self._saved.notified)

        if self._saved.is_running:  # the previous run crashed; its last resource sample shows roughly when
            samples = await self._store.samples()
            down_s = max(0.0, self._local.clock() - samples[-1].at) if samples else None
            payload = {"node_id": self._local.name, "down_seconds": down_s}
            self._unannounced_crash = self._history.publish_and_retain(NodeRestartedAfterCrash, payload)

        try:
            yield
        finally:
            with suppress(TimeoutError):  # the next start then reports an unclean shutdown
                async with asyncio.timeout(FINAL_SAVE_S):
                    await self._save(is_running=False)

    def _conditions(self) -> Iterator[Condition]:
        yield from self._outages
        yield from self.notifier.conditions()
        if self._save_error:
            yield Condition(
                type=ConditionType.LOCAL_STATE_FAILING,
                reason="WriteFailed",
                message=f"The incident history cannot be saved: {self._save_error}",
                remedy="Check the disk before you restart the node.",
                node=self._local.name,
                subject="incident history",
            )

    async def _update_incidents(self) -> None:
        local = self._local
        now = self._local.clock()
        if not self._is_guest:  # a guest sees only a part of the cluster
            self._outages = self._detector.update(now, self._observe_connectivity())
        self._record_leader_change()

        has_quorum = not self._voters.cluster_write_problem
        if has_quorum:
            self._announce_crash(now)
        members = local.state.members
        unreachable = self._reachability.unreachable
        context = TrackerContext(local.name, local.is_leader, has_quorum, members, unreachable, local.duties.statuses)
        changes = self._tracker.update(now, self._collect_problems(), context)

        for change in changes:
            self._record_incident(change)
        for kind, text in summarize_changes(filter(_should_show_in_terminal, changes)):
            if kind == "raised":
                self._board.log_activity_line(ActivityLine(at=now, event="trouble", weight="trouble", text=text))
            else:
                self._board.log_activity_line(ActivityLine(at=now, event="recovered", weight="outcome", text=text))
        await self._rental.update()

    def _announce_crash(self, now: float) -> None:
        """Tell the other nodes of a crash once there is a connection. They refuse events with an old timestamp."""
        if self._unannounced_crash is not None and self._gossip.connected_peers():
            self._local.router.spread(self._unannounced_crash.model_copy(update={"timestamp": now}))
            self._unannounced_crash = None

    def _collect_problems(self) -> list[Condition]:
        """Collect the conditions that can become incidents: all outages, and others that need attention."""
        conditions = (*self._local.member_conditions, *self._local.conditions.active)
        problems = (condition for condition in conditions if condition.needs_attention)
        idleness = find_rental_idleness(self._outages)  # a rental has events of its own
        outages = (outage for outage in self._outages if outage is not idleness)
        return [*outages, *(condition for condition in problems if condition.type not in OUTAGE_TYPES)]

    def _observe_connectivity(self) -> MemberReachability:
        local = self._local
        reachability = self._reachability
        disconnected = self._voters.unresponsive_voters if self._gossip.connected_peers() else local.state.members
        lease_s = local.settings.jobs.lease_seconds
        reachability.update(
            local.state, time.monotonic(), lease_s, is_leader=local.is_leader, disconnected=disconnected
        )
        self._paused &= reachability.unreachable  # a silent node no longer reports that it is paused
        unschedulable = local.membership.unschedulable_nodes(local.state, time.monotonic())
        self._paused |= {node for node, condition in unschedulable.items() if condition.reason in INTENDED}
        return MemberReachability(
            local.state,
            reachable=reachability.reachable,
            unreachable=reachability.unreachable,
            stopped=reachability.stopped,
            paused=self._paused,
            unschedulable=local.unfit_nodes,
            disconnected_voters=self._voters.unresponsive_voters,
            ledger=self._renting.ledger,
            voters=self._voters.current_voters,
        )

    def _record_leader_change(self) -> None:
        lease = self._local.state.roles.get(LEADER)
        # Without a quorum, a node that has just started may still have an old state
        if lease is not None and lease.node != self._leader and not self._local.consensus.write_problem:
            if self._leader:
                self._history.publish_and_retain(LeaderChanged, {"node_id": lease.node, "previous": self._leader})
            self._leader = lease.node

    def _record_incident(self, incident: IncidentChange) -> None:
        ((change, text),) = summarize_changes([incident])
        payload = {**ConditionRaised.build_payload(incident.condition), "summary": text}
        if change == "raised":
            self._history.publish_and_retain(ConditionRaised, payload)
        else:
            self._history.publish_and_retain(ConditionCleared, {**payload, "outcome": change})

    async def _save(self, *, is_running: bool = True) -> None:
        state = _SavedMonitorState(is_running=is_running, leader=self._leader, notified=self.notifier.sent_logs)
        try:
            await self._history.save()
            if state != self._saved or not is_running:  # a cancelled write may still have reached the disk
                await self._store.save_records(KIND, {NAME: state.model_dump_json(exclude_defaults=True)})
        except RingriftError as error:
            self._save_error = str(error)
        else:
            self._saved = state
            self._save_error = ""


def _should_show_in_terminal(incident: IncidentChange) -> bool:
    """Whether a change gets a line in the terminal; a halt already has one."""
    return incident.condition.needs_attention and incident.condition.type is not ConditionType.HALTED
