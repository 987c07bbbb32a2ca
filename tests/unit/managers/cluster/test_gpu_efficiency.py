"""The share of paid GPU time that reached training: each planted waste is measured and named."""

import math

import pytest

from managers.cluster.gpu_efficiency import UsefulGpuWork, classify_gpu_time
from managers.cluster.hardware_reports import MachineReport, NodeGpus
from managers.cluster.heartbeat_table import ReportedRunningJob
from managers.runtime.condition import Condition
from managers.state.commands import RemoveMember
from p2p.auth.access_tokens import make_view_token
from tests.support.builders.cluster_state import GAME, training
from tests.support.builders.rented_fleet import MeteredFleet


def assert_waste(fleet: MeteredFleet, minutes: float, cause: str, share: float) -> None:
    efficiency = fleet.run(minutes)[-1]
    assert (efficiency.bottleneck, efficiency.needs_attention) == (cause, True)
    assert efficiency.wasted[cause] == pytest.approx(share, abs=0.03)
    assert efficiency.share == pytest.approx(1 - share, abs=0.03)
    assert efficiency.share + sum(efficiency.wasted.values()) == pytest.approx(1)


def test_own_and_invited_machines_and_view_tokens_are_not_paid_for():
    fleet = MeteredFleet(0)
    fleet.start("guest.00abcdef")
    fleet.start("own")
    fleet.cluster.do(make_view_token(2e9)[0])
    assert not fleet.run(5)


def test_a_normal_start_is_shown_and_needs_no_attention():
    fleet = MeteredFleet()
    measured = fleet.run(12)
    assert (measured[-1].share, measured[-1].bottleneck) == (0, "starting")
    measured += fleet.start_all().run(35)
    assert not any(efficiency.needs_attention for efficiency in measured)
    assert (measured[-1].share, measured[-1].bottleneck, measured[-1].gpu_hours) == (1, None, 2)


def test_machines_that_never_start():
    assert_waste(MeteredFleet(), 21, "starting", 1)


def test_machines_that_are_replaced_before_they_start():
    fleet = MeteredFleet(1)
    fleet.run(10)
    fleet.cluster.do(RemoveMember(node=fleet.nodes[0]))
    fleet.invite("guest.bb000000")
    assert_waste(fleet, 1, "starting", 1)


@pytest.mark.parametrize(
    ("how", "cause", "share"),
    [({"job": None}, "idle", 1), ({"job": "leased"}, "downloading", 1), ({"busy_percent": 10}, "gpu_unused", 0.9)],
)
def test_machines_that_do_not_compute(how, cause, share):
    assert_waste(MeteredFleet().start_all(**how), 21, cause, share)


def test_a_silent_machine_weighs_as_much_as_its_gpus():
    fleet = MeteredFleet(2)
    fleet.start(fleet.nodes[0])
    fleet.start(fleet.nodes[1], gpus=3)
    fleet.silent = {fleet.nodes[1]}
    assert_waste(fleet, 6, "silent", 0.75)


def test_a_backlog_of_uncounted_games_is_named_within_minutes_and_forgotten_when_it_is_over():
    fleet = MeteredFleet().start_all()
    fleet.counted_share = 0.05
    assert fleet.run(7)[-1].needs_attention
    assert_waste(fleet, 30, "uncounted", 0.95)
    fleet.counted_share = 1.0
    assert fleet.run(32)[-1].share > 0.97


def test_a_retraction_includes_the_time_before_it():
    fleet = MeteredFleet().start_all()
    fleet.run(20)
    fleet.withdrawn = {fleet.nodes[0]}
    assert_waste(fleet, 0.25, "retracted", 0.25)
    assert_waste(fleet, 10, "retracted", 0.25)


def test_runs_that_draw_fewer_samples_than_arrive():
    fleet = MeteredFleet().start_all()
    fleet.passes = 0.4
    assert_waste(fleet, 11, "training_behind", 0.6)


def test_a_short_run_between_long_ones_wastes_nothing():
    fleet = MeteredFleet().start_all()
    fleet.run(10)
    fleet.passes = 0.1
    assert not fleet.run(5)[-1].wasted
    assert "training_behind" in fleet.run(15)[-1].wasted


def test_training_that_has_stopped():
    fleet = MeteredFleet().start_all()
    fleet.run(10)
    fleet.train_every_s = math.inf
    assert not fleet.run(20)[-1].wasted
    assert_waste(fleet, 11, "training_stalled", 1)


def test_the_rare_counts_of_a_thousand_machines_are_not_waste():
    small, large = MeteredFleet().start_all(), MeteredFleet().start_all()
    for number in range(1000):
        large.cluster.join(f"own{number}")
    small.count_every_s = large.count_every_s = 990
    assert min(efficiency.share for efficiency in large.run(50)) == 1
    assert small.run(50)[-1].bottleneck == "uncounted"


def test_a_pause_of_the_leader_is_not_charged_to_the_machines():
    fleet = MeteredFleet().start_all()
    fleet.run(10.5)
    fleet.at += 7200
    fleet.silent = set(fleet.nodes)
    fleet.run(0.25)
    fleet.silent = set()
    assert fleet.run(5)[-1].share == 1


def test_nothing_needs_attention_once_all_machines_are_returned():
    fleet = MeteredFleet(1)
    fleet.run(25)
    fleet.cluster.do(RemoveMember(node=fleet.nodes[0]))
    assert not any(efficiency.needs_attention for efficiency in fleet.run(31))
    assert fleet.estimator.efficiency is None


def classify(fleet, **report_changes):
    (node,) = fleet.nodes
    state = fleet.cluster.state
    report = fleet.reports[node].model_copy(update=report_changes)
    return dict(classify_gpu_time(state.members[node], state.jobs.on(node), report))


@pytest.mark.parametrize("fault", [{"trouble": "lost"}, {"jobs": ()}])
def test_jobs_share_the_working_gpus_by_their_cores(fault):
    fleet = MeteredFleet(1).start_all()
    report = fleet.reports[fleet.nodes[0]]
    run = fleet.cluster.enqueue(training(), cores=3)
    jobs = (*report.jobs, ReportedRunningJob(job=run, fence=fleet.cluster.start_job(run, fleet.nodes[0])))
    (gpu,) = report.gpus.devices
    assert classify(fleet, jobs=jobs) == {"gpu_unused": 0, UsefulGpuWork(GAME, 2.0): 1}, "the run has no GPU yet"

    gpu = gpu.model_copy(update={"jobs": (*gpu.jobs, run)})
    shares = classify(fleet, jobs=jobs, gpus=NodeGpus(devices=(gpu, gpu.model_copy(update=fault))))
    assert shares == {"gpu_unused": 0.5, UsefulGpuWork(GAME, 2.0): 0.125, UsefulGpuWork(None): 0.375}
    assert classify(fleet, session=1) == {"starting": 1}
    assert classify(fleet, jobs=()) == {"idle": 1}


@pytest.mark.parametrize(
    ("gpus", "problem", "unused"), [(0, "Overheating", 0), (0, "GpuDegraded", 1), (1, "Overheating", 1)]
)
def test_a_machine_that_lists_no_gpu_is_wasted_only_if_it_should_have_one(gpus, problem, unused):
    fleet = MeteredFleet(1).start_all(gpus=gpus)
    machine = MachineReport(conditions=(Condition(type=problem, message=""),))
    assert classify(fleet, gpus=NodeGpus(), machine=machine)["gpu_unused"] == unused


def test_each_stage_loses_a_share_of_what_the_one_before_has_left():
    fleet = MeteredFleet(2).start_all(gpus=2)
    fleet.counted_share = 0.5
    fleet.passes = 0.5
    fleet.run(15)
    fleet.withdrawn = {fleet.nodes[0]}
    efficiency = fleet.run(0.25)[-1]
    assert (efficiency.period_s, efficiency.gpu_hours) == (900, 1)
    assert efficiency.wasted["retracted"] == pytest.approx(0.5)
    assert 0.05 < efficiency.wasted["uncounted"] < 0.25
    assert efficiency.share == pytest.approx(efficiency.wasted["training_behind"], abs=0.02)


def test_the_warning_does_not_flap_around_its_threshold():
    fleet = MeteredFleet(1).start_all()
    measured = []
    for share in (0.7, 0.83) * 3:
        fleet.counted_share = share
        measured += fleet.run(31)
    flags = [efficiency.needs_attention for efficiency in measured]
    assert flags[-1]
    assert flags == sorted(flags)
