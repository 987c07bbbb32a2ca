"""What a game has played and trained, including the draws behind its starting net."""

import pytest

from managers.deciders.learning.game_samples import BACK_TO_BACK_S, count_samples
from managers.deciders.learning.starting_net import build_bundled_promotion
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.state.commands import AddNet
from ringrift_core.config.schema import Settings
from ringrift_core.training.sample_reuse import plan_training_steps, spent_sample_budget
from ringrift_core.training.stages import BUNDLED_DRAWS
from tests.support.builders.cluster_state import GAME, GAME_OF_THREE, A, B, C, StateBuilder, training_outcome


@pytest.fixture
def cluster():
    cluster = StateBuilder("a")
    cluster.join()
    return cluster


def add_net(cluster, net, game=GAME, **fields):
    cluster.do(AddNet(game=game, sha256=net, size_bytes=1, version=1, **{"parent": None} | fields))


def adopt_bundled_net(cluster, recorded_draws):
    add_net(cluster, A, samples_total=recorded_draws)
    cluster.do(build_bundled_promotion(cluster.learner(), A))


@pytest.mark.parametrize("recorded_draws", [0, 2_000_000])
def test_every_bundled_net_counts_as_trained(cluster, recorded_draws):
    adopt_bundled_net(cluster, recorded_draws)
    cluster.train_net(B, samples=recorded_draws + 700)
    samples = count_samples(cluster.state, GAME)
    assert (samples.draws, samples.inherited_draws, samples.untested_draws) == (BUNDLED_DRAWS + 700, BUNDLED_DRAWS, 700)


def test_a_net_whose_file_omits_the_draws_of_its_starting_net_counts_with_all_its_own(cluster):
    adopt_bundled_net(cluster, 2_000_000)
    cluster.train_net(B, samples=700)
    cluster.train_net(C, samples=1000)
    samples = count_samples(cluster.state, GAME)
    assert (samples.draws, samples.untested_draws) == (BUNDLED_DRAWS + 1000, 1000)


@pytest.mark.parametrize("recorded_draws", [0, 500_000, 900_000, 2_000_000])
def test_the_draws_behind_a_starting_net_neither_delay_a_run_nor_vanish_in_it(cluster, recorded_draws):
    adopt_bundled_net(cluster, recorded_draws)
    cluster.count_games(2600, 260_000)
    task = TrainingCoordinator(Settings()).training_task(cluster.state, GAME)
    assert task.steps * task.batch == pytest.approx(3 * 260_000, rel=0.01)

    # The job repeats the check, and adds its draws to those that count.
    limits = {"rows_total": task.rows_made, "passes": task.passes}
    assert plan_training_steps(**limits, window=1, samples_before=recorded_draws, batch=task.batch, wanted=task.steps)
    assert spent_sample_budget(recorded_draws, **limits) == recorded_draws


def test_a_users_net_counts_with_the_draws_in_its_file(cluster):
    add_net(cluster, A, samples_total=1234, parent=B)
    cluster.force_promote(A)
    assert count_samples(cluster.state, GAME).draws == 1234


@pytest.mark.parametrize(("is_bundled_start", "draws"), [(False, 700), (True, BUNDLED_DRAWS)])
def test_an_adapted_net_counts_with_the_draws_of_its_source(cluster, is_bundled_start, draws):
    if is_bundled_start:
        adopt_bundled_net(cluster, 0)
    cluster.train_net(B, samples=700)
    add_net(cluster, C, GAME_OF_THREE, parent=B)
    cluster.force_promote(C, game=GAME_OF_THREE)
    assert count_samples(cluster.state, GAME_OF_THREE).draws == draws


def test_untested_draws_count_from_the_latest_gauntlet_whatever_its_verdict(cluster):
    cluster.train_and_gate(A, "failed")
    cluster.train_net(B, samples=30_000)
    cluster.train_net(C, samples=40_000)
    assert count_samples(cluster.state, GAME).untested_draws == 40_000 - cluster.learner().nets[A].samples_total


def backlog(cluster):
    return count_samples(cluster.state, GAME).backlog


def test_a_turn_of_a_gpu_and_the_run_that_reads_it_are_not_a_backlog(cluster):
    for turn, net in enumerate((A, B, C), 1):
        cluster.advance(300)
        cluster.count_games(150_000 * turn - 30_000, 6_000_000 * turn - 1_200_000)
        assert backlog(cluster) == 0
        job = cluster.enqueue_training(gate=None)
        cluster.count_games(150_000 * turn, 6_000_000 * turn)  # the last minute is counted late
        assert backlog(cluster) == 0
        cluster.complete(job, training_outcome(net))
        assert backlog(cluster) == 0


def test_a_backlog_begins_when_selfplay_outruns_a_run_and_lasts_until_the_trainer_idles(cluster):
    cluster.count_games(100, 3000)
    job = cluster.enqueue_training(gate=None)
    cluster.count_games(1100, 33_000)
    assert backlog(cluster) == 30_000
    cluster.complete(job, training_outcome(A))
    assert backlog(cluster) == 30_000

    job = cluster.enqueue_training(gate=None)
    cluster.count_games(1200, 36_000)
    assert backlog(cluster) == 30_000
    cluster.complete(job, training_outcome(B))
    assert backlog(cluster) == 30_000
    cluster.advance(BACK_TO_BACK_S)
    cluster.count_games(3100, 93_000)
    assert backlog(cluster) == 0
