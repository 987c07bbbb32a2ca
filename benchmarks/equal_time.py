"""Plays a match between two players, and reports the CPU time that each has used.

    python -m benchmarks.equal_time hex8_2p expert:80 expert-v1:64:search=1 --games 1000 --seed 1
    python -m benchmarks.equal_time hex8_2p expert:64:c_puct=0.8 expert:64 --sprt 0 30

The first player meets copies of the second. Choose its simulations so that `cpu_ratio`, the CPU time per decision, is
1 at most. With `--sprt`, the match ends as soon as a gain of at most or at least so many Elo is ruled out.
"""

import argparse
import json
from time import process_time

import numpy as np

from ringrift_core.evaluation.gate.sprt import Sprt, SprtOutcome
from ringrift_core.evaluation.matches.runner import MatchResult, play_match
from ringrift_core.evaluation.openings import choose_openings
from ringrift_core.game import GameBatch
from ringrift_core.game.batch import IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import build_player
from ringrift_core.players.search_player import SearchPlayer

SPRT_BLOCKS = 128  # blocks between two evaluations of the test


class MeteredPlayer:
    """A player that counts its decisions and their CPU time."""

    def __init__(self, name: str, key: ConfigKey, rng: np.random.Generator, *, varies: bool = False) -> None:
        self.name = name
        self.cpu_s = 0.0
        self.decisions = 0
        self._player = build_player(name, key, rng)
        if varies and isinstance(self._player, SearchPlayer):
            self._player.enable_variety()
        self._player.choose(GameBatch.start(key, 1), np.arange(1))  # loads the kernels

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """The decisions of the player."""
        started = process_time()
        chosen = self._player.choose(batch, rows)
        self.cpu_s += process_time() - started
        self.decisions += len(rows)
        return chosen


def expected_share(elo: float, players: int) -> float:
    """Return the win rate of a player that is `elo` stronger than each of the others."""
    return 1 / (1 + (players - 1) * 10 ** (-elo / 400))


def main() -> None:
    """Print the result as JSON."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("players", nargs=2)
    parser.add_argument("--games", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--sprt", type=float, nargs=2, metavar="ELO")
    options = parser.parse_args()
    key = options.game
    rng = np.random.default_rng(options.seed)
    one, other = (MeteredPlayer(name, key, rng) for name in options.players)
    test = options.sprt and Sprt(*(expected_share(elo, key.players) for elo in options.sprt))
    openings, _ = choose_openings(key, options.games, options.seed)
    result = MatchResult(str(key), (), ())
    step = SPRT_BLOCKS if test else len(openings)
    for first in range(0, len(openings), step):
        part = play_match(key, [one] + [other] * (key.players - 1), openings[first : first + step])
        result = MatchResult(part.key, part.names, result.games + part.games)
        if test and test.outcome(result.blocks()) is not SprtOutcome.UNDECIDED:
            break
    decision_ms = [1000 * player.cpu_s / player.decisions for player in (one, other)]
    report = {
        "game": str(key),
        "players": options.players,
        "games": len(result.games),
        **{name: round(value, 3) for name, value in zip(("share", "low", "high"), result.share(0), strict=True)},
        "decision_ms": [round(value, 2) for value in decision_ms],
        "cpu_ratio": round(decision_ms[0] / decision_ms[1], 2),
        "sprt": test and test.outcome(result.blocks()),
    }
    print(json.dumps(report))


if __name__ == "__main__":
    main()
