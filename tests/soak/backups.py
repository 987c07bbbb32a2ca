"""`python -m tests.soak.backups FOLDER [COUNT]`: backs up a node while its own services merge and delete shards.

Each backup is verified and restored. It must have every game that existed throughout, and none twice. Chance alone
would rarely make the two overlap, so each backup pauses at a random file until a random deletion starts or ends.
"""

import asyncio
import random
import shutil
import sys
import threading
from collections import Counter
from itertools import count
from pathlib import Path
from unittest.mock import patch

from managers.machine.node_folder import NodeFolder
from p2p.backup.restore import restore
from p2p.backup.verify import verify_backup
from p2p.backup.writer import write_backup
from p2p.exchange.retention import shard_retention
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.played_games import played_games
from tests.support.builders.training_shards import shard
from tests.support.nodes.file_holder import GAME

NEW_SHARDS = PARTS_MAX + 1  # before each backup: enough for a merge
WINDOW_ROWS = 600  # retention keeps twice as many, about 60 games


def count_games(root: Path) -> Counter[str]:
    return Counter(game for path in root.glob("data/*/*/*.npz") for game in read_shard(path).game_ids())


async def back_up_during_churn(world: ExchangeCluster, target: Path, number: int) -> None:
    node, rng = world["n1"], random.Random(number)
    paused, resumed, files, moments = threading.Event(), threading.Event(), count(), count()
    pause_at, resume_at, delete = rng.randrange(NEW_SHARDS // 2), rng.randrange(4), node.exchange.table.delete

    def pause() -> None:
        if next(files) == pause_at:
            paused.set()
            resumed.wait()

    def delete_and_resume(refs):
        if refs and next(moments) == resume_at:
            resumed.set()
        freed = delete(refs)
        if refs and next(moments) == resume_at:
            resumed.set()
        return freed

    async def churn() -> None:
        try:
            assert await asyncio.to_thread(paused.wait, 60)
            await node.exchange.merger.run_pass()  # writes a merged shard
            await node.exchange.merger.run_pass()  # deletes its parts
            await shard_retention.ShardRetention(node.exchange.merger._files).run_pass()
        finally:
            resumed.set()

    with patch.object(node.exchange.table, "delete", delete_and_resume):
        backup = asyncio.to_thread(write_backup, node.folder, world.mesh.state, target, number, progress=pause)
        await asyncio.gather(backup, churn())


def check_backups(root: Path, backups: int) -> Counter[str]:
    """Returns what was checked, and what happened during the backups."""
    totals = Counter[str]()

    async def test(world: ExchangeCluster) -> None:
        folder = world["n1"].folder
        for number in range(backups):
            for index, game in enumerate(played_games(GAME, NEW_SHARDS, number)):
                shard(folder.shards(GAME), [game], hour=(number - backups) * NEW_SHARDS + index)
            before, stems = count_games(folder.root), world["n1"].shards()
            target = root / f"backup-{number // 4}"  # a full backup, then three incremental ones
            await back_up_during_churn(world, target, number)
            after, verification = count_games(folder.root), verify_backup(target)
            assert verification.problems == restore(target, NodeFolder(root / "restored")).damaged == ()
            restored, expected = count_games(root / "restored"), before.keys() & after.keys()
            assert not expected - restored.keys(), f"backup {number} has lost games"
            assert restored.total() == len(restored) == verification.games, f"backup {number} has games twice"
            shutil.rmtree(root / "restored")
            totals.update(backups=1, games_checked=len(expected), games_expired=len(before) - len(after))
            totals.update(merges=len(world["n1"].shards() - stems), shards_deleted=len(stems - world["n1"].shards()))

    with patch.multiple(
        shard_retention, SPARE_GB=1e9, reachable_samples=lambda _total, _new: WINDOW_ROWS
    ):  # the disk always seems full
        run(root, test, ("n1",))
    assert totals["merges"] >= backups // 2
    assert totals["games_expired"]
    return totals


if __name__ == "__main__":
    print(dict(check_backups(Path(sys.argv[1]).absolute(), int(sys.argv[2]) if sys.argv[2:] else 100)))
