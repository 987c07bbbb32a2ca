"""A planned run waits for a GPU; without any, it goes to CPUs until one is back."""

import pytest

from managers.deciders.scheduling.free_capacity import ReportedCapacity
from managers.deciders.scheduling.gpu_runs import HAS_GPU, NO_GPU, cancel_or_warn_gpuless_runs, has_usable_gpu
from managers.deciders.scheduling.job_dispatcher import Dispatcher
from managers.deciders.scheduling.job_resources import GPU_WAIT_S
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.training_limits import RUN_S
from managers.report.status_lists import render_wait_row
from managers.state.commands import Fail, RequeueJob, TakeRole
from managers.state.records.jobs import JobEndCause
from tests.support.builders.cluster_state import GAME, START, A, StateBuilder, training, training_outcome
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_ended_job, make_job, make_member, make_run, make_state

SETTINGS = build_settings()
BROKEN = {"gpu": ReportedCapacity(1 << 40, 0, frozenset())}


@pytest.fixture
def cluster():
    cluster = StateBuilder("a")
    cluster.join()
    cluster.join("gpu", gpus=1)
    cluster.complete(cluster.enqueue(make_run(sized_for="gpu")), training_outcome(A))
    cluster.count_games(10**6, 3 * 10**7)
    return cluster


def coordinate(cluster, machines):
    has_gpu = has_usable_gpu(cluster.state, SETTINGS, (), machines)
    return TrainingCoordinator(SETTINGS).decide(cluster.state, cluster.now, has_gpu=has_gpu)


def assigned(cluster, machines, unfit=()):
    dispatcher = Dispatcher(SETTINGS, SelfplayScheduler(SETTINGS))
    decision = dispatcher.decide(cluster.state, cluster.now, dict.fromkeys(unfit, "silent"), machines)
    return [body.node for body in decision.commands]


def test_a_gpu_run_waits_with_a_warning_and_then_goes_to_cpus(cluster):
    (run,) = cluster.apply_decision(coordinate(cluster, {}))
    assert assigned(cluster, {}) == ["gpu"]
    assert assigned(cluster, BROKEN) == assigned(cluster, {}, unfit=["gpu"]) == []
    waiting = coordinate(cluster, BROKEN)
    assert not waiting.commands
    assert any(render_wait_row(wait).is_trouble and "doctor --gpu" in wait.message for wait in waiting.waits)
    cluster.advance(GPU_WAIT_S)
    assert assigned(cluster, BROKEN) == []
    cluster.apply_decision(coordinate(cluster, BROKEN))
    assert cluster.job(run.id).reason == NO_GPU
    (cpu_run,) = cluster.apply_decision(coordinate(cluster, BROKEN))
    assert cpu_run.task == run.task.model_copy(update={"sized_for": "cpu"})
    assert assigned(cluster, BROKEN)


def test_a_gpu_run_waits_again_after_the_cluster_was_switched_off(cluster):
    cluster.apply_decision(coordinate(cluster, {}))
    cluster.advance(3 * 86_400)
    cluster.join("leader")
    cluster.do(TakeRole(role="LEADER", node="leader", session=1, lease_s=86_400))
    assert not coordinate(cluster, BROKEN).commands
    cluster.advance(GPU_WAIT_S)
    assert [command.reason for command in coordinate(cluster, BROKEN).commands] == [NO_GPU]


def test_learning_continues_at_once_when_no_member_has_a_gpu_left(cluster):
    cluster.apply_decision(coordinate(cluster, {}))
    cluster.join("gpu", session=2)
    cluster.apply_decision(coordinate(cluster, {}))
    (run,) = cluster.apply_decision(coordinate(cluster, {}))
    assert f"{run.id} is meant for CPUs" in coordinate(cluster, {}).waits[0].message


def test_a_slow_run_on_cpus_moves_to_a_gpu_that_has_come_back(cluster):
    (run,) = cluster.apply_decision(coordinate(cluster, BROKEN))
    cluster.start_job(run.id, "a")
    assert not coordinate(cluster, {}).commands
    cluster.advance(RUN_S + 1)
    assert not coordinate(cluster, BROKEN).commands
    assert [command.reason for command in coordinate(cluster, {}).commands] == [HAS_GPU]


def test_a_run_that_ran_out_of_memory_returns_to_the_only_gpu(cluster):
    (run,) = cluster.apply_decision(coordinate(cluster, {}))
    fence = cluster.start_job(run.id, "gpu")
    cluster.do(Fail(job=run.id, fence=fence, reason="full", retry_after_s=0, cause=JobEndCause.OUT_OF_MEMORY))
    assert assigned(cluster, {}) == ["gpu"]


def test_a_requeued_run_with_fixed_steps_waits_for_a_limited_time(cluster):
    job = cluster.enqueue(training(GAME, cluster.learner().current))
    cluster.do(RequeueJob(job=job, fence=cluster.lease(job, "gpu"), reason="no GPU"))
    assert assigned(cluster, BROKEN) == []
    cluster.advance(GPU_WAIT_S)
    assert assigned(cluster, BROKEN)


@pytest.mark.parametrize(
    ("sized_for", "gpus", "had_gpu", "warnings"),
    [("gpu", 0, True, 0), ("cpu", 0, False, 0), ("cpu", 1, False, 1), ("cpu", 0, True, 1)],
)
def test_a_started_run_continues_and_is_reported_only_if_it_could_have_had_a_gpu(sized_for, gpus, had_gpu, warnings):
    previous_run = make_ended_job(make_run(sized_for="gpu" if had_gpu else "cpu"))
    state = make_state(make_member(gpus=gpus), previous_run, make_job(make_run(sized_for=sized_for), "a"))
    decision = cancel_or_warn_gpuless_runs(state, build_settings(), START)
    assert (decision.commands, len(decision.waits)) == ((), warnings)
