"""Compares the CPU time and the decisions of a difficulty of the web game with those of another checkout.

    git worktree add ../baseline 57c4ef85
    python -m benchmarks.web_game_speed ../baseline [--decisions 100] [--difficulty 10] [GAME ...]

Both servers get the same requests, one at a time. The positions are spread over games that `level:advanced` plays
against itself. Prints JSON. `sims_ratio` is below 1 if the baseline ran out of time, and should be near 1.
"""

import argparse
import json
import sys
from collections.abc import Iterator
from itertools import count, islice
from pathlib import Path
from typing import Any

import numpy as np

from benchmarks.serve_process import ServeProcess
from benchmarks.web_game_requests import WebGame
from ringrift_core.config.environment import copy_environment
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import build_player

POSITIONS_PER_GAME = 10
PLAYER = "level:advanced"


def iter_requests(key: ConfigKey, difficulty: int) -> Iterator[dict[str, Any]]:
    """Yield requests for placements, moves and captures."""
    rng = np.random.default_rng(1)
    player = build_player(PLAYER, key, rng)
    for seed in count(1):
        game = Game.start(key, swap=False)
        choices = []
        while not game.over:
            played = len(game.plies)
            game.decide_legal(int(player.choose(GameBatch.of(game), np.array([0]))[0]))
            if any(ply[0] in "PMCK" for ply in game.plies[played:]):
                choices.append(played)
            game.advance()

        selected = set(rng.permutation(choices)[:POSITIONS_PER_GAME].tolist())
        web_game = WebGame(Game.start(key, swap=False))
        for number, ply in enumerate(game.plies):
            if number in selected:
                yield json.loads(json.dumps(web_game.build_request(difficulty) | {"seed": seed}))
            web_game.play(ply)


def compare(servers: list[ServeProcess], key: ConfigKey, difficulty: int, decisions: int) -> dict[str, object]:
    """Send each request to this checkout's server and then to the baseline's."""
    warm_up, *requests = islice(iter_requests(key, difficulty), decisions + 1)
    for server in servers:
        server.ask("/ai/move", warm_up)
    started_s = [server.cpu_s() for server in servers]
    responses = [[server.ask("/ai/move", request)[1] for server in servers] for request in requests]
    cpu_s, baseline_s = (server.cpu_s() - start_s for server, start_s in zip(servers, started_s, strict=True))
    sims, baseline_sims = (sum(response["simulations"] for response in side) for side in zip(*responses, strict=True))
    return {
        "game": str(key),
        "decisions": decisions,
        "equal": sum(new["move"] == old["move"] for new, old in responses),
        "cpu_s_per_decision": round(cpu_s / decisions, 3),
        "cpu_ratio": round(cpu_s / baseline_s, 2),
        "sims_ratio": round(baseline_sims / sims, 2) if sims else 1.0,
    }


def main() -> None:
    """Measure each game."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("baseline", type=Path)
    parser.add_argument("keys", nargs="*", metavar="GAME", type=ConfigKey.parse, default=[ConfigKey("square8", 2)])
    parser.add_argument("--decisions", type=int, default=100)
    parser.add_argument("--difficulty", type=int, default=10)
    options = parser.parse_intermixed_args()
    if not (options.baseline / "ringrift_core").is_dir():
        sys.exit(f"{options.baseline} is not a checkout of RingRift")
    environment = copy_environment() | {"PYTHONPATH": str(options.baseline.absolute())}
    with ServeProcess("--workers", "1") as server, ServeProcess("--workers", "1", environment=environment) as baseline:
        for key in options.keys:
            print(json.dumps(compare([server, baseline], key, options.difficulty, options.decisions)), flush=True)


if __name__ == "__main__":
    main()
