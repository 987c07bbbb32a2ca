"""The verdict on a gain, the matches that lead to it, and its error rates."""

from collections import Counter

import numpy as np
import pytest

from ringrift_core.evaluation.ratings.champion_rating import RatingPlan, rate_champion
from ringrift_core.evaluation.ratings.estimates import EloEstimate, StrangerResult
from ringrift_core.evaluation.ratings.gains import judge_gain
from ringrift_core.evaluation.ratings.strangers import find_bundled_strength
from ringrift_core.players.ladder import EXPERT_ELOS, find_expert_line, ladder_rungs
from ringrift_core.players.names import NEWEST_EXPERT
from tests.sim.cluster.learning_curves import DrawnMatches
from tests.support.builders.nights import rating_for_wins

GAME = "hex8_2p"


def strength(wins, stranger_wins=None, stranger_games=2000, **fields):
    """A net that has won so many of 200 games against the bundled net."""
    strangers = None
    if stranger_wins is not None:
        strangers = StrangerResult(strangers=("heuristic:16",), games=stranger_games, wins=stranger_wins)
    return rating_for_wins(GAME, wins).model_copy(update={"vs_strangers": strangers, **fields})


def bundled(stranger_wins=400):
    return find_bundled_strength(GAME).model_copy(update={"vs_strangers": strength(100, stranger_wins).vs_strangers})


@pytest.mark.parametrize(
    ("now", "outcome"),
    [
        (strength(130, 300), "confirmed"),
        (strength(130, 354), "unconfirmed"),
        (strength(130, 387), "contradicted"),  # +7 ± 27
        (strength(130, 420), "contradicted"),
        (strength(130, 42, stranger_games=200), "unconfirmed"),
        (strength(130), "unconfirmed"),
        (strength(118, 200), "no_gain"),
        (strength(130, 300, fails_no_net_baseline=True), "no_gain"),
        (strength(70, 300), "loss"),
    ],
)
def test_a_gain_shows_against_the_bundled_net_first_and_strangers_then_check_it(now, outcome):
    assert judge_gain(bundled(), now, 2).outcome == outcome


def test_a_small_gain_that_strangers_measure_precisely_is_confirmed():
    then = strength(100, 200_000, stranger_games=10**6)
    assert judge_gain(then, strength(150, 190_000, stranger_games=10**6), 2).outcome == "confirmed"


@pytest.mark.parametrize(
    ("then", "now", "figures"),
    [
        (bundled(), strength(130, 300), "+108 ± 50 Elo against the bundled net, +60 ± 29 against strangers"),
        (bundled(40), strength(130, 36), "+108 ± 50 Elo against the bundled net; strangers win too rarely to tell"),
        (strength(180), strength(190, 36), "+130 ± 68 Elo on the ladder; strangers have not met both nets"),
        (bundled(), strength(104, 300), ""),
    ],
)
def test_both_figures_are_shown_or_else_why_one_is_missing(then, now, figures):
    assert judge_gain(then, now, 2).figures == figures


def test_results_of_different_strangers_are_not_compared():
    others = StrangerResult(strangers=("random:16",), games=2000, wins=100)
    assert judge_gain(bundled(), strength(130, vs_strangers=others), 2).stranger_change is None


@pytest.mark.parametrize(
    ("then", "now", "is_gain"), [("lower", None, False), (None, "lower", True), ("lower",) * 2 + (True,)]
)
def test_a_net_beats_a_lower_bound_only_if_it_was_rated_against_one(then, now, is_gain):
    assert judge_gain(strength(180, bound=then), strength(196, bound=now), 2).is_gain == is_gain


def rate(game, elo, stranger_elo, seed, baseline=None):
    """Rate a net with drawn games. It is so far above the bundled net against its ancestors, and against strangers."""
    baseline = baseline or find_bundled_strength(game)
    plan = RatingPlan(
        net="new",
        players=int(game[-2]),
        opponents={rung.name: EloEstimate(elo=rung.elo, margin=rung.margin) for rung in ladder_rungs(game)},
        bundled=find_expert_line(game, NEWEST_EXPERT).name,
        baselines={"old": baseline},
        games=200,
        quick=True,
        long_match_games=800,
        stranger_games=2000,
    )
    stranger_elos = {"new": stranger_elo, "old": 0}
    rng = np.random.default_rng(seed)
    matches = DrawnMatches(game, plan, {"new": EXPERT_ELOS[game] + elo}, lambda _game, net: stranger_elos[net], rng)
    return rate_champion(plan, matches), matches


def count_outcomes(game, elo, stranger_elo, ratings):
    champions = (rate(game, elo, stranger_elo, seed)[0] for seed in range(ratings))
    return Counter(judge_gain(find_bundled_strength(game), champion, int(game[-2])).outcome for champion in champions)


@pytest.mark.parametrize("game", [f"{board}_{players}p" for board in ("square8", "hex8") for players in (2, 3, 4)])
def test_a_net_that_beats_only_its_ancestors_is_contradicted_nine_times_in_ten(game):
    outcomes = count_outcomes(game, 100, -50, 100)
    assert (outcomes["contradicted"] >= 90, outcomes["confirmed"]) == (True, 0)


def test_null_control_an_equal_net_rarely_shows_a_gain():
    outcomes = count_outcomes(GAME, 0, 0, 1000)
    assert outcomes["confirmed"] + outcomes["unconfirmed"] + outcomes["contradicted"] <= 6  # 1.35 are expected


def test_a_real_gain_is_confirmed():
    assert count_outcomes(GAME, 100, 60, 100)["confirmed"] >= 90


@pytest.mark.parametrize(
    ("elo", "stranger_elo", "games", "stranger_games"),
    [(-60, 0, 200, None), (150, 200, 800, 666), (150, 12, 800, 2000)],
)
def test_a_rating_plays_on_only_while_the_result_is_open(elo, stranger_elo, games, stranger_games):
    champion, _ = rate(GAME, elo, stranger_elo, seed=1)
    assert (champion.vs_bundled.games, champion.vs_strangers and champion.vs_strangers.games) == (games, stranger_games)


def test_strangers_meet_a_baseline_that_they_do_not_know_yet():
    assert set(rate(GAME, 200, 100, seed=1, baseline=strength(100))[1].stranger_results) == {"old", "new"}
    assert set(rate(GAME, 200, 100, seed=1)[1].stranger_results) == {"new"}
