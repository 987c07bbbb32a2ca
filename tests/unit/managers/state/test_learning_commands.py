"""Commands whose effects cross jobs and learners."""

import pytest

from managers.state import commands
from managers.state.records.learners import SelfplayCount
from tests.support.builders.cluster_state import (
    GAME,
    GATE,
    A,
    B,
    StateBuilder,
    add_net_command,
    promotion,
)


def test_the_games_that_a_run_cannot_find_are_written_off_after_its_last_attempt():
    cluster = StateBuilder()
    cluster.join()
    cluster.count_games(100)
    cluster.train_net(A)
    cluster.count_games(150)
    run = cluster.enqueue_training()
    cluster.count_games(157)
    available = SelfplayCount(games=20, rows=600)
    for retry_after_s, games in ((0, 57), (None, 27)):
        cluster.do(
            commands.Fail(
                job=run, fence=cluster.lease(run), reason="", retry_after_s=retry_after_s, available=available
            )
        )
        assert cluster.learner().untrained_data == SelfplayCount(games=games, rows=30 * games)


@pytest.mark.parametrize(("restarts_training", "current", "status"), [(False, A, "queued"), (True, B, "cancelled")])
def test_a_promotion_that_restarts_training_cancels_the_run_from_the_former_net(restarts_training, current, status):
    cluster = StateBuilder()
    cluster.train_net(A)
    run = cluster.enqueue_training()
    cluster.do(add_net_command(B))
    cluster.do(promotion(B, expected=None, how="manual").model_copy(update={"restarts_training": restarts_training}))
    assert (cluster.learner().current, cluster.job(run).status) == (current, status)


@pytest.mark.parametrize("is_promoted_meanwhile", [False, True])
def test_an_aborted_gauntlet_counts_as_learning_and_does_not_undo_a_promotion(is_promoted_meanwhile):
    cluster = StateBuilder()
    cluster.do(add_net_command(A))
    assert not cluster.learner().has_learning_started
    gauntlet = cluster.do(commands.QueueGauntlet(game=GAME, candidate=A, seed=1, form=GATE)).job
    if is_promoted_meanwhile:
        cluster.force_promote(A)
    cluster.fail_job(gauntlet)
    assert cluster.learner().has_learning_started
    assert (cluster.learner().nets[A].status == "promoted") is is_promoted_meanwhile


@pytest.mark.parametrize("journal_node", ["a"])
def test_only_a_gauntlet_remembers_the_node_with_its_journal(journal_node):
    cluster = StateBuilder("a")
    cluster.start_job(cluster.add_candidate(A))
    cluster.start_selfplay()
    assert [job.journal_node for job in cluster.state.jobs.on("a")] == [journal_node, None]
