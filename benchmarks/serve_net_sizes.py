"""Measures how fast one core searches one game with nets of several sizes, in int8.

    python -m benchmarks.serve_net_sizes hex8_2p:base hexagonal_2p:micro

The weights are random. The speed gives SERVE_MULTIPLICATIONS_PER_S in managers/deciders/learning/growth.py.
"""

import argparse
import json
from time import process_time

import numba
import numpy as np
import torch

from ringrift_core.config.net_sizes import NET_VERSION
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.search_player import SearchPlayer

SIMS = 667  # a third of the top difficulty's search
BATCH = 256


def measure_speed(game: str, size: str) -> float:
    """Return the multiplications per CPU second in the search for the first decision of a game."""
    key = ConfigKey.parse(game)
    evaluator = NetEvaluator(Net(key, size, NET_VERSION), torch.device("cpu"), torch.int8, BATCH)
    player = SearchPlayer(size, evaluator, SIMS, np.random.default_rng(1))
    started = process_time()
    player.choose(GameBatch.start(key, 1), np.arange(1))
    return evaluator.traffic.positions * inference_multiplications(game, size) / (process_time() - started)


def main() -> None:
    """Print one line of JSON for each net."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("nets", nargs="+", metavar="GAME:SIZE")
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    for net in parser.parse_args().nets:
        game, size = net.split(":")
        measure_speed(game, "nano")  # loads the kernels
        print(json.dumps({"net": net, "multiplications_per_s": round(measure_speed(game, size), -9)}))


if __name__ == "__main__":
    main()
