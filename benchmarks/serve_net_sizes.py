"""Measures how fast one core searches one game with nets of several sizes, in fp32 as `ringrift serve` does.

    python -m benchmarks.serve_net_sizes hex8_2p:large hexagonal_2p:small

The weights are random. The speed gives SERVE_MULTIPLICATIONS_PER_S in managers/deciders/learning/growth.py.
"""

import argparse
import json
from time import process_time

import numpy as np

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.inference_settings import choose_device, make_evaluator
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.players.search_player import SearchPlayer

SIMS = 96


def measure_search_s(game: str, size: str, sims: int) -> float:
    """Return the CPU seconds for the first decision of a game."""
    key = ConfigKey.parse(game)
    evaluator = make_evaluator(Net(key, size, NET_VERSION), choose_device("cpu"), deterministic=True)
    player = SearchPlayer(size, evaluator, sims, np.random.default_rng(1))
    started = process_time()
    player.choose(GameBatch.start(key, 1), np.arange(1))
    return process_time() - started


def main() -> None:
    """Print one line of JSON for each net."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nets", nargs="+", metavar="GAME:SIZE")
    for net in parser.parse_args().nets:
        game, size = net.split(":")
        measure_search_s(game, "nano", SIMS)  # loads the kernels
        search_s = measure_search_s(game, size, SIMS)
        speed = SIMS * inference_multiplications(game, size) / search_s
        print(json.dumps({"net": net, "search_s": round(search_s, 1), "multiplications_per_s": round(speed, -8)}))


if __name__ == "__main__":
    main()
