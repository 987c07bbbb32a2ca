"""Simulates how often the larger net wins a contest, by its true advantage at equal time; prints a Markdown table.

    python -m benchmarks.contest_statistics

Each cell has that rate, and in brackets the mean number of games.
"""

from math import ceil

import numpy as np
from numpy.typing import ArrayLike

from benchmarks.gate_statistics import MODELS, SEED, chances_of
from ringrift_core.evaluation.confidence_intervals import design_effect
from ringrift_core.evaluation.elo_conversion import PLAYERS, elo_to_win_rate
from ringrift_core.evaluation.matches.size_comparison import (
    STAGES,
    can_stop_early,
    significant_win_rate,
    win_rate_and_games,
)
from ringrift_core.jobs.contest import MATCH_GAMES_MAX

ELOS = (-20, 0, 35, 70, 100)


def simulate_contest(chances: ArrayLike, rng: np.random.Generator) -> tuple[bool, int]:
    """Whether the larger net wins, and after how many games; it wins k games of an opening with chances[k]."""
    blocks = np.zeros_like(chances, np.int64)
    players = len(blocks) - 1
    for stage in STAGES:
        blocks += rng.multinomial(ceil(stage * ceil(MATCH_GAMES_MAX / players)) - blocks.sum(), np.asarray(chances))
        if can_stop_early(blocks.tolist()):
            break
    share, games = win_rate_and_games(blocks.tolist())
    return share >= significant_win_rate(players, games, design_effect(blocks.tolist())), games


def growth_rates(players: int, elo: float, dependence: str, trials: int = 20_000) -> tuple[float, float]:
    """The share of contests that the larger net wins, and their mean length; `dependence` is one of MODELS."""
    chances = chances_of(dependence, elo_to_win_rate(elo, players), players)
    rng = np.random.default_rng(SEED)
    rate, games = np.mean([simulate_contest(chances, rng) for _ in range(trials)], axis=0)
    return float(rate), float(games)


def main() -> None:
    """Print the table."""
    print("| players | games of an opening |", " | ".join(f"{elo:+} Elo" for elo in ELOS), "|")
    print("|---|---|" + "---:|" * len(ELOS))
    for players in PLAYERS:
        for dependence in MODELS:
            cells = ("{:.1%} ({:.0f})".format(*growth_rates(players, elo, dependence)) for elo in ELOS)
            print(f"| {players} | {dependence} |", " | ".join(cells), "|")


if __name__ == "__main__":
    main()
