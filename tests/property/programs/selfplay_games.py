"""A few selfplay games in whatever mode the environment asks for, as JSON (see test_search_modes.py)."""

import json
import sys
from dataclasses import replace
from itertools import islice

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.search.settings import default_settings
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from tests.property.programs.random_games import guard_kernels
from tests.unit.search.fake_evaluators import HashEvaluator

KEY = ConfigKey.parse("hex8_2p")
SETTINGS = SelfplaySettings(sims=3, cheap_sims=1, full_share=0.7, opponent_shares=(0.5,))


def play_games() -> dict[str, object]:
    """With both searches, two games are begun and resumed; two others are played at random to their end."""
    players = [HashEvaluator(), HashEvaluator()]
    games = []
    for version in (1, 2):
        settings = replace(SETTINGS, search=default_settings(version))
        first, second = (Selfplay(KEY, players, settings, slots=2, seed=1) for _ in range(2))
        list(islice(first.play(iter(range(2))), 28))
        second.resume(first.unfinished().columns)
        list(islice(second.play(iter(())), 8))
        games += second.unfinished()

    at_random = Selfplay(KEY, players, replace(SETTINGS, opening_max=1 << 20), slots=1, seed=1)
    games += [game for tick in at_random.play(iter(range(2))) for game in tick]
    records = [[game.choices.tolist(), game.flags.tolist(), list(game.players), game.ending.hash] for game in games]
    targets = [float(entry) for game in games for target in game.targets for entry in target]
    return {"compiled": jit.COMPILED, "games": records, "targets": targets}


if __name__ == "__main__":
    if "guarded" in sys.argv:
        guard_kernels()
    print(json.dumps(play_games()))
