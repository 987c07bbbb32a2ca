"""One player searches batches of any size and game, and knows when it may share a GPU."""

from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.game import GameBatch
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import UniformEvaluator


def test_a_player_adapts_to_a_larger_batch_and_to_another_board():
    player = SearchPlayer("net", UniformEvaluator(), 2, np.random.default_rng(1))
    for key, games in (("hex8_2p", 1), ("hex8_2p", 2), ("square8_3p", 2)):
        batch = GameBatch.start(key, games)
        batch.apply(player.choose(batch, np.arange(games)))
        assert len(player.last_summary.values) == batch.variant.players


@pytest.mark.parametrize("obstacle", [None, "same net", "same generator", "cpu", "time limit"])
def test_only_independent_players_on_a_gpu_run_in_two_threads(obstacle):
    def arguments():
        return {"name": "net", "evaluator": SimpleNamespace(device="cuda"), "sims": 2, "rng": np.random.default_rng(1)}

    first = arguments()
    changes = {
        "same net": {"evaluator": first["evaluator"]},
        "same generator": {"rng": first["rng"]},
        "cpu": {"evaluator": SimpleNamespace(device="cpu")},
        "time limit": {"seconds": 1.0},
    }
    one = SearchPlayer(**first)
    other = SearchPlayer(**arguments() | changes.get(obstacle, {}))
    assert one.can_run_concurrently(other) == other.can_run_concurrently(one) == (obstacle is None)
