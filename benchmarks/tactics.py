"""How often players take a win within the turn, and find one of the few defences against one.

    python -m benchmarks.tactics hex8_2p expert:64 expert:64:search=1 [--positions 200] [--seed 1]

The positions come from games of expert-v1's policy. The turn solver labels them, with far more effort than a search
gives it. In a defence, at most a fifth of the ways to finish the turn leave the opponent without a win.
"""

import argparse
import json
from itertools import islice

import numpy as np
import numpy.typing as npt

from benchmarks.policy_targets import sample_positions
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.baselines import Player
from ringrift_core.players.factory import build_player, load_evaluator
from ringrift_core.search.win_finder import can_win_this_turn

EFFORT = 1 << 15
SAFE_SHARE_MAX = 0.2
ENDINGS_MAX = 2000  # of a turn; larger ones are left out


def has_win(batch: GameBatch) -> npt.NDArray[np.bool_]:
    """Where the mover can win within the turn."""
    return can_win_this_turn(batch.board, batch.variant.players, batch.states, EFFORT)


def is_safe(after: GameBatch, seats: npt.ArrayLike) -> npt.NDArray[np.bool_]:
    """Where the seat that has just moved has not lost, and faces no win within the next turn."""
    return np.asarray(np.where(after.over, after.winner == seats, (after.mover == seats) | ~has_win(after)))


def finish_turns(start: GameBatch, player: Player) -> GameBatch:
    """The games after the player has finished the current turn."""
    batch = start.copy()
    while len(rows := np.flatnonzero(~batch.over & (batch.states[:, at.TURN] == start.states[:, at.TURN]))):
        batch.apply(player.choose(batch, rows), rows)
        batch.advance()
    return batch


def needs_defence(game: GameBatch) -> bool:
    """Whether some ways to finish the turn of one game are safe, but only a few."""
    seat = game.mover[0]
    turn = game.states[0, at.TURN]
    endings: list[npt.NDArray[np.int16]] = []
    while len(endings) + len((legal := game.legal()).ids) <= ENDINGS_MAX:
        game = game.copy(np.repeat(np.arange(len(game)), np.diff(legal.offsets)))
        game.apply(legal.ids)
        game.advance()
        ended = game.over | (game.states[:, at.TURN] != turn)
        endings += list(game.states[ended])
        if ended.all():
            safe = is_safe(GameBatch(game.board, game.variant, np.stack(endings)), seat)
            return bool(0 < safe.mean() <= SAFE_SHARE_MAX)
        game = game.copy(np.flatnonzero(~ended))
    return False


def main() -> None:
    """Print a line of JSON for each player."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("players", nargs="+")
    parser.add_argument("--positions", type=int, default=200, help="of each kind, at most")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    key = options.game
    count = options.positions
    rng = np.random.default_rng(options.seed)
    batch = sample_positions(key, load_evaluator("expert-v1", key).evaluator, 2 * count, rng)
    is_won = has_win(batch)
    wins = batch.copy(np.flatnonzero(is_won & (batch.states[:, at.ACTED] == 0))[:count])
    at_risk = np.flatnonzero(~is_won & ~is_safe(finish_turns(batch, build_player("random", key, rng)), batch.mover))
    defences = batch.copy(list(islice((row for row in at_risk.tolist() if needs_defence(batch.copy([row]))), count)))
    for name in options.players:
        player = build_player(name, key, rng)
        taken = (finish_turns(wins, player).winner == wins.mover).sum()
        defended = is_safe(finish_turns(defences, player), defences.mover).sum()
        print(json.dumps({"player": name, "wins": f"{taken}/{len(wins)}", "defences": f"{defended}/{len(defences)}"}))


if __name__ == "__main__":
    main()
