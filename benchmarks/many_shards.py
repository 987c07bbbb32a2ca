"""What a node with very many shards costs; prints JSON.

    python -m benchmarks.many_shards FOLDER [--shards 100000] [--seconds 60]

The shards have one game each, since only their number matters here, and are as old as in a month of selfplay. They are
made once in FOLDER, at about 1,000 a second. The node plays nothing; its CPU time and memory are those of its main
process. Measured are the time until it answers, until it has counted everything, its idle CPU time, and the time until
one more shard counts: at a first start, for which there is no index yet, at the next one, and at two starts after all
old shards were merged, as every node does in time; the first of these still updates the index.
"""

import argparse
import hashlib
import json
import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from time import monotonic, sleep

import numpy as np

from benchmarks.node_process import NodeProcess, cpu_s, running_node
from benchmarks.shards import finished, random_drafts
from managers.machine.node_folder import NodeFolder
from ringrift_core.blob_digest import BlobRef
from ringrift_core.errors import RulesError
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.played_game import GameEnding
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import (
    ARRAYS_SUFFIX,
    MANIFEST_SUFFIX,
    STEM_DIGITS,
    MergedSourceShard,
    ShardHeader,
    ShardManifest,
    ShardPlayer,
)
from ringrift_core.selfplay.shard_merge import merge_folder
from ringrift_core.storage import make_folder
from ringrift_core.units import MIB

KEY = ConfigKey.parse("hex8_2p")
SETTINGS = {"games": f"[{KEY}]", "node.disable_local_tasks": "true"}
MONTH = timedelta(days=30)
MERGED_AGE = timedelta(minutes=30)
COUNTED_S = 1200.0
SETTLED_S = 20.0  # after everything has been counted


class ShardMaker:
    """Writes shards of one game without flushing them to the disk; each has another seed, so none is like another.

    The games themselves recur after `different` shards.
    """

    def __init__(self, folder: Path, different: int = 1) -> None:
        self._folder = folder
        batch = GameBatch.start(KEY, different)
        rng = np.random.default_rng(1)
        drafts = random_drafts(batch, rng)
        endings = GameEnding.of(batch, range(different))
        self._games = [
            ShardColumns.from_games([finished(draft, ending, 0, rng, longest=False)])
            for draft, ending in zip(drafts, endings, strict=True)
        ]

    def write(self, number: int, made_at: datetime, merged: int = 1) -> ShardManifest:
        """Write shard `number`. If `merged` is above 1, its manifest lists that many made-up source shards."""
        games = [self._games[number % len(self._games)], *[self._games[0]] * (merged - 1)]
        columns = ShardColumns.concatenate(games)
        columns = replace(columns, seeds=np.arange(merged, dtype=np.uint64) + np.uint64(number * merged))
        content = columns.to_npz()
        player = ShardPlayer("random", "0" * 64)
        head = ShardHeader(KEY, KEY.players == 2, (player,), {}, 1, "benchmark", made_at)
        counts = columns.count_totals()
        parts = tuple[MergedSourceShard, ...]()
        if merged > 1:
            stems = (hashlib.sha256(f"{number} {part}".encode()).hexdigest()[:STEM_DIGITS] for part in range(merged))
            samples = (len(game.policy_counts) for game in games)
            parts = tuple(MergedSourceShard(stem, 1, count, 0) for stem, count in zip(stems, samples, strict=True))
        manifest = ShardManifest(BlobRef.from_bytes(content), head, RULES_DIGEST, counts, parts)
        path = self._folder / manifest.stem
        path.with_suffix(ARRAYS_SUFFIX).write_bytes(content)
        path.with_suffix(MANIFEST_SUFFIX).write_bytes(manifest.to_json())
        return manifest


def merged(folder: Path) -> float:
    """Merge the shards in a folder and delete their parts, as SHARD_MERGER does; returns the seconds it took."""
    began = monotonic()
    merge_folder(folder, datetime.now(UTC) - MERGED_AGE)
    parts = {part.stem for path in list_shard_paths(folder) for part in read_manifest(path).parts}
    for stem in parts:
        for ending in (MANIFEST_SUFFIX, ARRAYS_SUFFIX):
            (folder / f"{stem}{ending}").unlink(missing_ok=True)
    return round(monotonic() - began, 1)


def seconds_until(node: NodeProcess, holds: Callable[[int], bool], most_s: float) -> float | None:
    """Return the seconds until the node's count of games satisfies `holds`, or None after `most_s`."""
    began = monotonic()
    while monotonic() - began < most_s:
        with suppress(OSError, RulesError):
            if holds(json.loads(node.get("/status"))["games"][0]["games"]):
                return round(monotonic() - began, 1)
        sleep(0.2)
    return None


def cost(node: NodeProcess, seconds: float) -> dict[str, float]:
    """CPU time as a percentage of a core, and the memory at the end."""
    before = cpu_s(node.process)
    began = monotonic()
    sleep(seconds)
    share = (cpu_s(node.process) - before) / (monotonic() - began)
    return {"idle_cpu_percent": round(100 * share, 2), "memory_mb": round(node.process.memory_info().rss / MIB)}


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description="What a node with very many shards costs.")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--shards", type=int, default=100_000)
    parser.add_argument("--seconds", type=float, default=60.0)
    options = parser.parse_args()
    shards = NodeFolder(options.folder / "node").shards(str(KEY))
    make_folder(shards)
    maker = ShardMaker(shards)
    now = datetime.now(UTC)
    existing_shards = sum(path.suffix == MANIFEST_SUFFIX for path in shards.iterdir())
    for number in range(existing_shards, options.shards):
        maker.write(number, now - MONTH * (1 - number / options.shards))
    report: dict[str, object] = {"shards": options.shards}
    for name in ("first start", "next start", "just merged", "merged"):
        if name == "just merged":
            report["merged_in_s"] = merged(shards)
            report["merged_shards"] = len(list_shard_paths(shards))
        began = monotonic()
        with running_node(options.folder, SETTINGS) as node:
            answers_s = round(monotonic() - began, 1)
            counted_s = seconds_until(node, lambda games: games >= options.shards, COUNTED_S)
            sleep(SETTLED_S)
            costs = cost(node, options.seconds)
            maker.write(10**9 + int(monotonic() * 1000), datetime.now(UTC))
            options.shards += 1
            new_s = seconds_until(node, lambda games: games >= options.shards, COUNTED_S)
            report[name] = {"answers_s": answers_s, "counted_s": counted_s, **costs, "new_shard_counts_s": new_s}
    json.dump(report, sys.stdout, indent=2)


if __name__ == "__main__":
    main()
