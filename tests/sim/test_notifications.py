"""Outage detection, incidents and notifications of several nodes together, in virtual time."""

import asyncio
from asyncio import sleep
from functools import wraps
from types import SimpleNamespace

import pytest

from managers.report.diagnostics.incident_debouncing import IncidentTracker, TrackerContext
from managers.report.diagnostics.outages import MemberReachability, OutageDetector
from managers.runtime.condition import Condition, ConditionRegistry, ConditionType, Severity
from managers.runtime.duties import DutyStatus
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER, Member, NodeTrustOrigin, RoleLease
from p2p.node.monitoring.notification_sender import ClusterNotificationSender
from p2p.notify.notifier import Notifier, StandaloneSenderPolicy, build_notify_service
from p2p.notify.schemas import SentNotificationLogs, WebhookDeliveryResult
from p2p.notify.webhook import Webhook
from p2p.transport.client.signed_calls import UnreachableError
from tests.support.builders.statuses import NOW, champion_status, game_status
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.experiments.test_experiments import Lab

URLS = {"notify.url": "http://127.0.0.1/first"}
BACKUP = Condition(type=ConditionType.BACKUP_STALLED, message="The backup is overdue.", remedy="Check the disk.")
WORKERS = [f"w{number:02}" for number in range(100)]


def clock():
    return NOW + asyncio.get_running_loop().time()


class SimNode:
    def __init__(self, world, name, urls):
        self.world, self.name, self.clock, self.changes = world, name, clock, []
        self.detector, self.tracker = OutageDetector(), IncidentTracker()
        self.notifier = Notifier(
            urls, ClusterNotificationSender(self, world, world, self.detector, str), self.tracker, clock
        )

    state = property(lambda self: self.world.state)
    is_leader = property(lambda self: self.state.roles[LEADER].node == self.name and self.world.has_quorum)

    def resume(self):
        self.running = asyncio.create_task(self.run())

    async def run(self):
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.track())
            tasks.create_task(self.notifier.run(lambda: None))

    async def track(self):
        world = self.world
        while True:
            view = MemberReachability(self.state, self.state.members.keys() - world.down, world.down, world.stopped)
            conditions = [*self.detector.update(clock(), view), *self.notifier.conditions()]
            conditions += world.leader_conditions if self.is_leader else ()
            observer = TrackerContext(
                self.name, self.is_leader, world.has_quorum, self.state.members, world.down, world.duties
            )
            self.changes += self.tracker.update(clock(), conditions, observer)
            await sleep(1)


class World:
    """The network, the replicated state and the receivers."""

    def __init__(self):
        self.state, self.status, self.duties = ClusterState(), SimpleNamespace(games=()), ()
        self.nodes, self.down, self.stopped = {}, set(), set()
        self.leader_conditions, self.payloads, self.broken, self.calls = [], [], set(), 0

    has_quorum = property(lambda self: 2 * len({*self.state.voters} - self.down) > len(self.state.voters))

    async def form(self, voters="abc", cores=1, urls=URLS):
        self.join(voters, cores=cores)
        self.change(voters=tuple(voters))
        self.elect("a")
        for name in voters:
            self.start(name, urls)
        await sleep(60)

    def change(self, **fields):
        self.state = self.state.model_copy(update=fields)

    def join(self, names, cores=1, **fields):
        fields |= {"session": 1, "cores": cores, "gpus": 0, "memory_bytes": 0, "joined_at": 0}
        self.change(members=self.state.members | {name: Member(node=name, **fields) for name in names})

    def remove(self, names):
        members = dict(self.state.members)
        self.change(former_members={name: members.pop(name).origin for name in names}, members=members)
        self.down -= set(names)

    def elect(self, name):
        self.change(roles={LEADER: RoleLease(name=LEADER, node=name, session=1, seq=1, until=0)})

    def start(self, name, urls=URLS):
        previous, node = self.nodes.get(name), SimNode(self, name, urls)
        if previous is not None:
            node.notifier.merge_sent_logs(previous.notifier.sent_logs)
        self.nodes[name] = node
        self.down.discard(name)
        self.stopped.discard(name)
        node.resume()

    def kill(self, names, *, cleanly=False):
        self.down |= set(names)
        self.stopped |= set(names if cleanly else ())
        for name in self.nodes.keys() & set(names):
            self.nodes[name].running.cancel()

    async def request(self, peer, _method, _path, body, **_limits):
        self.calls += 1
        if peer in self.down or peer not in self.nodes:
            raise UnreachableError(peer, "no connection")
        self.nodes[peer].notifier.merge_sent_logs(SentNotificationLogs.model_validate_json(body))
        return self.nodes[peer].notifier.sent_logs.model_dump_json().encode()

    async def collect(self, seconds=400):
        """The texts that have arrived since the previous call, after this much more time."""
        await sleep(seconds)
        payloads, self.payloads = self.payloads, []
        return [payload["text"] for payload in payloads]


@pytest.fixture
def world(monkeypatch):
    world = World()

    async def post(webhook, payload):
        delivered = webhook.name not in world.broken
        world.payloads += [payload] if delivered else []
        return WebhookDeliveryResult(receiver=webhook.name, delivered=delivered, detail="responded with status 500")

    monkeypatch.setattr(Webhook, "post", post)
    return world


def virtual(test):
    @wraps(test)
    def run(**fixtures):
        run_virtual(test(**fixtures))
        assert all(node.running.cancelled() for node in fixtures["world"].nodes.values()), "a crash is not silence"

    return run


@virtual
async def test_a_dead_leader_is_sent_once_and_resolved_by_a_later_leader(world):
    await world.form()
    assert world.calls == 0
    world.kill("a")
    world.elect("b")
    (text,) = await world.collect(80)
    assert "a is down. Check the machine" in text
    assert "One more failure" in text
    world.elect("c")
    assert await world.collect() == []
    world.start("a")
    world.elect("a")
    (text,) = await world.collect()
    assert "Resolved: a is back" in text


@virtual
async def test_a_lost_quorum_is_sent_by_one_survivor(world):
    await world.form("abcde")
    world.kill("abc")
    (text,) = await world.collect()
    assert text.startswith("No majority: 2 of 5")
    assert "3 machines are down: a, b and c." in text
    for name in "abc":
        world.start(name)
    (text,) = await world.collect()
    assert "Resolved: No majority" in text


@virtual
async def test_a_follower_reports_the_only_voter(world):
    world.join("b")
    await world.form("a")
    world.start("b")
    await sleep(60)
    world.kill("a")
    (text,) = await world.collect()
    assert "a is down" in text


@pytest.mark.parametrize("origin", [NodeTrustOrigin.OWN, NodeTrustOrigin.RENTED])
@virtual
async def test_99_of_100_workers_dying_is_one_message(world, origin):
    world.join(WORKERS, origin=origin)
    await world.form()
    for name in WORKERS[:99]:
        world.kill([name])
        await sleep(0.25)
    (text,) = await world.collect(150)
    assert text.startswith("99 machines are down")
    world.remove(WORKERS[:99])
    (text,) = await world.collect(100)
    assert text.endswith("and 96 more are no longer in the cluster.")


@virtual
async def test_a_persisting_problem_is_neither_repeated_nor_resolved_by_elections_and_restarts(world):
    await world.form()
    world.leader_conditions = [BACKUP]
    assert await world.collect() == ["The backup is overdue. Check the disk."]
    world.elect("b")
    assert await world.collect() == []
    assert [change for change, _ in world.nodes["a"].changes] == ["raised", "handed_over"]
    world.kill("abc")
    world.leader_conditions = []
    for name in "abc":
        world.start(name)
    await sleep(100)
    world.leader_conditions = [BACKUP]
    assert await world.collect() == []
    world.leader_conditions = [BACKUP.model_copy(update={"severity": Severity.CRITICAL})]
    assert len(await world.collect()) == 1
    world.leader_conditions = []
    assert await world.collect() == ["Resolved: The backup is overdue."]


@virtual
async def test_a_stalled_duty_is_resolved_by_a_success_and_not_by_a_new_deadline(world):
    await world.form()
    world.leader_conditions = [BACKUP.model_copy(update={"subject": "backup"})]
    assert len(await world.collect()) == 1
    world.elect("b")
    world.leader_conditions, world.duties = [], [DutyStatus(name="backup", state="ok", deadline_s=3600)]
    assert await world.collect() == []
    world.duties = [DutyStatus(name="backup", state="ok", deadline_s=3600, last_success_at=clock())]
    assert await world.collect() == ["Resolved: The backup is overdue."]


@virtual
async def test_rolling_and_full_restarts_are_quiet_but_a_node_that_stays_away_is_not(world):
    await world.form()
    for name, successor in ("ab", "bc", "ca"):
        world.kill(name, cleanly=True)
        world.elect(successor)
        await sleep(200)
        world.start(name)
        await sleep(20)
    world.kill("abc")
    for name in "abc":
        world.start(name)
        await sleep(120)
    assert await world.collect() == []
    world.kill("c", cleanly=True)
    (text,) = await world.collect()
    assert "c is down" in text


@virtual
async def test_a_starting_cluster_opens_no_incident(world):
    world.down = {"b", "c"}
    world.join("abc")
    world.change(voters=tuple("abc"))
    world.elect("a")
    world.start("a")
    await sleep(40)
    world.down = set()
    await sleep(200)
    assert world.nodes["a"].changes == []


@virtual
async def test_a_night_with_rented_machines_and_a_sleeping_owner_is_quiet(world):
    world.join(WORKERS[:10], origin=NodeTrustOrigin.RENTED)
    await world.form("a", cores=0)
    world.kill(WORKERS[:2])
    await sleep(400)
    assert {condition.reason for _, condition in world.nodes["a"].changes} == {"Preempted"}
    world.leader_conditions = [Condition(type=ConditionType.STATE_NOT_REPLICATED, message="only on a")]
    world.leader_conditions += [Condition(type=ConditionType.OVERHEATING, message="hot", node="w05", forwarded=True)]
    world.nodes["a"].running.cancel()
    await sleep(3600)
    world.nodes["a"].resume()
    await sleep(5)
    world.kill(WORKERS[:10])
    await sleep(150)
    world.down = set()
    await sleep(100)
    world.join(WORKERS[:10], origin=NodeTrustOrigin.RENTED, draining=True)
    world.kill(WORKERS[:10])
    await sleep(400)
    world.remove(WORKERS[:10])
    world.leader_conditions = []
    assert await world.collect() == []


@virtual
async def test_nobody_computing_is_sent_unless_the_workers_are_drained(world):
    await world.form("a", cores=0)
    (text,) = await world.collect()
    assert text.startswith("No machine is accepting jobs. All nodes only coordinate.")
    world.join("w")
    assert await world.collect() == ["Resolved: No machine is accepting jobs."]
    world.join("w", draining=True)
    world.kill("w")
    assert await world.collect() == []
    assert {condition.reason for condition in world.nodes["a"].tracker.open.values()} == {"Drained", "Planned"}


@virtual
async def test_a_flapping_condition_is_throttled_and_not_lost(world):
    await world.form("a")
    for conditions in [[BACKUP], []] * 8 + [[BACKUP]]:
        world.leader_conditions = conditions
        await sleep(100)
    assert len(await world.collect(0)) == 8
    assert await world.collect(1800) == ["The backup is overdue. Check the disk."]


@pytest.mark.parametrize("persists", [True, False])
@virtual
async def test_an_undeliverable_message_is_a_condition_and_is_retried(world, persists):
    await world.form(urls={**URLS, "notify.urls[0]": "http://127.0.0.1/second"})
    world.broken, world.leader_conditions = {"notify.url"}, [BACKUP]
    problem, failure = await world.collect()
    assert "Notifications cannot be delivered: notify.url responded with status 500" in failure
    world.leader_conditions = [BACKUP] if persists else []
    await world.collect()
    world.broken = set()
    retried, resolved = await world.collect()
    assert retried == (problem if persists else f"Delayed, and possibly out of date: {problem}")
    assert resolved.startswith("Resolved: a: Notifications")


@pytest.mark.parametrize(("leader", "senders"), [("current", ["a"]), ("without a URL", ["b"])])
@virtual
async def test_a_new_champion_is_sent_once_in_the_released_payload(world, leader, senders):
    world.status.games = (game_status(champion=champion_status(1)),)
    await world.form()
    if leader != "current":
        world.kill("a")
        world.start("a", {})
    world.status.games = (game_status(champion=champion_status(0, version=5).model_copy(update={"since": clock()})),)
    await sleep(100)
    world.kill("a", cleanly=True)
    world.elect("c")
    await sleep(100)
    assert [payload["node"] for payload in world.payloads] == senders
    for payload in world.payloads:
        assert payload.keys() == {"at", "cluster", "kind", "text", "node", "link"}
        assert (payload["kind"], payload["text"]) == ("champion", "hex8_2p has a new champion: v5, Elo 1312 ± 24.")


@virtual
async def test_a_process_without_a_cluster_notifies_on_its_own(world):
    registry, conditions = ConditionRegistry(clock), [BACKUP]
    registry.add_source(lambda: conditions)
    services = (registry.service, build_notify_service(URLS, StandaloneSenderPolicy("serve", str), registry, clock))
    world.tasks = [asyncio.create_task(service.run(lambda: None)) for service in services]
    assert await world.collect() == ["The backup is overdue. Check the disk."]
    conditions.clear()
    assert await world.collect() == ["Resolved: The backup is overdue."]


def test_a_slow_first_election_opens_no_incident_but_a_missing_quorum_does():
    failing = Condition(type=ConditionType.NODE_FAILING, node="a", message="a is failing.")
    lost = Condition(type=ConditionType.QUORUM_LOST, message="No majority.")
    slow, alone = IncidentTracker(), IncidentTracker()
    for now in range(100):
        assert slow.update(now, [failing], TrackerContext("a", has_quorum=now >= 90)) == []
        alone.update(now, [failing, lost], TrackerContext("a", has_quorum=False))
    assert list(alone.open.values()) == [lost]


@virtual
async def test_a_delayed_announcement_keeps_its_kind(world):
    await world.form()
    world.broken = {"notify.url"}
    world.status.games = (game_status(champion=champion_status(0).model_copy(update={"since": clock()})),)
    await sleep(30)
    world.status.games = (game_status(champion=champion_status(0, kind="rollback")),)
    world.broken = set()
    await sleep(100)
    (payload,) = world.payloads
    assert payload["text"].startswith("Delayed")
    assert payload["kind"] == "champion"


@virtual
async def test_a_resolution_does_not_quote_the_figure_of_the_alarm(world):
    await world.form()
    world.leader_conditions = [Condition(type=ConditionType.GPU_TIME_WASTED, message="54 % reached training.")]
    assert await world.collect() == ["54 % reached training."]
    world.leader_conditions = []
    assert await world.collect() == ["Resolved: Paid GPU time was being wasted."]


@virtual
async def test_the_verdict_of_an_experiment_reaches_the_webhook_once(world):
    await world.form()
    lab = Lab()
    lab.start(share=1, seeds=3)
    lab.finish()
    experiment = lab.state.experiments[1].model_copy(update={"ended_at": clock()})
    world.change(experiments={1: experiment})
    (text,) = await world.collect()
    assert "experiment 1: training.learning_rate=0.003 is better than the base" in text
