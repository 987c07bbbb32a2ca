"""Measures the levels: how often each beats the one below.

    python -m benchmarks.levels [--games 400,400,400,400] [GAME ...]

Two levels share the seats equally, so that equal players win half of the games with any number of seats; of three seats
each has two in half of the games. `expert-v1` plays the level `champion`.
Prints JSON, and exits with 1 if a step is outside 65 to 85 %.
"""

import argparse
import json
import sys
from itertools import pairwise
from time import process_time

import numpy as np

from ringrift_core.evaluation.matches.runner import play_match
from ringrift_core.evaluation.openings import choose_openings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.difficulty_levels import LEVEL_NAMES, LEVELS
from ringrift_core.players.factory import load_agent
from ringrift_core.players.names import EXPERT_V1, LEVEL_PREFIX

TABLES = {2: ((0, 1),), 3: ((0, 1, 1), (0, 0, 1)), 4: ((0, 1, 0, 1),)}  # by seats: which of two players sits there
STEP = (0.65, 0.85)  # share of games that a level is to win against the one below


def duel(key: ConfigKey, names: tuple[str, str], games: int, seed: int) -> tuple[int, int]:
    """The games that the first player has won, and all games: at least `games`."""
    rng = np.random.default_rng(seed)
    tables = TABLES[key.players]
    players = [load_agent(name, key, device="cpu", deterministic=True).player(rng) for name in names]
    won = played = 0
    for number, table in enumerate(tables):
        openings, _ = choose_openings(key, -(-games // len(tables)), len(tables) * seed + number)
        result = play_match(key, [players[index] for index in table], openings)
        won += sum(wins for wins, player in zip(result.wins, table, strict=True) if player == 0)
        played += len(result.games)
    return won, played


def measure(key: ConfigKey, games: list[int], seed: int) -> bool:
    """Print each level's win rate against the one below, and return whether all are within STEP."""
    levels = [f"{LEVEL_PREFIX}{name}" for name in LEVEL_NAMES]
    is_even = True
    for (lower, upper), count in zip(pairwise([*levels, EXPERT_V1]), games, strict=True):
        if count:
            started_s = process_time()
            won, total = duel(key, (upper, lower), count, seed)
            line = {"game": str(key), "players": (upper, lower), "won": won, "games": total}
            line |= {"share": round(won / total, 3), "cpu_s": round(process_time() - started_s)}
            print(json.dumps(line), flush=True)
            is_even &= STEP[0] <= won / total <= STEP[1]
    return is_even


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("keys", nargs="*", metavar="GAME", default=list(LEVELS))
    parser.add_argument("--games", default="400,400,400,400", help="of each step, the lowest first; 0: none")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    games = [int(count) for count in options.games.split(",")]
    results = [measure(ConfigKey.parse(name), games, options.seed) for name in options.keys]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
