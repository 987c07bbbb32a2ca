"""A game's plan follows from its samples and the written settings, and from nothing else."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from managers.deciders.learning.feedback_loop_controller import FeedbackLoopController
from managers.deciders.learning.game_samples import GameSamples, count_bundled_samples
from managers.deciders.learning.recipe import (
    BACKLOG_MAX,
    RUN_LENGTH_MAX,
    SIMS_MAX,
    STEPS_MAX,
    TEST_DRAWS_MIN,
    current_plan,
    plan_game,
)
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.state.records.learners import NetStatus
from managers.state.records.members import NodeTrustOrigin
from ringrift_core.config.loading import load_settings
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.training.replay_window.window_size import reachable_samples
from ringrift_core.training.stages import TRAINED_DRAWS
from tests.support.builders.cluster_state import GAME, A, B
from tests.support.builders.settings import build_settings
from tests.tidy import ROOT
from tests.unit.managers.deciders.snapshots import make_learner, make_member, make_net, make_state

BUNDLED = count_bundled_samples(GAME)
YOUNG = GameSamples(GAME, "2x32", draws=600_000)
SHIPPED_FILE = ROOT / "config/unified_loop.yaml"
CLUSTERS = {
    "2 cores": [make_member(cores=2)],
    "64 cores": [make_member(cores=64)],
    "one GPU": [make_member(cores=16, gpus=1)],
    "20 rented machines": [
        make_member(cores=2),
        *(make_member(f"guest.a{number:07x}", 16, gpus=1, origin=NodeTrustOrigin.RENTED) for number in range(20)),
    ],
}
games = st.sampled_from(sorted(map(str, CONFIG_KEYS)))
sizes = st.sampled_from(["2x32", "nano", "micro", "small"])


def plan(samples, new=0, **sections):
    samples = replace(samples, new=new, played=samples.played + new)
    return plan_game(samples, build_settings(**sections))


def decide_everything(state, settings, game):
    """What the deciders queue, without the device."""
    run = TrainingCoordinator(settings).training_task(state, game).model_copy(update={"sized_for": None})
    gauntlets = FeedbackLoopController(settings).decide(state, state.now).commands
    return current_plan(state, settings, game), SelfplayScheduler(settings).build_task(state, game), run, gauntlets


@given(
    game=games,
    size=sizes,
    start_draws=st.integers(0, 10**8),
    trained_samples=st.integers(1000, 10**8),
    new_samples=st.integers(1000, 10**8),
    profile=st.sampled_from(["local", "improve"]),
)
def test_the_plan_and_the_jobs_are_the_same_on_any_hardware_and_with_the_shipped_file(
    game, size, start_draws, trained_samples, new_samples, profile
):
    start = make_net(A, job=None, samples_total=start_draws, status=NetStatus.PROMOTED)
    net = make_net(B, parent=A, arch=size, samples_total=start_draws + trained_samples, status=NetStatus.UNJUDGED)
    rows = start_draws + trained_samples + new_samples
    learner = make_learner(start, net, champions=[A], rows=rows, game=game, trained_rows=rows - new_samples)

    decisions = [
        decide_everything(make_state(*members, learner), settings.model_copy(update={"games": (game,)}), game)
        for settings in SETTINGS[profile]
        for members in CLUSTERS.values()
    ]
    assert all(decision == decisions[0] for decision in decisions)


SETTINGS = {
    profile: [load_settings(file, profile=profile, environment={}).settings for file in (None, SHIPPED_FILE)]
    for profile in ("local", "improve")
}


@given(game=games, size=sizes, draws=st.integers(1, 10**9), played=st.integers(0, 10**9), runs=st.floats(1, 16))
def test_a_run_reads_all_its_new_samples_in_few_passes_and_they_are_still_stored(game, size, draws, played, runs):
    samples = GameSamples(game, size, draws=draws, played=played)
    new = int(runs * (plan(samples).run_games.value - 1) * samples.samples_per_game) + 1
    run = plan(samples, new)
    run_draws = run.steps.value * run.batch.value
    window = ShardSelector(played + new, run_draws, window=run.window.value).window_samples
    assert new <= window <= max(50_000, reachable_samples(played + new, new))
    assert run_draws == pytest.approx(run.passes * new, abs=run.batch.value)
    assert run.steps.value <= STEPS_MAX


@pytest.mark.parametrize(
    ("draws", "search", "sims", "run_games", "passes", "test_sims"),
    [(0, 1, 16, 500, 2, 64), (TRAINED_DRAWS - 1, 1, 16, 2084, 2, 64), (TRAINED_DRAWS, 2, 64, 4167, 3, 16)],
)
def test_the_draws_behind_a_net_choose_its_stage(draws, search, sims, run_games, passes, test_sims):
    chosen = plan(replace(BUNDLED, draws=draws))
    assert (chosen.search_version.value, chosen.sims.value, chosen.full_share) == (search, sims, 1.0)
    assert (chosen.run_games.value, chosen.passes, chosen.test_sims.value) == (run_games, passes, test_sims)


@pytest.mark.parametrize(("backlog", "sims"), [(999_000, 64), (1_001_000, 128), (2_001_000, 256), (10**9, SIMS_MAX)])
def test_searches_deepen_with_the_backlog(backlog, sims):
    chosen = plan(replace(BUNDLED, backlog=backlog))
    assert (chosen.sims.value, chosen.has_surplus) == (sims, sims > 64)


def test_a_high_written_threshold_is_no_surplus():
    assert not plan(replace(BUNDLED, backlog=6_000_000), training={"trigger_threshold_games": 100_000}).has_surplus


@pytest.mark.parametrize(
    ("size", "draws", "new"), [("nano", 5_000_000, 300 * 20_000), ("small", 200_000_000, 60 * 20_000)]
)
def test_a_run_reads_all_that_a_fast_gpu_has_played_in_its_turn(size, draws, new):
    run = plan(replace(BUNDLED, size=size, draws=draws), new=new)
    assert run.steps.value * run.batch.value == pytest.approx(3 * new, rel=0.01)
    assert not run.has_surplus


def test_a_run_skips_the_oldest_of_far_too_many_samples_and_searches_deepen():
    run = plan(BUNDLED, new=10**9)
    assert BACKLOG_MAX < run.steps.value * run.batch.value / (3 * 250_000) <= RUN_LENGTH_MAX
    assert run.has_surplus


def test_a_costly_net_has_shorter_runs():
    trained = replace(BUNDLED, draws=10**9)
    assert plan(replace(trained, size="huge")).run_games.value < plan(replace(trained, size="small")).run_games.value


@pytest.mark.parametrize(
    ("samples", "new", "batch", "rate"),
    [
        (GameSamples(GAME), 90_000, 256, 0.002),
        (replace(YOUNG, draws=0), 30_000, 256, 0.001),  # imported random weights
        (replace(YOUNG, draws=80_000), 30_000, 256, 0.005),
        (replace(YOUNG, draws=1_500_000), 40_000, 256, 0.002),
        (replace(YOUNG, draws=4_000_000), 100_000, 256, 0.001),
        (BUNDLED, 250_000, 256, 0.001),
        (BUNDLED, 1_000_000, 1024, 0.002),
        (BUNDLED, 4_000_000, 4096, 0.004),
        (BUNDLED, 25_000, 256, 0.0001),
    ],
)
def test_the_learning_rate_follows_the_age_of_the_net_and_the_batch(samples, new, batch, rate):
    run = plan(samples, new)
    assert (run.batch.value, run.learning_rate.value) == (batch, pytest.approx(rate))


@pytest.mark.parametrize("training", [{"learning_rate": 0.001}, {"steps": 10}, {"size": "micro"}])
def test_the_rate_of_a_young_net_is_not_raised_beside_written_settings(training):
    assert plan(YOUNG, 30_000, training=training).learning_rate.value == 0.001


@pytest.mark.parametrize(
    ("section", "values", "field", "expected"),
    [
        ("selfplay", {"search_version": 1}, "search_version", 1),
        ("selfplay", {"sims": 40}, "sims", 40),
        ("training", {"trigger_threshold_games": 300}, "run_games", 300),
        ("training", {"trigger_threshold_samples": 30_000}, "run_games", 500),
        ("training", {"steps": 800}, "steps", 800),
        ("training", {"steps": 800}, "run_games", 300),
        ("training", {"steps": 800}, "batch", 256),
        ("training", {"steps": 800}, "window", 400_000),
        ("training", {"steps": 800}, "draws_until_test", 0),
        ("training", {"batch_size": 512}, "batch", 512),
        ("training", {"learning_rate": 0.003}, "learning_rate", 0.003),
        ("training", {"size": "small"}, "size", "small"),
        ("evaluation", {"time_share": 1}, "draws_until_test", 0),
    ],
)
def test_a_written_setting_replaces_the_plans_value(section, values, field, expected):
    samples = replace(BUNDLED, backlog=4_000_000)
    assert getattr(plan(samples, 4_000_000), field).value != expected
    assert getattr(plan(samples, 4_000_000, **{section: values}), field).value == expected


def test_a_net_does_not_shrink_to_a_written_size():
    assert plan(BUNDLED, 250_000, training={"size": "1x16"}).size == (
        "nano",
        "it cannot grow to the 1x16 of training.size",
    )


@pytest.mark.parametrize(
    ("selfplay", "share"), [({"sims": 64}, None), ({"cheap_sims": 4}, None), ({"full_share": 0.5}, 0.5)]
)
def test_written_searches_keep_their_cheap_searches(selfplay, share):
    assert plan(BUNDLED, selfplay=selfplay).full_share == share


def test_the_window_leaves_out_the_samples_of_a_replaced_champion():
    samples = replace(BUNDLED, played=9_000_000, outdated=9_000_000)
    assert plan(samples, 250_000).window.value == 250_000


@pytest.mark.parametrize(
    ("samples", "missing"),
    [
        (replace(YOUNG, draws=80_000, untested_draws=80_000), TEST_DRAWS_MIN - 80_000),
        (BUNDLED, 1_250_000),
        (replace(BUNDLED, draws=44_000_000, untested_draws=4_000_000), 6_000_000),
        (replace(BUNDLED, draws=50_000_000, untested_draws=10_000_000), 0),
    ],
)
def test_a_net_is_tested_when_its_draws_have_grown_by_a_quarter(samples, missing):
    assert plan(samples).draws_until_test.value == missing


def test_a_written_first_run_is_tested_at_once():
    assert plan(YOUNG, training={"bootstrap_steps": 300}).draws_until_test.value == 0


@pytest.mark.parametrize(("training", "size"), [({}, "2x32"), ({"steps": 10}, "nano")])
def test_the_first_net_is_small(training, size):
    assert plan(GameSamples(GAME), training=training).size.value == size
