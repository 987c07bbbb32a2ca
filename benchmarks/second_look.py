"""`python -m benchmarks.second_look GAME`: what it costs to find out who has played a game, and how sure that is.

The expert plays a slightly changed copy of itself, as a candidate plays a champion. Their decisions are made again: by
the same nets in each precision (other machines), and by each other (a liar that is hard to find out).
"""

import sys
from copy import deepcopy
from time import process_time

import numba
import numpy as np
import torch

from ringrift_core.evaluation.match import play_match
from ringrift_core.evaluation.openings import Book
from ringrift_core.evaluation.second_look import by_search, look_again
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.checkpoint import load_checkpoint
from ringrift_core.nn.fastest import CPU_PRECISIONS
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.names import NET_SIMS, expert_net
from ringrift_core.players.search_player import SearchPlayer

BLOCKS = 16
CHANGE = 0.05  # standard deviation of the factors by which weights are changed


def main() -> None:
    """Print the costs and the shares of odd decisions."""
    key = ConfigKey.parse(sys.argv[1])
    numba.set_num_threads(1)
    torch.set_num_threads(1)
    torch.manual_seed(1)
    net = load_checkpoint(expert_net(key), key).net.requires_grad_(requires_grad=False)
    other = deepcopy(net)
    for weights in other.parameters():
        weights.mul_(1 + CHANGE * torch.randn_like(weights))
    pairs = {name: [NetEvaluator(it, dtype=dtype) for it in (net, other)] for name, dtype in CPU_PRECISIONS.items()}
    pairs["each by the other net, int8"] = pairs["int8"][::-1]
    book, rng = Book.of(key), np.random.default_rng(1)
    players = [SearchPlayer("net", it, NET_SIMS, np.random.default_rng(1)) for it in pairs["int8"]]
    play_match(key, players, book.draw(1, 1))  # compiles
    began = process_time()
    games = play_match(key, players, book.draw(BLOCKS, 2)).games
    print(f"{len(games)} games in int8: {process_time() - began:.1f} s")
    for name, evaluators in pairs.items():
        began = process_time()
        found = look_again(book, games, {i: by_search(it, NET_SIMS) for i, it in enumerate(evaluators)}, rng)
        print(f"{name}: {found.odd} of {found.decisions} decisions are odd; {process_time() - began:.1f} s")


if __name__ == "__main__":
    main()
