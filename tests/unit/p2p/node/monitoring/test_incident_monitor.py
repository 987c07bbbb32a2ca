"""Conditions become incidents and terminal lines, and their history outlives a restart."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from managers.cluster.heartbeat_table import HeartbeatTable
from managers.events.catalog import (
    ConditionCleared,
    ConditionRaised,
    LeaderChanged,
    NodeRestartedAfterCrash,
    RentalStarted,
)
from managers.events.event_router import EventRouter
from managers.report.diagnostics.incident_debouncing import DEBOUNCE_S, QUIET_START_S
from managers.report.diagnostics.notification_planning import NotificationLogEntry
from managers.runtime.condition import Condition, ConditionRegistry, ConditionType, Severity
from managers.runtime.live_settings import LiveSettings
from managers.runtime.unschedulable_reasons import PAUSED, unschedulable_condition
from managers.state.commands import TakeRole
from managers.state.records.members import LEADER
from p2p.node.monitoring.incident_monitor import IncidentMonitor
from p2p.notify.schemas import SentNotificationLogs
from tests.support.builders.cluster_state import START, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.nodes.scripted_parts import MemoryStore, run_services, threadless_with_monotonic
from tests.support.system.threadless_loop import loop_time
from tests.unit.p2p.rental.test_rental_announcer import FUNDED, MACHINE

SETTLE_S = QUIET_START_S + DEBOUNCE_S
PROBLEM = Condition(type=ConditionType.SETTINGS_CONFLICT, message="the settings differ", node="a")


class WatchedNode:
    """One session of the node `a`, with all that its monitor reads."""

    name = "a"
    settings = build_settings(notify={"url": "https://hooks.invalid/1"})
    live_settings = LiveSettings(settings)
    duties = SimpleNamespace(statuses=())
    ledger = FUNDED
    is_leader = True
    write_problem = ""
    member_conditions = ()

    def __init__(self, store=None, *, is_guest=False):
        self.store = store or MemoryStore()
        self.elect("a")
        self.consensus = self
        self.router = EventRouter("a", str(self.store.writes), self.clock)
        self.conditions = ConditionRegistry(self.clock)
        self.unfit_nodes = {}
        self.unschedulable = {}
        self.silent_s = {}
        self.lines = []
        self.peers = ()
        gossip = SimpleNamespace(member_observations=dict, connected_peers=lambda: self.peers, is_cut_off=False)
        self.membership = SimpleNamespace(
            gossip=gossip,
            sightings=HeartbeatTable(),
            silent_nodes_s=lambda *_: self.silent_s,
            stall_adjusted_now=float,
            unschedulable_nodes=lambda *_: self.unschedulable,
        )
        voters = SimpleNamespace(cluster_write_problem="", unresponsive_voters=(), current_voters=())
        link = SimpleNamespace(calls=None, basics=SimpleNamespace(store=self.store, is_guest=is_guest))
        node = SimpleNamespace(local=self, voters=voters, link=link, gossip=gossip, renting=self)
        self.monitor = IncidentMonitor(node, SimpleNamespace(log_activity_line=self.lines.append), str)

    def clock(self):
        return START + loop_time()

    def elect(self, leader):
        cluster = StateBuilder()
        for name in "abc":
            cluster.join(name)
        cluster.do(TakeRole(role=LEADER, node=leader, session=1, lease_s=60))
        self.state = cluster.state

    @asynccontextmanager
    async def running(self):
        *services, _notifier = self.monitor.services  # nothing is sent
        async with self.monitor.restore_and_save_history(), run_services(*services):
            await asyncio.sleep(1.5)
            yield self

    def events(self, kind):
        return [entry.event.payload for entry in self.router.journal.retained if type(entry.event) is kind]


@threadless_with_monotonic
async def test_an_incident_is_raised_once_across_a_restart_and_then_cleared():
    async with WatchedNode().running() as first:
        first.member_conditions = [PROBLEM]
        await asyncio.sleep(SETTLE_S)
    async with WatchedNode(first.store).running() as second:
        second.member_conditions = [PROBLEM]
        await asyncio.sleep(SETTLE_S)
        second.member_conditions = []
        await asyncio.sleep(DEBOUNCE_S + 2)
    assert [line.event for line in first.lines + second.lines] == ["trouble", "recovered"]
    assert len(second.events(ConditionRaised)) == len(second.events(ConditionCleared)) == 1
    assert second.events(NodeRestartedAfterCrash) == []


@pytest.mark.parametrize(
    ("change", "events"),
    [({"type": ConditionType.HALTED}, 1), ({"severity": Severity.INFO}, 0), ({"type": ConditionType.NODE_DOWN}, 0)],
)
@threadless_with_monotonic
async def test_halts_information_and_reported_outages_get_no_terminal_line(change, events):
    async with WatchedNode().running() as node:
        node.member_conditions = [PROBLEM.model_copy(update=change)]
        await asyncio.sleep(SETTLE_S)
    assert (len(node.events(ConditionRaised)), node.lines) == (events, [])


@pytest.mark.parametrize(("is_guest", "reasons"), [(False, {"b": "Planned", "c": "Restarting"}), (True, {})])
@threadless_with_monotonic
async def test_an_absence_is_planned_only_if_the_node_was_still_paused_and_guests_report_none(is_guest, reasons):
    async with WatchedNode(is_guest=is_guest).running() as node:
        for paused in ("bc", "b"):
            node.unschedulable = dict.fromkeys(paused, unschedulable_condition(PAUSED, "paused"))
            await asyncio.sleep(1)
        node.unschedulable = {}
        node.silent_s = {"b": 60, "c": 60}
        await asyncio.sleep(SETTLE_S)
    assert {condition.node: condition.reason for condition in node.conditions.refresh()} == reasons
    assert (len(node.events(ConditionRaised)), node.lines) == (len(reasons), [])


@threadless_with_monotonic
async def test_a_failing_disk_is_reported_and_the_next_start_records_an_unclean_end():
    async with WatchedNode().running() as node:
        node.store.is_full = True
        node.ledger = FUNDED.with_rentals(MACHINE)
        await asyncio.sleep(2)
        assert "the disk is full" in node.conditions.refresh()[0].message
        node.store.is_full = False
        await asyncio.sleep(2)
        node.store.is_full = True  # harmless while nothing changes
        await asyncio.sleep(2)
        assert node.conditions.refresh() == ()
    node.store.resource_samples = [SimpleNamespace(at=node.clock() - 90)]
    async with WatchedNode(node.store).running() as restarted:
        assert restarted.events(NodeRestartedAfterCrash)[0]["down_seconds"] == 90
        assert restarted.events(RentalStarted)
        announced = []
        restarted.router.spread = announced.append
        restarted.peers = ("b",)
        await asyncio.sleep(3)
        assert [type(event) for event in announced] == [NodeRestartedAfterCrash]


@threadless_with_monotonic
async def test_a_restart_remembers_the_sent_notifications_and_reports_a_new_leader_once_it_has_a_quorum():
    async with WatchedNode().running() as first:
        (receiver,) = first.monitor.notifier.sent_logs.logs
        sent = SentNotificationLogs(logs={receiver: {"rental": NotificationLogEntry(at=5)}})
        first.monitor.notifier.merge_sent_logs(sent)
    node = WatchedNode(first.store)
    node.elect("b")
    node.write_problem = "no quorum"
    async with node.running():
        assert node.events(LeaderChanged) == []
        node.write_problem = ""
        await asyncio.sleep(3)
    assert [(event["previous"], event["node_id"]) for event in node.events(LeaderChanged)] == [("a", "b")]
    assert node.monitor.notifier.sent_logs == sent
