"""Measures what selfplay costs beside the net: CPU time per judged position of one process, by part.

python -m benchmarks.beside_net [--games hex8_2p,hexagonal_2p] [--sims 16] [--slots 1024] [--other CHECKOUT]
    [--search 2] [--net expert]

Tree, rules, encoding and packing are those of selfplay on a GPU; the answers are drawn in advance. With `--other` both
versions take turns, and a line says how much of the other's time this one needs. That checkout runs its own copy
of this script, and needs no environment. With `--net` a real net answers, whose time is left out: the work of the turn
solver depends on the positions that are played.
"""

import argparse
import itertools
import json
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from statistics import median
from time import process_time
from typing import Any

import numba
import numpy as np

from ringrift_core.config.environment import copy_environment
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import selfplay_settings
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.nn.backends import gpu_transfer
from ringrift_core.nn.position_encoder import PositionEncoder
from ringrift_core.players.factory import load_evaluator
from ringrift_core.search.evaluator import Evaluation, Evaluator, Positions
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings

ANSWERS = 1 << 22  # logits that are drawn in advance
SEATED = 1 << 16  # win chances that are drawn in advance
OPENING_MAX = 60  # random first decisions at most, so that the games are at different stages
SHIFT = 7919  # offset between two consecutive evaluations
Spent = dict[str, float]


class NullEvaluator:
    """An evaluator that encodes and packs positions and answers them without a net, unless it is given one."""

    def __init__(self, key: ConfigKey, spent: Spent, net: Evaluator | None = None) -> None:
        self._net = net
        self._encoder = PositionEncoder(Board.of(key.board_type))
        rng = np.random.default_rng(1)
        self._logits = rng.normal(0, 1.5, ANSWERS).astype(np.float32)
        self._win = rng.dirichlet([3.0] * key.players, SEATED).astype(np.float32)
        self._spent = spent
        self._first = 0

    def evaluate(self, positions: Positions) -> Evaluation:
        """Encode and pack the positions, and return evaluations that were drawn in advance."""
        arrays = timed(self._spent, "encode", lambda: self._encoder.encode(positions))
        timed(self._spent, "pack", lambda: gpu_transfer.pack_arrays(arrays, pinned=False))
        if (net := self._net) is not None:
            evaluation: Evaluation = timed(self._spent, "net", lambda: net.evaluate(positions))
            return evaluation
        self._first = (self._first + SHIFT) % (SEATED // 2)
        first = self._first
        return Evaluation(
            self._logits[first : first + len(positions.legal.ids)], self._win[first : first + len(positions)]
        )


def timed(spent: Spent, name: str, work: Callable[[], Any]) -> Any:  # noqa: ANN401 - what the work returns
    """Do some work and add its CPU time."""
    started = process_time()
    result = work()
    spent[name] = spent.get(name, 0.0) + process_time() - started
    return result


def measured(game: str, sims: int, slots: int, seconds: float, version: int, net: str = "") -> Mapping[str, object]:
    """Run selfplay for `seconds` of CPU time, and return the microseconds per position, by part."""
    numba.set_num_threads(1)
    key = ConfigKey.parse(game)
    spent = Spent()
    # unvalidated: only its search settings are read
    spec = SelfplaySpec.model_construct(game=game, model="", out=Path(), seed=5, sims=sims, search_version=version)
    search = selfplay_settings(spec, by_net=True).search
    settings = SelfplaySettings(sims=sims, opening_max=OPENING_MAX, search=search)
    evaluator = NullEvaluator(key, spent, load_evaluator(net, key, device="cpu").evaluator if net else None)
    selfplay = Selfplay(key, [evaluator], settings, slots=slots, seed=5)
    for name in ("collect_positions", "feed_evaluation"):
        work = getattr(selfplay.search, name)
        setattr(selfplay.search, name, lambda *given, work=work, name=name: timed(spent, name, lambda: work(*given)))
    playing = selfplay.play(itertools.count())
    for _ in range(2 * sims + 4):  # until all games are past their first search
        next(playing)
    spent.clear()
    judged = selfplay.search.counters.evaluated
    started = process_time()
    while process_time() - started < seconds:
        next(playing)
    us_per_position_factor = 1e6 / (selfplay.search.counters.evaluated - judged)
    parts = {name: round(us_per_position_factor * cpu_s, 2) for name, cpu_s in spent.items()}
    return {
        "game": game,
        "sims": sims,
        "slots": slots,
        "us": round(us_per_position_factor * (process_time() - started - spent.get("net", 0.0)), 2),
        **parts,
    }


def run(checkout: Path, options: argparse.Namespace, game: str) -> Mapping[str, Any]:
    """Measure a checkout with its own copy of this script, in a process of its own."""
    line = [sys.executable, "-P", str(checkout / "benchmarks" / "beside_net.py"), "--games", game, "--runs", "1"]
    for name in ("sims", "slots", "seconds", "search"):
        line += [f"--{name}", str(getattr(options, name))]
    environment = {**copy_environment(), "PYTHONPATH": str(checkout), "OMP_NUM_THREADS": "1"}
    process = subprocess.run(line, cwd=checkout, env=environment, stdout=subprocess.PIPE, check=True, text=True)  # noqa: S603
    report: Mapping[str, Any] = json.loads(process.stdout)
    return report


def main() -> int:
    """Print a line for each game."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.beside_net")
    parser.add_argument("--games", default="hex8_2p,hexagonal_2p")
    parser.add_argument("--sims", type=int, default=16)
    parser.add_argument("--search", type=int, choices=(1, 2), default=1, help="version of the search")
    parser.add_argument("--net", default="", help="a net that answers instead of random numbers")
    parser.add_argument("--slots", type=int, default=1024)
    parser.add_argument("--seconds", type=float, default=10.0, help="of CPU time for each measurement")
    parser.add_argument("--runs", type=int, default=5, help="of each version, with --other")
    parser.add_argument("--other", type=Path, help="a checkout of another version")
    options = parser.parse_args()
    for game in options.games.split(","):
        if options.other is None:
            report = measured(game, options.sims, options.slots, options.seconds, options.search, options.net)
            print(json.dumps(report), flush=True)
            continue
        versions = Path(__file__).parents[1], options.other.resolve()
        pairs = [[run(version, options, game) for version in versions] for _ in range(options.runs)]
        ours, other = (median(pair[which]["us"] for pair in pairs) for which in (0, 1))
        share = median(pair[0]["us"] / pair[1]["us"] for pair in pairs)
        print(json.dumps({"game": game, "us": ours, "other_us": other, "share": round(share, 3)}), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
