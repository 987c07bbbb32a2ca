"""Measures the slowest of 16 simultaneous move requests of the web game, for each board and difficulty.

    python -m benchmarks.web_game_latency [--workers 2] [--kill-every 4] [GAME ...]

Starts `ringrift serve`, without warming it up. The positions are spread over a whole random game, and the bodies have
the full history. Prints JSON, and exits with 1 if a move is missing, or later than its difficulty's time. The
difficulties without a search get 1 s more, because the upload alone can take longer than their time.
With `--kill-every`, only the top difficulties are requested, while the oldest worker is killed again and again.
"""

import argparse
import json
import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median
from threading import Event, Thread
from time import monotonic

import msgspec
import numpy as np

from benchmarks.serve_process import ServeProcess
from benchmarks.web_game_requests import WebGame
from ringrift_core.game import Game
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.serving.web_game.difficulty_ladder import LADDER, DifficultyTier

CONCURRENCY = 16
GRACE_S = 1.0


def generate_requests(key: str) -> list[dict[str, object]]:
    """Requests for placements and moves, from the first to the last one of a random game."""
    game = Game.start(key, swap=False)
    rng = np.random.default_rng(1)
    choices = []
    while legal := game.legal_decisions():
        played = len(game.plies)
        game.decide_legal(int(rng.choice(legal)))
        if len(legal) > 1 and any(ply[0] in "PMCK" for ply in game.plies[played:]):
            choices.append(played)
    selected = [choices[int(index)] for index in np.linspace(0, len(choices) - 1, CONCURRENCY)]
    web_game = WebGame(Game.start(key, swap=False), with_snapshots=True)
    requests = []
    for number, ply in enumerate(game.plies):
        requests += [web_game.build_request() for _ in range(selected.count(number))]
        web_game.play(ply)
    return requests


def measure(server: ServeProcess, key: str, tiers: dict[int, DifficultyTier]) -> bool:
    """Print the latencies of one game; whether all are within their limits."""
    requests = generate_requests(key)
    slowest_s = {}
    median_sims = {}
    has_passed = True
    for difficulty, tier in tiers.items():
        bodies = [msgspec.json.encode(request | {"difficulty": difficulty}) for request in requests]
        start = monotonic()
        with ThreadPoolExecutor(CONCURRENCY) as pool:
            responses = list(pool.map(partial(server.ask, "/ai/move"), bodies))
        slowest_s[difficulty] = round(monotonic() - start, 2)
        has_passed &= all(status == 200 and response["move"] for status, response in responses)
        grace_s = 0.0 if tier.sims else GRACE_S
        has_passed &= slowest_s[difficulty] <= tier.think_time_ms / 1000 + grace_s
        if tier.is_top:
            median_sims[difficulty] = median(response.get("simulations", 0) for _, response in responses)
    largest_mib = round(len(msgspec.json.encode(requests[-1])) / (1 << 20), 1)
    figures = {"largest_mib": largest_mib, "slowest_s": slowest_s, "median_sims": median_sims}
    print(json.dumps({"game": key, **figures, "passed": has_passed}), flush=True)
    return has_passed


def kill_workers(server: ServeProcess, interval_s: float, is_done: Event) -> None:
    """Kill the oldest worker at each interval."""
    while not is_done.wait(interval_s):
        min(server.workers, key=lambda worker: worker.create_time()).kill()


def main() -> int:
    """Measure each game on one server."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("keys", nargs="*", metavar="GAME", default=list(map(str, CONFIG_KEYS)))
    parser.add_argument("--workers", default="2")
    parser.add_argument("--kill-every", type=float, metavar="SECONDS")
    options = parser.parse_args()
    tiers = {difficulty: tier for difficulty, tier in LADDER.items() if tier.is_top or not options.kill_every}
    is_done = Event()
    with ServeProcess("--workers", options.workers) as server:
        if options.kill_every:
            Thread(target=kill_workers, args=(server, options.kill_every, is_done), daemon=True).start()
        failures = sum(not measure(server, key, tiers) for key in options.keys)
        is_done.set()
        print(json.dumps({"failed_workers": server.log.count("has failed")}))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
