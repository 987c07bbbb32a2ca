"""What a day of one GPU's shards costs an own node: counting, listing, and choosing the shards of a run.

    python -m tests.soak.measurements.shard_day FOLDER [--games 12] [--keep-all]

The shards are synthetic: real manifests beside empty arrays. Exits with 1 if any step takes more than 1.5 times the CPU
time after 24 hours that it took after one.
"""

import argparse
import hashlib
import os
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from time import monotonic, process_time

from managers.files.shard_table import ShardTable
from managers.machine import gpu_rates
from managers.machine.node_folder import NodeFolder
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.exchange.retention.shard_retention import find_surplus_shards
from ringrift_core.blob_digest import BlobRef
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.merge_policy import MERGED_SAMPLES_MAX
from ringrift_core.selfplay.shard_manifest import ShardCounts, ShardHeader, ShardManifest, ShardPlayer
from ringrift_core.training.replay_window.manifest_scanner import ShardScanner
from ringrift_core.training.replay_window.shard_selector import ShardSelector
from ringrift_core.units import HOUR_S
from tests.support.builders.cluster_state import START, StateBuilder, training_outcome

SHARD_S = MERGED_SAMPLES_MAX / gpu_rates.SELFPLAY.value
TURN_SHARDS = 100  # of one game in a row
RUN_SAMPLES = 2 * TURN_SHARDS * MERGED_SAMPLES_MAX  # the window of a run after a turn
REPEATS = 15
SLOWDOWN_MAX = 1.5


class SyntheticNode:
    """The table of shards and the list of files of a node that plays and trains alone."""

    def __init__(self, root: Path, games: list[str]) -> None:
        self.folder = NodeFolder(root)
        self.games = games
        self.table = ShardTable(self.folder)
        self.catalogue = FileCatalogue(self.folder, self.table, monotonic)
        self.cluster = StateBuilder("a")
        self.cluster.join()
        self.written = 0
        for game in games:
            self.folder.shards(game).mkdir(parents=True)

    @property
    def game(self) -> str:
        """The game whose turn it is."""
        return self.games[self.written // TURN_SHARDS % len(self.games)]

    def write_shard(self) -> None:
        digest = hashlib.sha256(str(self.written).encode()).hexdigest()
        at = START + self.written * SHARD_S
        players = (ShardPlayer("net", "1" * 64),)
        key = ConfigKey.parse(self.game)
        header = ShardHeader(key, key.players == 2, players, {}, 1, "a", datetime.fromtimestamp(at, UTC))
        samples = MERGED_SAMPLES_MAX
        counts = ShardCounts(samples // 40, 2 * samples, samples, samples)
        manifest = ShardManifest(BlobRef(digest, 1, digest), header, RULES_DIGEST, counts)
        path = self.folder.shards(self.game) / f"{manifest.stem}.json"
        path.with_suffix(".npz").write_bytes(b"0")
        path.write_bytes(manifest.to_json())
        os.utime(path, (at, at))
        self.written += 1

    def count_and_train(self) -> None:
        """Count all shards, and record that runs have read them."""
        for game in self.games:
            while not (counts := self.table.index_and_count(game, is_alone=True)).is_complete:
                pass
            count = SelfplayCount(games=counts.total.games, rows=counts.total.samples)
            self.cluster.submit(ReportSelfplayCount(game=game, node="a", count=count))
            job = self.cluster.enqueue_training(gate=None, game=game)
            self.cluster.complete(job, training_outcome(hashlib.sha256(job.encode()).hexdigest()))
        counted = sum(learner.total_data.rows for learner in self.cluster.state.learners.values())
        assert counted == self.written * MERGED_SAMPLES_MAX, "every shard counts, whether it is listed or not"

    def set_surplus_aside(self) -> None:
        self.table.set_aside(find_surplus_shards(self.table.list_shards_blocking(), self.cluster.state))

    def choose_window(self) -> None:
        game = self.games[0]
        selector = ShardSelector(self.cluster.state.learner(game).total_data.rows, RUN_SAMPLES, window=RUN_SAMPLES)
        scanner = ShardScanner([self.folder.shards(game)], ConfigKey.parse(game))
        assert selector.select_shards(scanner.iter_by_priority(selector))


def play_hours(node: SyntheticNode, hours: int, *, keeps_all: bool) -> None:
    for hour in range(1, hours + 1):
        while node.written * SHARD_S < hour * HOUR_S:
            node.write_shard()
        node.count_and_train()
        if not keeps_all:
            node.set_surplus_aside()


def time_steps(node: SyntheticNode) -> dict[str, float]:
    """Return the CPU seconds that each step takes after a new shard."""
    steps: dict[str, Callable[[], object]] = {
        "counting": lambda: node.table.index_and_count(node.game, is_alone=True),
        "listing": node.catalogue.scan_if_stale,
        "choosing a window": node.choose_window,
    }
    node.write_shard()
    seconds = {}
    for name, step in steps.items():
        began = process_time()
        step()
        seconds[name] = process_time() - began
    return seconds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--games", type=int, default=1)
    parser.add_argument("--keep-all", action="store_true", help="set no shard aside, as a control")
    options = parser.parse_args()
    games = list(map(str, CONFIG_KEYS))[: options.games]
    nodes = {hours: SyntheticNode(options.folder / f"{hours}h", games) for hours in (1, 24)}
    for hours, node in nodes.items():
        play_hours(node, hours, keeps_all=options.keep_all)

    # The two nodes take turns, so that a busy host slows both alike.
    rounds = [{hours: time_steps(node) for hours, node in nodes.items()} for _ in range(REPEATS)]
    results = []
    for hours, node in nodes.items():
        results.append({name: median(times[hours][name] for times in rounds) for name in rounds[0][hours]})
        steps = ", ".join(f"{name} {1000 * seconds:.1f} ms" for name, seconds in results[-1].items())
        print(f"{hours} h: {len(node.table.list_shards_blocking())} of {node.written} shards are listed; {steps}")
    first, last = results
    slowdown = max(last[name] / first[name] for name in first)
    print(f"largest slowdown: {slowdown:.2f}")
    return int(slowdown > SLOWDOWN_MAX)


if __name__ == "__main__":
    sys.exit(main())
