"""Results of a few searches in whatever mode the environment asks for, as JSON (see test_search_modes.py).

With `planted` forced decisions are not played when a node is made, which the counter of forced positions must notice.
"""

import json
import sys

import numpy as np

from ringrift_core.game import Board, GameBatch
from ringrift_core.game.rules import jit
from ringrift_core.game.rules.decisions import list_legal
from ringrift_core.search.gumbel import GumbelSearch, GumbelSettings
from ringrift_core.search.kernels import tree_simulations
from ringrift_core.search.win_finder import solve_positions, winning_decision_mask
from tests.property.programs.random_games import guard_kernels
from tests.unit.search.fake_evaluators import HashEvaluator, late_states, middle_states
from tests.unit.search.test_puct import make_batch, run


def results() -> dict[str, object]:
    """Visits, targets and counters; edges grow on the way and the cache is crowded."""
    visits: list[int] = []
    targets: list[float] = []
    wins: list[bool] = []
    forced = 0
    for key, parallel in (("hex8_2p", False), ("square8_3p", True)):
        states = np.concatenate([middle_states(key, 2, 3, 30), late_states(key, 2, 8)])
        slots = np.arange(len(states))
        settings = GumbelSettings(cache_entries=5)
        search = GumbelSearch(Board.of(key[:-3]), int(key[-2]), len(states), settings, parallel_leaves=parallel)
        for sims in (3, 24):
            search.begin(slots, states, np.full(len(states), sims), slots + 1)
            roots = search.run(HashEvaluator(), slots)
            visits += roots.visits.tolist()
            targets += roots.target.tolist()
        forced += search.counters.forced
        wins += winning_decision_mask(
            GameBatch(search.board, GameBatch.start(key, 1).variant, states), slots[2:]
        ).tolist()
        roots = run(make_batch(key, states), 8, noise=parallel)
        visits += roots.visits.tolist()
        targets += roots.target.tolist()
        wins += solve_positions(search.board, search.players, late_states(key, 6, 1), 4).tolist()
    return {"compiled": jit.COMPILED, "visits": visits, "targets": targets, "forced": forced, "wins": wins}


if __name__ == "__main__":
    if "guarded" in sys.argv:
        guard_kernels()
    if "planted" in sys.argv:
        tree_simulations.play_forced_decisions = list_legal  # type: ignore[attr-defined]  # an import of that module
    print(json.dumps(results()))
