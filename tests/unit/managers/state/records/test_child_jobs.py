"""A helper or a rival lives only as long as its training run can use it."""

import pytest

from managers.state import commands
from managers.state.records.jobs import SoloTrainingTime, assigned_helpers
from managers.state.records.tasks import RivalTrainingTask, TrainingHelperTask
from tests.support.builders.cluster_state import OTHER_GAME, A, StateBuilder, training, training_outcome

RUN = training().model_copy(update={"size": "nano"})
CONTEST = RUN.model_copy(update={"rival_size": "micro"})


def report_pace(run, size="nano"):
    return commands.ReportSoloTrainingTime(job=run.id, fence=run.fence, pace=SoloTrainingTime(size=size, alone_s=900))


def start_run(cluster, task=RUN):
    name = cluster.enqueue(task)
    cluster.start_job(name)
    cluster.do(report_pace(cluster.job(name)))
    return cluster.job(name)


def helper(run, rank=1):
    return TrainingHelperTask(run=run.id, training=run.task, run_fence=run.fence, rank=rank, world_size=3)


def test_a_contest_reports_its_pace_once_for_each_net_and_its_helpers_end_with_the_first():
    cluster = StateBuilder()
    run = start_run(cluster, CONTEST)
    name = cluster.enqueue(helper(run))
    cluster.expect_refusal(report_pace(run, "huge"))
    cluster.do(report_pace(run, "micro"))
    cluster.expect_refusal(report_pace(run, "micro"))
    cluster.expect_refusal(report_pace(cluster.job(cluster.start_selfplay())))
    assert "moved on to its second net" in cluster.job(name).reason


def test_a_helper_belongs_to_one_assignment_of_one_run():
    cluster = StateBuilder()
    run = start_run(cluster)
    name = cluster.enqueue(helper(run))
    cluster.lease(name)
    cluster.enqueue(helper(run, rank=2))
    cluster.lease(cluster.enqueue(helper(start_run(cluster, RUN.model_copy(update={"game": OTHER_GAME})), rank=2)))
    assert assigned_helpers(cluster.state.jobs, run) == [cluster.job(name)]

    cluster.do(commands.RequeueJob(job=run.id, fence=run.fence, reason=""))
    assert cluster.job(name).status == "cancelled"
    cluster.start_job(run.id)
    restarted = cluster.job(run.id)
    cluster.do(report_pace(restarted))
    for task in (helper(run), helper(restarted).model_copy(update={"run": "unknown"})):
        assert "can use other machines" in cluster.expect_refusal(commands.Enqueue(task=task, priority=1))


@pytest.mark.parametrize(
    ("kind", "is_assigned", "run_succeeds", "status"),
    [
        ("rival", True, True, "leased"),
        ("rival", False, True, "cancelled"),
        ("rival", True, False, "cancelled"),
        ("helper", True, True, "cancelled"),
    ],
)
def test_only_an_assigned_rival_outlives_a_successful_run_and_only_until_the_next_contest(
    kind, is_assigned, run_succeeds, status
):
    cluster = StateBuilder()
    run = start_run(cluster)
    name = cluster.enqueue(
        helper(run) if kind == "helper" else RivalTrainingTask(run=run.id, training=RUN, node=cluster.node)
    )
    if is_assigned:
        cluster.lease(name)
    if run_succeeds:
        cluster.do(commands.Complete(job=run.id, fence=run.fence, outcome=training_outcome(A)))
    else:
        cluster.do(commands.Cancel(job=run.id, reason=""))
    assert cluster.job(name).status == status
    cluster.enqueue(CONTEST)
    assert cluster.job(name).status == "cancelled"
