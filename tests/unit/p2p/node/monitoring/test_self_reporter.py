"""What a node tells of itself, and by which way."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.gossip.member_record import Dialability, MemberHealth, NodeMetadata
from p2p.membership.liveness.heartbeat_sender import RoundTripAndSkew
from p2p.node.monitoring import self_reporter
from p2p.node.monitoring.self_reporter import ROOT_CHANGE_S, SelfReporter
from tests.support.builders.cluster_state import StateBuilder, selfplay
from tests.unit.managers.test_pipeline import FULL, pipeline_of

ROOT = "ab" * 32


def test_files_and_health_travel_by_gossip_and_the_machine_by_heartbeat(tmp_path: Path):
    pipeline = pipeline_of(StateBuilder("a"), tmp_path)
    pipeline.node.machine.resources = FULL
    own = SelfReporter(pipeline, SimpleNamespace(manifest_root=ROOT), lambda: 100.0)

    async def describe() -> NodeMetadata:
        return own.build_gossip_record()  # the supervisor reads the loop's clock

    about, report = asyncio.run(describe()), own.build_heartbeat(RoundTripAndSkew(0.5, -1.0))
    assert about.manifest.hex() == ROOT
    assert about.health is not MemberHealth.OK
    assert report == pipeline.node.report.model_copy(update={"round_trip_s": 0.5, "clock_ahead_s": -1.0})
    assert report.resources.unfit == FULL.pressure.summary


class ReportingNode(StateBuilder):
    """The node `a` in a cluster of three."""

    name = "a"
    manifest_root = ROOT
    own_record = SimpleNamespace(addresses=("a:1",))
    report = SimpleNamespace(champions={})
    unfit_nodes = ()

    def __init__(self):
        super().__init__("b")
        for name in "abc":
            self.join(name)
        self.machine = SimpleNamespace(apply=self.machine.apply, pause=SimpleNamespace(reason=""))
        self.jobs = SimpleNamespace(running={})
        self.report_listeners = []
        pipeline = SimpleNamespace(node=self, supervisor=SimpleNamespace(status=dict))
        self.reporter = SelfReporter(pipeline, self, lambda: self.now)


@pytest.mark.parametrize(
    ("services", "pause", "unfit", "expected"),
    [
        ("failing", "paused", "a", (MemberHealth.FAILING, "services")),
        ("degraded", "paused", "a", (MemberHealth.DEGRADED, "paused")),
        ("degraded", "", "a", (MemberHealth.DEGRADED, "no room for jobs")),
        ("degraded", "", "b", (MemberHealth.DEGRADED, "services")),
        ("ok", "", "b", (MemberHealth.OK, "")),
    ],
)
def test_gossip_names_the_most_serious_cause_of_poor_health(monkeypatch, services, pause, unfit, expected):
    health = SimpleNamespace(status=services, degraded=services != "ok")
    monkeypatch.setattr(self_reporter, "compute_health", lambda *_, **__: health)
    node = ReportingNode()
    node.machine.pause.reason = pause
    node.unfit_nodes = {unfit}
    record = node.reporter.build_gossip_record()
    assert (record.health, record.cause) == expected
    assert record.reach is Dialability.DIALABLE


def test_the_gossiped_file_list_changes_at_a_rate_that_suits_the_cluster_size():
    node = ReportingNode()
    steps = [(0, "aa", "aa"), (2, "bb", "aa"), (2, "bb", "bb"), (9, "bb", "bb"), (0, "cc", "cc")]
    for intervals, root, gossiped in steps:
        node.advance(intervals * ROOT_CHANGE_S)
        node.manifest_root = root
        assert node.reporter.build_gossip_record().manifest.hex() == gossiped


@pytest.mark.parametrize(
    ("observed", "job_on", "can_skip"), [("bc", "", True), ("bx", "", False), ("bc", "a", False), ("bc", "b", False)]
)
def test_heartbeats_are_skipped_only_in_an_idle_cluster_that_gossip_covers(observed, job_on, can_skip):
    node = ReportingNode()
    node.membership = SimpleNamespace(gossip=SimpleNamespace(member_observations=lambda: dict.fromkeys(observed)))
    job = node.enqueue(selfplay())
    if job_on == "a":
        node.jobs.running[job] = "process"
    if job_on == "b":
        node.start_job(job)
    assert node.reporter.can_skip_heartbeat() == can_skip


def test_only_the_start_of_gauntlet_games_triggers_a_heartbeat():
    node = ReportingNode()
    woken = asyncio.Event()
    node.reporter.wake_on_gauntlet_progress(woken.set)
    (listener,) = node.report_listeners
    for event in ("progress", "playing"):
        listener(None, {"event": event})
        assert woken.is_set() == (event == "playing")
