"""Simulates how often the larger net wins a contest, by its true advantage at equal time; prints a Markdown table.

    python -m benchmarks.contest_statistics

Each cell has the rate with the required margin, and in brackets the rate if an even share were enough.
"""

import numpy as np

from benchmarks.gate_statistics import MODELS, SEED, chances_of
from ringrift_core.evaluation.equal_time import required_share
from ringrift_core.evaluation.intervals import design_effect
from ringrift_core.evaluation.odds import PLAYERS, share_of_elo
from ringrift_core.jobs.contest import GAMES

ELOS = (-20, 0, 35, 70, 100)


def growth_rates(players: int, elo: float, dependence: str, trials: int = 20_000) -> tuple[float, float]:
    """The share of contests that the larger net wins, with and without the margin; `dependence` is one of MODELS."""
    blocks = -(-GAMES // players)
    chances = chances_of(dependence, share_of_elo(elo, players), players)
    matches = np.random.default_rng(SEED).multinomial(blocks, chances, trials)
    shares = matches @ np.arange(players + 1) / (blocks * players)
    required = [required_share(players, GAMES, design_effect(counts)) for counts in matches]
    return float(np.mean(shares >= required)), float(np.mean(shares >= 1 / players))


def main() -> None:
    """Print the table."""
    print("| players | games of an opening |", " | ".join(f"{elo:+} Elo" for elo in ELOS), "|")
    print("|---|---|" + "---:|" * len(ELOS))
    for players in PLAYERS:
        for dependence in MODELS:
            cells = ("{:.1%} ({:.0%})".format(*growth_rates(players, elo, dependence)) for elo in ELOS)
            print(f"| {players} | {dependence} |", " | ".join(cells), "|")


if __name__ == "__main__":
    main()
