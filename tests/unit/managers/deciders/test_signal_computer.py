"""How a configuration is doing, in a few numbers."""

import pytest

from managers.deciders.signal_computer import (
    TrainingSignals,
    TrainingUrgency,
    UnifiedSignalComputer,
    elo_gain_per_hour,
    elo_with_margin,
    failed_candidate_streak,
)
from managers.state.records.tasks import AgentRating, GauntletOptions
from tests.support.builders.cluster_state import GAME, A, B, C, StateBuilder, gauntlet_outcome
from tests.support.builders.settings import build_settings

NETS = tuple(f"{number:064x}" for number in range(1, 9))


def signals(cluster: StateBuilder, at: float | None = None) -> TrainingSignals:
    settings = build_settings(training={"trigger_threshold_games": 100, "steps": 1, "batch_size": 2})
    return UnifiedSignalComputer(settings).compute_signals(cluster.state, GAME, cluster.now if at is None else at)


def rated(sha256: str, elo: float, margin: float = 10.0, sims: int | None = 64) -> AgentRating:
    return AgentRating(sha256=sha256, sims=sims, elo=elo, margin=margin)


def reign(cluster: StateBuilder, sha256: str, *ratings: AgentRating) -> None:
    """Train, judge (with ratings) and promote."""
    cluster.complete(cluster.add_candidate(sha256), gauntlet_outcome(ratings=ratings))
    cluster.promote(sha256)


@pytest.fixture
def cluster() -> StateBuilder:
    made = StateBuilder("a")
    made.join()
    return made


def test_of_nothing_nothing_is_known(cluster: StateBuilder):
    found = signals(cluster)
    assert (found.elo, found.elo_margin, found.elo_per_h, found.freshness_h) == (None, None, 0.0, None)
    assert (found.new_games, found.games_wanted, found.rows_per_new_row, found.stuck) == (0, 1500, 0.0, 0)
    assert (found.regression, found.urgency, found.should_train) == (False, TrainingUrgency.NONE, False)
    assert found.reason == "0 of 1500 new games"


def test_freshness_is_the_age_of_the_newest_games_and_never_negative(cluster: StateBuilder):
    cluster.count_games(10)
    assert signals(cluster, cluster.now + 7200).freshness_h == 2.0
    cluster.count_games(11, newest_at=cluster.now + 5000)
    assert signals(cluster).freshness_h == 0.0


def test_the_rating_of_the_champion_is_that_with_the_search_of_the_gate(cluster: StateBuilder):
    reign(cluster, A, rated(A, 1300, sims=0), rated(A, 1500, 12, sims=64), rated(B, 1700))
    assert (signals(cluster).elo, signals(cluster).elo_margin) == (1500, 12)
    assert elo_with_margin(cluster.learner(), C) is None
    assert elo_with_margin(cluster.learner(), None) is None


def test_velocity_is_the_gain_from_the_first_to_the_present_champion_per_hour(cluster: StateBuilder):
    reign(cluster, A, rated(A, 1300))
    assert elo_gain_per_hour(cluster.learner()) == 0.0
    cluster.advance(7200)
    reign(cluster, B, rated(A, 1300), rated(B, 1500))
    assert elo_gain_per_hour(cluster.learner()) == pytest.approx(100.0)


@pytest.mark.parametrize(
    ("verdicts", "stuck"),
    [
        ("", 0),
        ("n", 1),
        ("nnn", 3),
        ("nnp", 0),
        ("npn", 1),
        ("nnu", 2),
    ],
)
def test_stuck_counts_the_latest_candidates_that_did_not_pass(cluster: StateBuilder, verdicts, stuck):
    for sha256, letter in zip(NETS, verdicts, strict=False):
        cluster.train_net(sha256, gate=None if letter == "u" else GauntletOptions())
        if letter != "u":
            cluster.finish_gauntlet(cluster.gauntlet().id, "passed" if letter == "p" else "failed")
    assert failed_candidate_streak(cluster.learner()) == stuck


@pytest.mark.parametrize(
    ("games", "urgency"),
    [(49, TrainingUrgency.NONE), (50, TrainingUrgency.LOW), (99, TrainingUrgency.LOW), (100, TrainingUrgency.NORMAL)],
)
def test_urgency_grows_with_the_games_that_wait(cluster: StateBuilder, games, urgency):
    cluster.train_net(A)
    cluster.count_games(100 + games)
    assert signals(cluster).urgency is urgency
    assert signals(cluster).should_train is (games >= 100)


def test_five_candidates_without_success_are_urgent(cluster: StateBuilder):
    cluster.count_games(1)
    for sha256 in NETS[:5]:
        assert signals(cluster).urgency is not TrainingUrgency.HIGH
        cluster.add_candidate(sha256)
        cluster.finish_gauntlet(cluster.gauntlet().id, "failed")
    assert (signals(cluster).stuck, signals(cluster).urgency) == (5, TrainingUrgency.HIGH)


def test_a_configuration_that_nobody_plays_any_more_is_critical(cluster: StateBuilder):
    cluster.count_games(1)
    assert signals(cluster, cluster.now + 24 * 3600).urgency is TrainingUrgency.NONE
    assert signals(cluster, cluster.now + 25 * 3600).urgency is TrainingUrgency.CRITICAL


@pytest.mark.parametrize(("elo", "regression"), [(1500, False), (1450, False), (1400, True)])
def test_a_champion_that_is_surely_below_the_one_before_has_regressed(cluster: StateBuilder, elo, regression):
    reign(cluster, A, rated(A, 1500))
    reign(cluster, B, rated(A, 1500), rated(B, elo))
    assert signals(cluster).regression is regression
    assert (signals(cluster).urgency is TrainingUrgency.HIGH) is regression


def test_the_samples_of_the_current_net_are_set_against_the_rows(cluster: StateBuilder):
    cluster.train_net(A, samples=3000)
    cluster.count_games(50)  # 1500 rows
    assert signals(cluster).rows_per_new_row == 2.0
