"""How often a player could win in the turn that it begins, and how often its first decision gives that up.

    python -m benchmarks.missed_wins GAME [--player expert] [--games 100]

heuristic:64 has the other seats. Prints JSON, with the time that it took to look for these wins.
"""

import argparse
import json
from dataclasses import dataclass
from time import process_time

import numpy as np

from ringrift_core.evaluation.match import play_match
from ringrift_core.evaluation.openings import openings_for
from ringrift_core.game.batch import GameBatch, IntArray
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import layout as at
from ringrift_core.players.player import Player
from ringrift_core.players.roster import player_of
from ringrift_core.search.winning_turn import winning_decisions


@dataclass
class WatchedPlayer:
    """Plays like another player, and counts its chances."""

    player: Player
    name: str = "watched"
    turns: int = 0
    chances: int = 0
    missed: int = 0
    looked_s: float = 0.0

    def choose(self, batch: GameBatch, rows: IntArray) -> IntArray:
        """The other player's decisions."""
        chosen = self.player.choose(batch, rows)
        for i in np.flatnonzero(batch.states[rows, at.PHASE] == at.PLACEMENT):
            begun, row = process_time(), rows[i : i + 1]
            wins = batch.legal(row).ids[winning_decisions(batch, row)]
            self.looked_s += process_time() - begun
            self.turns += 1
            self.chances += len(wins) > 0
            self.missed += len(wins) > 0 and chosen[i] not in wins
        return chosen


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("--player", default="expert")
    parser.add_argument("--games", type=int, default=100)
    asked = parser.parse_args()
    key, rng = asked.game, np.random.default_rng(1)
    watched, other = WatchedPlayer(player_of(asked.player, key, rng)), player_of("heuristic:64", key, rng)
    play_match(key, [watched] + [other] * (key.players - 1), openings_for(key, asked.games, 1)[0])
    counts = {name: getattr(watched, name) for name in ("turns", "chances", "missed")}
    print(json.dumps({"game": str(key), **counts, "ms_per_turn": round(1000 * watched.looked_s / watched.turns, 2)}))


if __name__ == "__main__":
    main()
