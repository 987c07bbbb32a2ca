"""Error rates of verdicts in simulated experiments; `pytest -s` prints them."""

import numpy as np
import pytest

from ringrift_core.evaluation.elo_conversion import elo_to_win_rate
from ringrift_core.evaluation.matches.significance import (
    SEED_ELO,
    compare_across_seeds,
    compare_players,
    min_detectable_elo,
)

EXPERIMENTS = 1000
GAMES = 400


def simulate(rng, seeds, variants, spread_elo, players=2, true_elo=0.0):
    """Block counts by variant and seed. The variants of a seed share their base, and some openings suit one net."""
    nets = rng.normal(0, spread_elo / 2**0.5, (1 + variants, seeds, 1))
    elo = true_elo + nets[1:] - nets[0] + rng.normal(0, 30, (variants, seeds, GAMES // players))
    wins = rng.binomial(players, elo_to_win_rate(elo, players))
    return [[np.bincount(seed, minlength=players + 1).tolist() for seed in variant] for variant in wins]


@pytest.mark.parametrize(
    ("seeds", "variants", "spread_elo", "players"),
    [(8, 1, 20, 2), (8, 4, 20, 2), (3, 1, 60, 2), (8, 8, 60, 2), (8, 2, 40, 4), (32, 1, 40, 2)],
)
def test_equal_variants_rarely_have_a_winner(seeds, variants, spread_elo, players):
    rng = np.random.default_rng(1)
    experiments = (simulate(rng, seeds, variants, spread_elo, players) for _ in range(EXPERIMENTS))
    verdicts = [
        {compare_across_seeds(variant, variants).verdict for variant in experiment} for experiment in experiments
    ]
    winners, decided = sum("better" in each for each in verdicts), sum(each != {"undecided"} for each in verdicts)
    print(f"{seeds=} {variants=} {spread_elo=} {players=}: {winners} with a winner, {decided} with better or worse")
    assert winners <= 0.05 * EXPERIMENTS


def test_pooling_the_games_of_all_seeds_would_name_false_winners():
    rng = np.random.default_rng(1)
    pooled = (np.sum(simulate(rng, 8, 1, 40)[0], axis=0).tolist() for _ in range(200))
    assert sum(compare_players(counts).verdict == "better" for counts in pooled) > 20


@pytest.mark.parametrize(("seeds", "variants", "players"), [(8, 1, 2), (16, 3, 3)])
def test_the_detectable_difference_is_found_four_times_in_five(seeds, variants, players):
    rng, elo = np.random.default_rng(2), min_detectable_elo(seeds * GAMES, players, variants, seeds)
    results = [compare_across_seeds(simulate(rng, seeds, 1, SEED_ELO, players, elo)[0], variants) for _ in range(500)]
    assert 0.72 < np.mean([result.verdict == "better" for result in results]) < 0.88
    assert np.mean([result.low < elo < result.high for result in results]) > 0.93


def test_extreme_results_have_one_sided_intervals():
    assert compare_players([0, 0, 20]).describe("a", "b").startswith("a is better than b: at least +")
    assert compare_across_seeds([[20, 0, 0]] * 3).describe("a", "b").startswith("a is worse than b: at most -")
    assert compare_players([0, 0, 1]).verdict == compare_across_seeds([[0, 0, 500]]).verdict == "undecided"


@pytest.mark.parametrize(
    ("games", "players", "variants", "seeds", "elo"),
    [(10_000, 2, 1, None, 9.73), (10_000, 4, 1, None, 11.24), (10_000, 2, 5, None, 11.87), (10_000, 2, 1, 4, 44.05)],
)
def test_the_detectable_difference_matches_worked_examples(games, players, variants, seeds, elo):
    """10,000 games have a standard error of 3.47 Elo; 95 % confidence and 80 % power need 2.80 of them."""
    assert min_detectable_elo(games, players, variants, seeds) == pytest.approx(elo, rel=0.01)


def test_seeds_that_disagree_are_undecided_although_the_same_total_from_equal_seeds_is_better():
    equal = compare_across_seeds([(0, 80, 20)] * 4)
    spread = compare_across_seeds([(0, 100, 0), (0, 60, 40)] * 2)
    assert (equal.verdict, spread.verdict) == ("better", "undecided")
    assert (equal.games, equal.wins, equal.elo, spread.elo) == (800, 480, 70.4, 70.4)
    # Wilson intervals around 60 % with t = 3.18, for 800 and for 72 effective games
    assert (equal.low, spread.low) == pytest.approx((30.6, -59.5), abs=1.5)


@pytest.mark.parametrize(
    ("blocks", "sentence"),
    [((50, 50, 0), "A is worse than B: -191 Elo (95% interval -"), ((25, 50, 25), "A against B is undecided: +0 Elo")],
)
def test_a_comparison_is_described_with_its_verdict(blocks, sentence):
    assert compare_players(blocks).describe("A", "B").startswith(sentence)
