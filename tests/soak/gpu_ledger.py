"""`python -m tests.soak.gpu_ledger SPEC_FILE`: a simulated GPU job whose selfplay records its games and memory."""

import json
import os
import sys
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

from managers.machine.node_folder import NodeFolder
from ringrift_core.selfplay.game_loop import Selfplay
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.unfinished_files import list_unfinished, split_manifest_and_arrays
from tests.fake_gpu.driver import FOLDER
from tests.fake_gpu.gpu_job import main

TICKS = 8  # between two entries


class Entry(NamedTuple):
    """A line in the ledger of a process."""

    net_changes: int
    games_in_play: int
    reserved_bytes: int
    seeds: list[int]  # of the games that have got their first sample since the last entry


class Ledgers:
    """Reads the ledgers in a folder as they grow."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._offsets: dict[Path, int] = defaultdict(int)
        # by process and its largest batch so far, whose memory the allocator keeps
        self._series: dict[tuple[Path, int], list[Entry]] = defaultdict(list)
        self._largest: dict[Path, int] = defaultdict(int)
        self.seeds: set[int] = set()

    def update(self) -> None:
        """Read the new entries."""
        for path in self._folder.glob("*.ledger"):
            for line in path.read_bytes()[self._offsets[path] :].split(b"\n")[:-1]:
                entry = Entry(*json.loads(line))
                self._offsets[path] += len(line) + 1
                self._largest[path] = max(self._largest[path], entry.games_in_play)
                self._series[path, self._largest[path]].append(entry)
                self.seeds.update(entry.seeds)

    @property
    def nets(self) -> int:
        """The most changes of net that a process has made without a larger batch."""
        return max(series[-1].net_changes - series[0].net_changes for series in self._series.values())

    @property
    def growth_bytes(self) -> int:
        """By how much a process has at most exceeded its peak with the first two nets."""
        return max(
            max(entry.reserved_bytes for entry in series)
            - max(entry.reserved_bytes for entry in series if entry.net_changes <= series[0].net_changes + 1)
            for series in self._series.values()
        )


def stored_seeds(node: NodeFolder, game: str) -> set[int]:
    """The games that a stopped node has, finished or not."""
    folders = filter(Path.exists, (node.shards(game), node.root / "data/spool" / game))
    stored = [read_shard(path).columns for folder in folders for path in list_shard_paths(folder)]
    for path in list_unfinished(node.unfinished):
        manifest, arrays = split_manifest_and_arrays(path.read_bytes())
        stored.append(ShardColumns.from_npz(arrays, manifest))
    return {seed for columns in stored for seed in columns.seeds.tolist()}


def play_and_record(selfplay, numbers, play=Selfplay.play_records):
    """`Selfplay.play_records` with a ledger."""
    known: set[int] = set()
    with Path(os.environ[FOLDER], f"{os.getpid()}.ledger").open("w", buffering=1) as ledger:
        for tick, games in enumerate(play(selfplay, numbers), 1):
            if tick % TICKS == 0:
                header = selfplay._games.arrays.header
                has_sample = (selfplay._runner.status != ga.EMPTY) & (header[:, ga.SAMPLE_COUNT] > 0)
                seeds = set(header[has_sample, ga.SEED].view("uint64").tolist())
                net_changes = selfplay._first_evaluator // len(selfplay._evaluators)
                reserved = sys.modules["torch"].cuda.memory_reserved()
                ledger.write(json.dumps(Entry(net_changes, selfplay.playing_max, reserved, [*seeds - known])) + "\n")
                known = seeds
            yield games


if __name__ == "__main__":
    setattr(Selfplay, "play_records", play_and_record)  # noqa: B010
    main()
