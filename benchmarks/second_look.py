"""`python -m benchmarks.second_look GAME`: what it costs to find out who has played a game, and how sure that is.

The expert plays a slightly changed copy of itself, as a candidate plays a champion, in each precision. Their decisions
are made again by the same nets, and once by each other (a liar that is hard to find out).
"""

import sys
from copy import deepcopy
from time import process_time

import numba
import numpy as np
import torch

from ringrift_core.evaluation.match import play_match
from ringrift_core.evaluation.openings import Book
from ringrift_core.evaluation.second_look import look_again
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.evidence import by_net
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
    book, rng = Book.of(key), np.random.default_rng(1)
    examiners = [by_net(it, NET_SIMS) for it in (net, other)]
    for name, dtype in CPU_PRECISIONS.items():
        evaluators = (NetEvaluator(it, dtype=dtype) for it in (net, other))
        players = [SearchPlayer("net", it, NET_SIMS, np.random.default_rng(1)) for it in evaluators]
        began = process_time()
        games = play_match(key, players, book.draw(BLOCKS, 2)).games
        print(f"{len(games)} games in {name}: {process_time() - began:.1f} s")
        for who in ("the same nets", "each other") if name == "int8" else ("the same nets",):
            began, by = process_time(), examiners if who == "the same nets" else examiners[::-1]
            found = look_again(book, games, dict(enumerate(by)), rng)
            print(f"  by {who}: {found.odd} of {found.decisions} decisions are odd; {process_time() - began:.1f} s")


if __name__ == "__main__":
    main()
