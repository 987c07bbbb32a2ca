"""Contests and rival jobs that a leader of 0.4.0 has queued."""

import asyncio

import pytest

from managers.deciders.learning.retired_contests import cancel_rival_jobs
from managers.jobs.spec_builder import build_job_spec
from managers.machine.node_folder import NodeFolder
from managers.state.records.tasks import RivalTrainingTask
from ringrift_core.jobs.spec import TrainingSpec
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, training, training_outcome
from tests.unit.managers.deciders.scheduling.test_job_dispatcher import decide
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness


@pytest.fixture
def cluster():
    cluster = StateBuilder("a", schema=2)
    cluster.join()
    cluster.train_net(A)
    return cluster


def queue_run_and_rival(cluster):
    run = cluster.enqueue(training(parent=A))
    cluster.start_job(run, "b")
    rival_training = training().model_copy(update={"size": "micro"})
    return run, cluster.enqueue(RivalTrainingTask(run=run, training=rival_training, node="a"), attempts_max=1)


def test_a_contest_is_an_ordinary_run_of_the_smaller_net(cluster, tmp_path):
    contest = cluster.enqueue(training(parent=A).model_copy(update={"size": "nano", "rival_size": "micro"}))
    assert decide(cluster) == [f"+{contest} a"]
    spec = build_job_spec(cluster.job(contest), NodeFolder(tmp_path), cores=1, seed=1)
    assert (spec.size, spec.rival) == ("nano", None)
    cluster.complete(contest, training_outcome(B))
    assert cluster.learner(GAME).current == B


def test_a_leader_never_assigns_a_rival_job_and_cancels_only_that(cluster):
    run, rival = queue_run_and_rival(cluster)
    assert decide(cluster) == []
    cluster.apply_decision(cancel_rival_jobs(cluster.state))
    assert (cluster.job(run).status, cluster.job(rival).status) == ("running", "cancelled")


def test_a_node_refuses_a_rival_job_and_the_run_continues(cluster, tmp_path):
    manager = JobManagerHarness(tmp_path, cluster).manager
    run, rival = queue_run_and_rival(cluster)
    cluster.lease(rival)

    async def reconcile():
        async with asyncio.TaskGroup() as group:
            manager.reconcile(cluster.state, group)

    asyncio.run(reconcile())
    assert (cluster.job(run).status, cluster.job(rival).status) == ("running", "failed")
    assert "upgrade the leader" in cluster.job(rival).reason


def test_a_job_spec_cannot_combine_a_contest_with_a_ddp_group(tmp_path):
    fields = {"game": GAME, "data": [tmp_path], "out": tmp_path, "size": "nano", "seed": 1}
    group = {"network": "10.0.0.0/8", "folder": tmp_path}
    with pytest.raises(ValueError, match="remove `rival` or `group`"):
        TrainingSpec(**fields, rival={"size": "micro", "kept": tmp_path}, group=group)
