"""How the start of a training grows with the games that are there; prints JSON.

    python -m benchmarks.training_start FOLDER [--shards 1000 4000 16000]

The shards are merged ones, as after months, but with few games. A training of 300 steps begins by choosing some of them
and checking their games. `cpu_s` is the time for that: it should not grow once the window has more rows than are read.
"""

import argparse
import json
import sys
from concurrent.futures import ProcessPoolExecutor
from datetime import UTC, datetime
from multiprocessing import get_context
from pathlib import Path
from time import process_time

from benchmarks.many_shards import KEY, MONTH, ShardMaker
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from ringrift_core.storage import make_folder
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window

SAMPLES = 300 * 256  # that the training draws


def cost(folder: Path, rows: int) -> dict[str, float]:
    """Measure the CPU time and the samples read to build a replay window. Call this in a fresh process."""
    store = ShardReader((folder,))
    choice = ShardSelector(rows, SAMPLES, seed=1)
    began = process_time()
    window = build_replay_window(store, KEY, datetime.now(UTC), None, choice)
    return {"rows": rows, "read_rows": window.sample_count, "cpu_s": round(process_time() - began, 2)}


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description="How the start of a training grows with the games that are there.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--shards", type=int, nargs="+", default=[1000, 4000, 16_000])
    options = parser.parse_args()
    make_folder(options.folder)
    maker = ShardMaker(options.folder, max(options.shards))
    now = datetime.now(UTC)
    results = list[dict[str, float]]()
    for count in sorted(options.shards):
        for number in range(len(list_shard_paths(options.folder)), count):
            maker.write(number, now - MONTH * (1 - number / max(options.shards)), merged=PARTS_MAX)
        rows = sum(read_manifest(path).counts.samples for path in list_shard_paths(options.folder))
        with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
            results.append({"shards": count, **pool.submit(cost, options.folder, rows).result()})
    json.dump(results, sys.stdout, indent=2)


if __name__ == "__main__":
    main()
