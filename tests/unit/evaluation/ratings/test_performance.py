"""Performance ratings of simulated players whose true Elo is known."""

import numpy as np
import pytest

from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.ratings.estimates import EloEstimate
from ringrift_core.evaluation.ratings.performance import DISTANCE_MAX, Score, performance_rating, rate_against_nearest

RUNGS = {str(elo): EloEstimate(elo=elo, margin=0) for elo in range(1200, 2201, 200)}


def simulate_rating(elo, rng, opponents=RUNGS, true_elos=None, players=2, first="2000", **options):
    """The rating, and the block counts by opponent."""
    counts = {}

    def play_more(name):
        share = elo_to_win_rate(elo - (true_elos or {}).get(name, opponents[name].elo), players)
        chunk = np.bincount(rng.binomial(players, share, 64 // players), minlength=players + 1)
        counts[name] = counts.get(name, 0) + chunk
        return counts[name].tolist()

    return rate_against_nearest(opponents, first, 192, play_more, **options), counts


@pytest.mark.parametrize("players", [2, 4])
def test_intervals_cover_the_true_elo(players):
    rng = np.random.default_rng(1)
    ratings = {elo: simulate_rating(elo, rng, players=players)[0] for elo in range(1200, 2200, 5)}
    assert 0.91 <= np.mean([abs(rating.elo - elo) <= rating.margin for elo, rating in ratings.items()]) <= 0.99
    assert {rating.bound for rating in ratings.values()} == {None}


def test_only_the_bundled_net_and_the_nearest_rungs_get_all_games():
    _, counts = simulate_rating(1500, np.random.default_rng(1))
    assert {name for name, blocks in counts.items() if 2 * blocks.sum() == 192} == {"2000", "1400", "1600"}


@pytest.mark.parametrize(
    ("elo", "bound", "limit"), [(3200, "lower", 2200 + DISTANCE_MAX), (0, "upper", 1200 - DISTANCE_MAX)]
)
def test_a_one_sided_result_gives_a_bound(elo, bound, limit):
    rating, _ = simulate_rating(elo, np.random.default_rng(1))
    assert (rating.bound, rating.elo) == (bound, pytest.approx(limit, abs=0.1))


def test_a_quick_rating_needs_one_match_unless_that_is_one_sided_and_its_intervals_hold():
    rng = np.random.default_rng(1)
    assert simulate_rating(2150, rng, quick=True)[1].keys() == {"2000"}
    ratings = {elo: simulate_rating(elo, rng, quick=True)[0] for elo in range(1400, 2400, 4)}
    assert 0.91 <= np.mean([abs(rating.elo - elo) <= rating.margin for elo, rating in ratings.items()]) <= 0.99
    assert {rating.bound for rating in ratings.values()} == {None}


def test_the_error_and_the_bound_of_an_opponent_carry_over():
    exact = performance_rating([Score(EloEstimate(elo=2500, margin=0), [25, 50, 25])])
    linked = performance_rating([Score(EloEstimate(elo=2500, margin=90, bound="lower"), [25, 50, 25])])
    assert (linked.elo, linked.bound) == (2500, "lower")
    assert linked.margin == pytest.approx(np.hypot(exact.margin, 90), abs=0.1)


@pytest.mark.parametrize(("blocks", "bound"), [([0, 0, 1], "lower"), ([1, 0, 0], "upper")])
def test_even_two_games_with_the_same_winner_give_only_a_bound(blocks, bound):
    assert performance_rating([Score(RUNGS["2000"], blocks)]).bound == bound


@pytest.mark.parametrize(("quick", "opponents"), [(True, ["2000"]), (False, ["2000", "2200"])])
def test_a_quick_rating_saves_opponents_but_not_games(quick, opponents):
    _, counts = simulate_rating(2100, np.random.default_rng(1), quick=quick)
    assert {name: 2 * blocks.sum() for name, blocks in counts.items()} == dict.fromkeys(opponents, 192)
