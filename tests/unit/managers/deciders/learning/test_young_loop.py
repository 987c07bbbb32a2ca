"""A net that learns from scratch starts small and at a higher learning rate, and is not tested at once."""

import pytest

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.pacing import LearningLoopTuner
from managers.deciders.learning.training_coordinator import TrainingCoordinator
from managers.deciders.learning.young_loop import (
    FIRST_TEST_SAMPLES,
    YOUNG_SAMPLES,
    choose_deeper_sims,
    count_samples_until_first_test,
)
from managers.report.learning.champion_eta import EtaEstimator, SelfplayRate, predict_milestones
from managers.report.learning.durations import FallbackDurationModel
from ringrift_core.config.loading import load_settings
from tests.support.builders.cluster_state import GAME, GAME_OF_THREE, OTHER_GAME, A, B, StateBuilder
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_member, make_state


def cluster_with_net(samples, *, is_imported=False):
    cluster = StateBuilder("a")
    cluster.join(cores=1)
    if is_imported:
        cluster.force_promote(B)
    cluster.count_games(100_000)
    cluster.train_net(A, samples=samples)
    cluster.count_games(101_000)
    return cluster


def next_rate(cluster, settings):
    return TrainingCoordinator(settings).training_task(cluster.state, GAME).learning_rate


@pytest.mark.parametrize(("samples", "rate"), [(80_000, 0.005), (1_500_000, 0.002), (4_000_000, 0.001)])
def test_the_default_learning_rate_falls_as_a_new_net_learns(samples, rate):
    assert next_rate(cluster_with_net(samples), load_settings(environment={}).settings) == pytest.approx(rate)


@pytest.mark.parametrize("training", [{"learning_rate": 0.002}, {"steps": 10}, {"size": "micro"}, {"net_version": 1}])
def test_the_rate_is_not_raised_for_settings_that_a_user_has_chosen(training):
    assert next_rate(cluster_with_net(80_000), build_settings(training=training)) == 0.001


def test_the_rate_is_not_raised_for_random_weights():
    cluster = StateBuilder("a")
    cluster.join(cores=1)
    cluster.count_games(100_000)
    assert next_rate(cluster, build_settings()) == 0.002


def test_the_rate_is_not_raised_for_a_descendant_of_an_imported_net():
    assert next_rate(cluster_with_net(80_000, is_imported=True), build_settings()) == 0.001


@pytest.mark.parametrize(
    ("samples", "sections", "is_tested"),
    [
        (80_000, {}, False),
        (FIRST_TEST_SAMPLES, {}, True),
        (80_000, {"training": {"bootstrap_steps": 300}}, True),
        (80_000, {"evaluation": {"time_share": 1}}, True),
    ],
)
def test_the_first_gauntlet_waits_until_the_net_is_likely_to_pass(samples, sections, is_tested):
    cluster = cluster_with_net(samples)
    decision = FeedbackLoopController(build_settings(**sections)).decide(cluster.state, cluster.now)
    assert bool(decision.commands) == is_tested
    assert any("420,000 more samples" in wait.message for wait in decision.waits) != is_tested


def test_the_predicted_verdict_includes_that_wait():
    def verdict_in_s(samples):
        cluster = cluster_with_net(samples)
        eta = EtaEstimator(cluster.state, cluster.now, guess=FallbackDurationModel(cluster.state, build_settings()))
        return predict_milestones(eta, GAME, 0, SelfplayRate())[-1].in_s

    assert verdict_in_s(80_000) > verdict_in_s(400_000) > verdict_in_s(FIRST_TEST_SAMPLES)


@pytest.mark.parametrize(
    ("gpus", "schema", "training", "size"),
    [
        (0, 2, {}, "2x32"),
        (1, 2, {}, "nano"),
        (0, 1, {}, "nano"),
        (0, 2, {"steps": 10}, "nano"),
        (0, 2, {"size": "micro"}, "micro"),
    ],
)
def test_only_a_paced_loop_on_cpus_starts_below_nano(gpus, schema, training, size):
    cluster = StateBuilder("a", schema=schema)
    cluster.join(cores=1, gpus=gpus)
    cluster.count_games(10_000)
    assert TrainingCoordinator(build_settings(training=training)).training_task(cluster.state, GAME).size == size


def test_the_first_net_suits_the_gpus_that_are_on_order():
    cluster = StateBuilder("a")
    cluster.join(cores=1)
    cluster.count_games(10_000)
    state = cluster.state.model_copy(update={"last_rental_at": cluster.now})
    assert TrainingCoordinator(build_settings()).training_task(state, GAME).size == "nano"


@pytest.mark.parametrize(
    ("gpus", "samples", "is_longer"), [(0, 10**6, False), (1, 10**6, True), (0, YOUNG_SAMPLES, True)]
)
def test_a_young_net_on_cpus_grows_without_training_on_the_games_of_weaker_nets(gpus, samples, is_longer):
    cluster = StateBuilder("a")
    cluster.join(cores=1, gpus=gpus)
    cluster.count_games(10_000, samples)
    cluster.train_net(A, gate=None, took_s=1)
    cluster.count_games(10_010, samples + 600)
    coordinator = TrainingCoordinator(build_settings())
    usual_run = coordinator.training_task(cluster.state, GAME)
    growth_run = coordinator.training_task(cluster.state, GAME, "micro")
    assert (growth_run.steps > usual_run.steps) == is_longer


@pytest.mark.parametrize(
    ("games", "sections", "sims"),
    [
        ((GAME,), {}, 64),
        ((GAME, OTHER_GAME), {}, 32),
        ((GAME, OTHER_GAME, GAME_OF_THREE), {}, None),
        (("hexagonal_2p",), {}, None),
        ((GAME,), {"selfplay": {"sims": 8}}, None),
        ((GAME,), {"training": {"steps": 100}}, None),
    ],
)
def test_the_depth_follows_the_cores_per_game_unless_a_user_or_the_board_rules_it_out(games, sections, sims):
    state = make_state(make_member(cores=32))
    configured = build_settings(*games, **sections)
    assert choose_deeper_sims(state, configured, games[0]) == sims
    assert LearningLoopTuner(configured).choose_full_share(state, games[0]) == (1.0 if sims else None)


def test_fixed_steps_are_tested_at_once():
    assert count_samples_until_first_test(make_state(), build_settings(training={"steps": 100}), GAME) == 0
