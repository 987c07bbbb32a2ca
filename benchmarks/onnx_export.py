"""Compares exported nets under ONNX Runtime with our own evaluator: their numbers and their speed, on one thread.

    python -m benchmarks.onnx_export [--positions 10000] [GAME ...]

Prints one JSON object per game, and exits with 1 if a difference exceeds 1e-4.
"""

import argparse
import json
import sys
import tempfile
from collections.abc import Iterator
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
from ringrift_core.nn.net_evaluator import split_positions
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
        action = board.decode(ids[place])
        cells = arrays["member_cell"][arrays["member_of"] == place]
        width = at.REGION_COLOURS if action.kind is ActionKind.REGION else len(board.axes)
        id_logits[place] = logits[rows[place], ids[place] + (cells - action.cell) * width].mean()
    return id_logits


def session_of(path: Path) -> onnxruntime.InferenceSession:
    """A session on one thread of the CPU."""
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    return onnxruntime.InferenceSession(path, options, providers=["CPUExecutionProvider"])


def compare(net: Path, exported: Path, count: int) -> dict[str, float]:
    """The largest differences and the positions per second of CPU time; both sides include the encoding."""
    checkpoint = load_checkpoint(net)
    evaluator = make_evaluator(checkpoint.net, torch.device("cpu"), deterministic=True)
    session = session_of(exported)
    parts = split_positions(played_positions(checkpoint.net.key, count), BATCH)
    evaluator.evaluate(parts[0])
    report = dict.fromkeys(("logits", "chances", "lines_and_regions"), 0.0)
    ours_s = theirs_s = 0.0
    for part in parts:
        begun = process_time()
        ours = evaluator.evaluate(part)
        middle = process_time()
        arrays = evaluator.encode(part)
        logits, chances = session.run(None, {name: arrays[name].astype(np.int32) for name in ("cells", "globals")})
        ours_s = ours_s + middle - begun
        theirs_s = theirs_s + process_time() - middle
        movers = part.states[part.rows, at.PLAYER] - 1
        by_seat = np.array([np.roll(row, mover) for row, mover in zip(chances, movers, strict=True)])
        report["logits"] = max(
            report["logits"], float(abs(legal_logits(part.board, logits, arrays) - ours.logits).max())
        )
        report["chances"] = max(report["chances"], float(abs(by_seat - ours.values).max()))
        report["lines_and_regions"] += len(np.unique(arrays["member_of"]))
    return report | {"ours_per_s": round(count / ours_s), "onnx_per_s": round(count / theirs_s)}


def compare_experts(games: list[str], count: int) -> Iterator[tuple[str, dict[str, float]]]:
    """Export and compare the expert of each game."""
    with tempfile.TemporaryDirectory() as folder:
        for game in games:
            net = expert_net_path(ConfigKey.parse(game))
            exported = Path(folder) / f"{game}.onnx"
            export_net(load_checkpoint(net), exported)
            yield game, compare(net, exported, count)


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
