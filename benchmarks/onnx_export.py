"""Compares exported nets under ONNX Runtime with our own evaluator: their numbers and their speed, on one thread.

    python -m benchmarks.onnx_export [--positions 10000] [GAME ...]

Prints one JSON object per game, and exits with 1 if a difference exceeds 1e-4. Speeds are per CPU second and include
the encoding. ONNX Runtime runs the exported fp32 graph, which computes the logits of illegal actions too.
"""

import argparse
import json
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from time import process_time
from typing import Any

import numpy as np
import numpy.typing as npt
import onnxruntime
import torch

from ringrift_core.game import GameBatch
from ringrift_core.game.actions import ActionKind
from ringrift_core.game.board import Board
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.nn.autotune.inference_settings import make_evaluator
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.formats.export import export_net
from ringrift_core.nn.net_evaluator import NetEvaluator, split_positions
from ringrift_core.players.baselines import pick_random_legal_ids, to_evaluator_input
from ringrift_core.players.names import expert_net_path
from ringrift_core.search.evaluator import Positions

GAMES = ("square8_2p", "hex8_3p", "square19_3p", "hexagonal_2p")
TOLERANCE = 1e-4
BATCH = 64
GAMES_AT_ONCE = 16

Array = npt.NDArray[Any]


def played_positions(key: ConfigKey, count: int, seed: int = 1) -> Positions:
    """The positions with a choice of whole random games, so that all phases occur."""
    rng = np.random.default_rng(seed)
    states = []
    batch = GameBatch.start(key, GAMES_AT_ONCE)
    position_count = 0
    while position_count < count:
        batch.advance()
        rows = np.flatnonzero(~batch.over)
        if not len(rows):
            batch = GameBatch.start(key, GAMES_AT_ONCE)
            continue
        states.append(batch.states[rows])
        position_count += len(rows)
        batch.apply(pick_random_legal_ids(batch.legal(rows), rng), rows)
    return to_evaluator_input(GameBatch(batch.board, batch.variant, np.concatenate(states)), np.arange(count))


def legal_logits(board: Board, logits: Array, arrays: dict[str, Array]) -> Array:
    """The logits of the legal ids from the output of the graph, as docs/formats/exported-net.md describes it."""
    ids = arrays["ids"]
    rows = np.repeat(np.arange(len(logits)), arrays["counts"])
    id_logits = logits[rows, ids]
    for place in np.unique(arrays["member_of"]):
        action = board.decode(int(ids[place]))
        cells = arrays["member_cell"][arrays["member_of"] == place]
        width = at.REGION_COLOURS if action.kind is ActionKind.REGION else len(board.axes)
        id_logits[place] = logits[rows[place], ids[place] + (cells - action.cell) * width].mean()
    return id_logits


def session_of(path: Path) -> onnxruntime.InferenceSession:
    """A session on one thread of the CPU."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    return onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])


def run_session(session: onnxruntime.InferenceSession, evaluator: NetEvaluator, positions: Positions) -> list[Array]:
    """Encode positions with our evaluator, and return the exported graph's logits and win probabilities."""
    arrays = evaluator.encode(positions)
    return list(session.run(None, {name: arrays[name].astype(np.int32) for name in ("cells", "globals")}))


def compare(net: Path, exported: Path, count: int) -> dict[str, float]:
    """Return the largest differences between the outputs of a net and an exported graph."""
    checkpoint = load_checkpoint(net)
    evaluator = make_evaluator(checkpoint.net, torch.device("cpu"), deterministic=True)
    session = session_of(exported)
    parts = split_positions(played_positions(checkpoint.net.key, count), BATCH)
    report = dict.fromkeys(("logits", "chances", "lines_and_regions"), 0.0)
    for part in parts:
        ours = evaluator.evaluate(part)
        arrays = evaluator.encode(part)
        logits, chances = run_session(session, evaluator, part)
        movers = part.states[part.rows, at.PLAYER] - 1
        by_seat = np.array([np.roll(row, mover) for row, mover in zip(chances, movers, strict=True)])
        report["logits"] = max(
            report["logits"], float(abs(legal_logits(part.board, logits, arrays) - ours.logits).max())
        )
        report["chances"] = max(report["chances"], float(abs(by_seat - ours.values).max()))
        report["lines_and_regions"] += len(np.unique(arrays["member_of"]))
    return report


def compare_speed(net: Path, exported: Path, count: int) -> dict[str, float]:
    """Return ONNX Runtime's speed, and ours as ratios to it. They take turns, so other load slows all alike."""
    weights = load_checkpoint(net).net
    fp32 = make_evaluator(weights, torch.device("cpu"), deterministic=True)
    backends: dict[str, Callable[[Positions], object]] = {
        "onnx": partial(run_session, session_of(exported), fp32),
        "fp32": fp32.evaluate,
        "int8": NetEvaluator(weights, dtype=torch.int8).evaluate,
    }
    parts = split_positions(played_positions(weights.key, count), BATCH)
    for evaluate in backends.values():
        evaluate(parts[0])  # loads the kernels

    cpu_s = dict.fromkeys(backends, 0.0)
    for part in parts:
        for name, evaluate in backends.items():
            started_s = process_time()
            evaluate(part)
            cpu_s[name] += process_time() - started_s
    ratios = {f"{name}_speed_ratio": round(cpu_s["onnx"] / cpu_s[name], 2) for name in ("fp32", "int8")}
    return {"onnx_per_s": round(count / cpu_s["onnx"]), **ratios}


def compare_experts(games: list[str], count: int) -> Iterator[tuple[str, dict[str, float]]]:
    """Export and compare the expert of each game."""
    with tempfile.TemporaryDirectory() as folder:
        for game in games:
            net = expert_net_path(ConfigKey.parse(game))
            exported = Path(folder) / f"{game}.onnx"
            export_net(load_checkpoint(net), exported)
            yield game, compare(net, exported, count) | compare_speed(net, exported, count)


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("games", nargs="*", default=GAMES)
    parser.add_argument("--positions", type=int, default=10_000)
    arguments = parser.parse_args()
    agree = True
    for game, report in compare_experts(arguments.games, arguments.positions):
        print(json.dumps({"game": game, "positions": arguments.positions, **report}), flush=True)
        agree &= report["logits"] <= TOLERANCE and report["chances"] <= TOLERANCE
    sys.exit(0 if agree else 1)


if __name__ == "__main__":
    main()
