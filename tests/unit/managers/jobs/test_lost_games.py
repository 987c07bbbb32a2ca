"""How many of its new samples a training run must find in order to start."""

import pytest

from managers.jobs.lost_games import FIRST_RUN_SHARE, LATER_RUN_SHARE, min_samples_to_start
from tests.support.builders.cluster_state import A, StateBuilder, selfplay, training


@pytest.mark.parametrize(
    ("task", "samples"),
    [
        (training(rows_made=3000), FIRST_RUN_SHARE * 2000),
        (training(parent=A, rows_made=3000), LATER_RUN_SHARE * 2000),
        (selfplay(), 0),
    ],
)
def test_a_run_needs_a_share_of_the_samples_that_were_new_when_it_was_queued(task, samples):
    cluster = StateBuilder()
    cluster.train_net(A, rows_made=1000)
    cluster.count_games(500, rows=5000)
    job = cluster.job(cluster.enqueue(task))
    assert min_samples_to_start(cluster.state, job) == samples
    assert min_samples_to_start(cluster.state, job.model_copy(update={"id": "own-distillation"})) == 0
