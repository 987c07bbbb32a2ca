"""A running pipeline on virtual time, with a simulated consensus, machine and installer."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from managers import local_node, pipeline
from managers.cluster.self_description import OwnMemberFields
from managers.events.event_router import EventRouter
from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.machine.node_folder import NodeFolder
from managers.machine.resource_monitor import ResourceSnapshot
from managers.promotion.installer import champion_file_condition
from managers.runtime.unschedulable_reasons import (
    DISK_PRESSURE,
    MEMORY_PRESSURE,
    unschedulable_condition,
)
from managers.state import commands
from managers.state.ports import ExitCause
from managers.state.records.members import NodeTrustOrigin
from ringrift_core.errors import RingriftError, StorageError
from tests.support.builders.champion_ratings import rate_champion
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, selfplay
from tests.support.builders.settings import build_settings
from tests.support.nodes.lone_node import lone_pipeline
from tests.support.system.threadless_loop import loop_time, threadless
from tests.unit.managers.jobs.test_job_manager import FakeLauncher

REACTION_S = 0.3  # several wake-ups, but less than the interval between two passes
IDLE_MACHINE = ResourceSnapshot(1 << 40, 1 << 40, 1 << 36, 1 << 36, 0.0, 0, 0)


class FakeConsensus(StateBuilder):
    def __init__(self):
        super().__init__("a")
        self.leader_term = 1
        self.write_problem = ""
        self.listeners = []
        self.snapshot_listeners = []
        self.on_applied = self.listeners.append
        self.on_snapshot = self.snapshot_listeners.append

    def send(self, command):
        before = self.state
        result = super().send(command)
        for listener in self.listeners:
            listener(before, self.state, result)
        return result

    async def propose(self, body, _timeout_s):
        if self.write_problem:
            raise StorageError(self.write_problem)
        return self.send(commands.decode(body))


class FakeInstaller:
    def __init__(self):
        self.installed = {}
        self.outcomes = ()
        self.damaged = ()
        self.passes = 0

    def repair_registry(self, _now):
        return ()

    def install_champions(self, state, _now):
        self.state = state
        self.passes += 1
        return self.outcomes

    def verify_installed(self, _state, _now):
        return self.damaged


class Host:
    """Everything around the pipeline of node "a"."""

    def __init__(self, root):
        self.folder = NodeFolder(root)
        self.cluster = FakeConsensus()
        self.launcher = FakeLauncher()
        self.installer = FakeInstaller()
        self.resources = IDLE_MACHINE
        self.gpu_use = None
        self.uptime_s = 10_000.0
        self.router = EventRouter("a", "1", lambda: self.cluster.now)

    def build(self, duty=frozenset(), **member):
        settings = build_settings(node={"node_id": "a", "cores": 2})
        session = local_node.NodeSession(OwnMemberFields(session=2, **member), lambda: self.cluster.now, self.router)
        return lone_pipeline(settings, self.folder, session, self.cluster, self.launcher, duty)

    def monotonic(self):
        return self.uptime_s + loop_time()

    def measure(self, gpu_use=None):
        self.gpu_use = gpu_use
        return self.resources

    async def skip(self, seconds):
        """Jump ahead on the monotonic clock, and let each service make one pass."""
        self.uptime_s += seconds
        await asyncio.sleep(pipeline.PASS_S)

    def events(self, name):
        return [entry.event.payload for entry in self.router.journal.latest(500) if entry.event.type.name == name]


@pytest.fixture
def host(tmp_path, monkeypatch):
    host = Host(tmp_path)
    monkeypatch.setattr(pipeline, "time", host)
    monkeypatch.setattr(pipeline, "MEASURE_S", pipeline.PASS_S)
    monkeypatch.setattr(pipeline, "create_gpu_probe", lambda: None)
    monkeypatch.setattr(pipeline, "ResourceMonitor", lambda *_: host)
    monkeypatch.setattr(local_node, "time", host)
    monkeypatch.setattr(local_node, "ModelInstaller", lambda *_: host.installer)
    return host


@threadless
async def test_an_elected_node_has_measured_joined_and_claimed_before_its_start_hooks(host):
    seen = []

    async def hook():
        seen.append(
            (loop.node.is_leader, loop.node.machine.resources.memory_bytes, host.cluster.state.members["a"].cores)
        )

    host.cluster.join()
    loop = host.build()
    loop.start_hooks.append(hook)
    async with loop:
        assert seen == [(True, 1 << 36, 2)]
        assert loop.router is host.router


@threadless
async def test_a_snapshot_that_skips_records_is_published_as_missed_events(host):
    async with host.build():
        (on_snapshot,) = host.cluster.snapshot_listeners
        on_snapshot(3, host.cluster.state, host.cluster.state.model_copy(update={"seq": 99}))
        assert {event["last_seq"] for event in host.events("EVENTS_MISSED")} == {99}


@threadless
async def test_a_node_whose_name_belongs_to_another_key_cannot_start(host):
    host.cluster.join(public_key="A" * 43)
    with pytest.raises(RingriftError, match="the node cannot start"):
        await host.build().__aenter__()


@threadless
async def test_a_follower_joins_decides_only_while_elected_and_stays_out_once_removed(host):
    host.cluster.leader_term = None
    async with host.build() as loop:
        for term, is_deciding in ((None, False), (None, False), (2, True), (None, False)):
            host.cluster.leader_term = term
            loop.wake_controllers()
            await asyncio.sleep(0.1)
            assert ("DISPATCHER" in loop.node.status.waits) is is_deciding
        host.cluster.do(commands.RemoveMember(node="a"))
        await asyncio.sleep(REACTION_S)
        assert not host.cluster.state.members


@pytest.mark.parametrize(("duty", "kinds"), [(pipeline.EXPERIMENTS, []), (pipeline.REQUESTED_PROMOTIONS, ["gauntlet"])])
@threadless
async def test_a_node_dispatches_only_the_jobs_of_its_duty_and_requeues_them_when_it_stops(host, duty, kinds):
    host.cluster.add_candidate(A)
    host.cluster.enqueue(selfplay())
    async with host.build(duty) as loop:
        await asyncio.sleep(REACTION_S)
        assert [child.order.kind for child in host.launcher.children] == kinds
        assert "QUEUE_POPULATOR" not in loop.node.service_statuses
    assert not host.cluster.state.jobs.on("a")


@threadless
async def test_a_pause_for_the_owner_stops_jobs_quickly_and_explains_the_wait(host):
    async with host.build() as loop:
        name = host.cluster.start_selfplay()
        await asyncio.sleep(REACTION_S)
        normal_stop_s = loop.node.jobs.stop_timeout_s
        loop.node.machine.pause.load({"paused": host.cluster.now + 60})
        loop.wake_controllers()
        await asyncio.sleep(REACTION_S)
        assert host.cluster.job(name).status == "queued"
        assert loop.node.jobs.stop_timeout_s < normal_stop_s
        assert any(loop.node.machine.pause.reason in wait.message for wait in loop.node.wait_conditions)
        assert loop.node.report.unschedulable == loop.node.machine.pause.condition


@threadless
async def test_the_reports_of_a_job_reach_heartbeats_events_listeners_and_the_gpu_monitor(host):
    host.resources = replace(IDLE_MACHINE, gpus=GpuSnapshot((Gpu(0, "RTX", "GPU-a"),)))
    name = host.cluster.add_candidate(A)
    heard = []
    async with host.build() as loop:
        loop.node.report_listeners.append(lambda _job, report: heard.append(report["event"]))
        host.cluster.lease(name, gpus=1)
        await asyncio.sleep(REACTION_S)
        (child,) = host.launcher.children
        child.emit({"event": "device", "device": "GPU-a"})
        child.emit({"event": "progress", "opponent": "random", "games": 10, "wins": 8, "cap": 400})
        await host.skip(0)

        report = loop.node.report
        assert heard == ["device", "progress"]
        assert (report.resources.gpus, report.gpus.devices[0].jobs) == (1, (name,))
        assert report.jobs[0].word.progress.startswith("won 8 of 10")
        assert report.jobs[0].word.gauge.share > 0
        assert [event["win_rate"] for event in host.events("EVALUATION_PROGRESS")] == [0.8]
        assert host.gpu_use == {0}
        assert host.cluster.state.members["a"].gpus == 1
        child.end(ExitCause.FAILED)


@threadless
async def test_low_memory_is_published_once(host):
    async with host.build():
        await asyncio.sleep(REACTION_S)
        assert not host.events("MEMORY_PRESSURE")
        host.resources = replace(
            IDLE_MACHINE, conditions=(unschedulable_condition(MEMORY_PRESSURE, "memory: full"),), memory_free_bytes=5
        )
        await asyncio.sleep(2 * pipeline.PASS_S)
    assert [event["available_bytes"] for event in host.events("MEMORY_PRESSURE")] == [5]


@threadless
async def test_an_unchanged_curriculum_is_published_once(host):
    async with host.build():
        await asyncio.sleep(2 * pipeline.PASS_S + REACTION_S)
    assert len(host.events("CURRICULUM_REBALANCED")) == 1


@threadless
async def test_champions_are_installed_on_change_and_a_damaged_file_is_reported_once(host, caplog):
    host.installer.outcomes = (champion_file_condition("Installed", "done", GAME),)
    async with host.build() as loop:
        await asyncio.sleep(pipeline.PASS_S + REACTION_S)
        passes = host.installer.passes
        host.cluster.force_promote(A)
        await host.skip(0)
        assert (host.installer.passes, loop.node.status.champion_files) == (passes + 1, ())

        host.installer.damaged = (champion_file_condition("Damaged", "a flipped bit", GAME, B),)
        await host.skip(pipeline.CHECK_S)
        await host.skip(0)
        assert loop.node.status.champion_files == host.installer.damaged
    assert [(event["expected_sha256"], event["found_sha256"]) for event in host.events("CANONICAL_DAMAGED")] == [(A, B)]
    assert [record.levelname for record in caplog.records if "a flipped bit" in record.message] == ["ERROR"]


@threadless
async def test_a_rating_is_installed_at_once_even_if_it_arrives_as_the_node_stops(host):
    async with host.build():
        host.cluster.force_promote(A)
        await asyncio.sleep(pipeline.PASS_S + REACTION_S)
        rate_champion(host.cluster)
    assert A in host.installer.state.learner(GAME).ladder_ratings


@threadless
async def test_each_outage_of_the_log_is_reported_once_and_decisions_resume_after_it(host, caplog):
    async with host.build(frozenset({"QUEUE_POPULATOR"})) as loop:
        for outages in (1, 2):
            for name in list(host.cluster.state.jobs.active):
                host.cluster.do(commands.Cancel(job=name, reason=""))
            for problem in ("disk full", "disk full", ""):
                host.cluster.write_problem = problem
                loop.wake_controllers()
                await asyncio.sleep(0.06)
            assert host.cluster.state.jobs.active
            assert caplog.text.count("cannot save the cluster state") == outages


@threadless
async def test_the_leader_quarantines_members_for_failed_audits_and_lost_nets(host):
    host.cluster.add_champion(A)
    host.cluster.join("b")
    async with host.build() as loop:
        assert loop.lost == {}
        loop.files.lost = {A}
        loop.files.audit_failures = {"b": "invented games"}
        await asyncio.sleep(REACTION_S)
        assert loop.lost == {GAME: A}
        assert set(loop.node.membership.reliability.quarantined) == {"a", "b"}
        assert host.cluster.state.members["b"].draining


@threadless
async def test_old_job_folders_are_deleted_after_a_while(host, monkeypatch):
    monkeypatch.setattr("managers.jobs.job_manager.FOLDERS_KEPT", 0)
    old_folder = host.folder.job("forgotten")
    old_folder.mkdir(parents=True)
    async with host.build():
        await asyncio.sleep(REACTION_S)
        assert old_folder.exists()
        await host.skip(pipeline.CLEAN_S)
        assert not old_folder.exists()


@threadless
async def test_games_are_counted_less_often_while_idle_and_errors_reach_the_duty(host):
    scans = []

    def scan(_state):
        scans.append(loop_time())
        return pipeline.Decision((commands.Drain(node="stranger"),))

    loop = host.build(frozenset({"DATA_COUNTER"}))
    counter = SimpleNamespace(
        is_report_due=True, error="", deadline_s=60, decide_count_updates=scan, delete_abandoned_files=lambda _now: 0
    )
    loop.files.game_counter = counter
    host.uptime_s += pipeline.IDLE_S
    async with loop:
        await asyncio.sleep(3.5)
        assert "stranger" in loop.node.duties.statuses[0].last_error
        counter.error = "unreadable shard"
        await asyncio.sleep(2)
        assert loop.node.duties.statuses[0].last_error == "unreadable shard"
        host.cluster.start_selfplay()
        await asyncio.sleep(2)
        counter.is_report_due = False
        await asyncio.sleep(1)
    assert scans == [0, 5, 6, 7]


@pytest.mark.parametrize(
    ("duty", "term", "is_voter", "is_monitoring"),
    [
        (pipeline.EVERYTHING, 1, False, True),
        (pipeline.EVERYTHING, None, True, True),
        (pipeline.EVERYTHING, None, False, False),
        (pipeline.EVALUATION, 1, True, False),
    ],
)
@threadless
async def test_leaders_and_voters_with_all_duties_monitor_learning(host, duty, term, is_voter, is_monitoring):
    host.cluster.join(session=2)
    host.cluster.fail_job(host.cluster.enqueue_training())
    node = host.build(duty).node
    host.cluster.do(node.leadership.claim_or_renew_command(host.cluster.now))
    node.conditions.refresh()

    if is_voter:
        host.cluster.do(commands.SetVoters(voters=("a",)))
    host.cluster.leader_term = term
    assert [condition.subject for condition in node.conditions.refresh()] == ["training"] * is_monitoring


@pytest.mark.parametrize(
    ("cores", "unfit", "write_problem", "waiting_s"),
    [(2, "", "", 5), (0, "", "", 0), (2, "disk", "", 0), (2, "", "no quorum", 0)],
)
@threadless
async def test_learning_deadlines_pause_while_no_job_can_run(host, cores, unfit, write_problem, waiting_s):
    host.cluster.join(session=2, cores=cores)
    host.cluster.do(commands.SetVoters(voters=("a",)))
    host.cluster.write_problem = write_problem
    node = host.build(pipeline.EVERYTHING).node
    node.machine.resources = replace(
        IDLE_MACHINE, conditions=(unschedulable_condition(DISK_PRESSURE, unfit),) if unfit else ()
    )
    node.conditions.refresh()
    host.cluster.advance(5)
    node.conditions.refresh()
    assert [duty.waiting_s for duty in node.duties.statuses if duty.name == "selfplay"] == [waiting_s]


@pytest.mark.parametrize("origin", [NodeTrustOrigin.OWN, NodeTrustOrigin.INVITED])
@threadless
async def test_a_guest_trains_no_small_nets(host, origin):
    node = host.build(frozenset({"DISTILLATION"}), origin=origin).node
    assert ("DISTILLATION" in node.service_statuses) == (origin is NodeTrustOrigin.OWN)


@threadless
async def test_a_users_write_fails_quickly_without_a_quorum(host):
    host.cluster.write_problem = "no quorum"
    with pytest.raises(StorageError, match="no quorum"):
        await host.build().node.write(commands.HaltAll(by="me", reason=""))
    assert loop_time() <= 3


@threadless
async def test_the_leader_publishes_changes_and_takes_the_jobs_of_a_silent_member(host):
    async with host.build() as loop:
        name = host.cluster.enqueue(selfplay())
        host.cluster.start_job(name, "b")
        host.cluster.configure({"jobs.lease_seconds": 20})
        for _ in range(7):
            await host.skip(3)
        assert [event["work_id"] for event in host.events("WORK_LOST")] == [name]
        assert list(loop.node.status.silent_s) == ["b"]


@threadless
async def test_a_node_without_a_quorum_keeps_playing_until_it_stops(host):
    host.cluster.do(commands.Cancel(job=host.cluster.start_selfplay(), reason=""))
    async with host.build(frozenset({"OWN_SELFPLAY"})) as loop:
        host.cluster.write_problem = "no quorum"
        await asyncio.sleep(REACTION_S)
        await host.skip(60)
        assert "playing independently" in loop.node.status.waits["OWN_SELFPLAY"][0].message
    assert [child.stops for child in host.launcher.children] == [1]
