"""Measures what the turn solver costs selfplay, and how many wins it overlooks, at several efforts.

    python -m benchmarks.missed_wins square8_2p --games 256 --efforts 0 0.1 1

The bundled net plays with the recipe's search, on one core. A far longer search of the solver then looks for the first
turn in which the mover could have won. If another agent has won that game, all its samples have the wrong result.
"""

import argparse
import json
from dataclasses import replace
from time import process_time

import numpy as np

from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.factory import load_evaluator
from ringrift_core.players.names import EXPERT
from ringrift_core.search.settings import GPU_SELFPLAY_EFFORT, SELFPLAY_EFFORT, PuctSettings, selfplay_search_settings
from ringrift_core.search.win_finder import can_win_this_turn
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.training.stages import TRAINED

JUDGING_EFFORT = 1024


def has_wrong_winner(key: ConfigKey, game: PlayedGame) -> bool:
    """Whether the first agent that could have won within its turn is not the winner."""
    start = Game.start(key)
    position = Position(start.board, np.array(start.row))
    for choice in game.choices.tolist():
        while len(legal := position.legal_decisions()) == 1:
            position.apply(legal[0])
        if can_win_this_turn(start.board, key.players, position.state[None], JUDGING_EFFORT)[0]:
            agent = position.fields[at.AGENT + position.fields[at.PLAYER]]  # after a swap, it differs from the seat
            return bool(agent != game.ending.winner)
        position.apply(choice)
    return False


def main() -> None:
    """Print one line of JSON for each effort."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("game", type=ConfigKey.parse)
    parser.add_argument("--games", type=int, default=256)
    parser.add_argument("--efforts", type=float, nargs="+", default=(0.0, GPU_SELFPLAY_EFFORT, SELFPLAY_EFFORT))
    options = parser.parse_args()

    evaluator = load_evaluator(EXPERT, options.game, device="cpu", deterministic=False).evaluator
    search = selfplay_search_settings(PuctSettings.VERSION, TRAINED.sims)
    assert isinstance(search, PuctSettings)
    for effort in options.efforts:
        settings = SelfplaySettings(sims=TRAINED.sims, search=replace(search, solver_effort=effort))
        selfplay = Selfplay(options.game, [evaluator], settings, slots=options.games, seed=1)
        started_s = process_time()
        games = [game for finished in selfplay.play(iter(range(options.games))) for game in finished]
        samples_per_s = round(selfplay.tally.samples / (process_time() - started_s))
        wrong_winners = sum(has_wrong_winner(options.game, game) for game in games)
        print(
            json.dumps({"effort": effort, "samples_per_s": samples_per_s, "wrong_winners": wrong_winners}), flush=True
        )


if __name__ == "__main__":
    main()
