"""The table of a node's shards: what counts, after restarts too, and what that costs."""

import asyncio
import os
import random
import threading
from pathlib import Path

import pytest

from managers.files import shard_table
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_index import ShardIndex
from ringrift_core.selfplay.shard_manifest import QUARANTINE
from tests.support.nodes.file_holder import GAME, advancing_clock, write_fake_shard
from tests.support.system.threadless_loop import InlineExecutor


@pytest.fixture
def folder(tmp_path: Path) -> NodeFolder:
    """The folder of a node that has run before."""
    made = NodeFolder(tmp_path)
    made.shards(GAME).mkdir(parents=True)
    counted(started(made))
    return made


def started(folder: NodeFolder) -> ShardTable:
    return ShardTable(folder, advancing_clock())


def put(folder: NodeFolder, count: int) -> list[str]:
    """Own shards of two games each."""
    return [write_fake_shard(folder.shards(GAME), bytes([number]), hour=number).stem for number in range(count)]


def counted(table: ShardTable, *, is_alone: bool = False) -> tuple[int, int]:
    """The games that count, and the shards that wait."""
    while (found := table.index_and_count(GAME, is_alone=is_alone)) is None:
        pass
    return found.total.games, found.pending


def test_what_has_counted_still_does_after_a_restart_and_after_it_is_deleted(folder: NodeFolder):
    table, stems = started(folder), put(folder, 3)
    assert counted(table) == (0, 3)
    table.mark_replicated(stems[:2])
    table.mark_replicated(stems[1:2])
    assert counted(table) == counted(started(folder)) == (4, 1)
    assert table.delete(ref for ref in table.list_shards_blocking() if ref.stem == stems[0]) == 1
    assert counted(table) == counted(started(folder)) == (4, 1)


def test_a_shard_that_was_announced_just_before_a_kill_is_announced_again_and_counts_once(folder: NodeFolder):
    stems = put(folder, 1)
    started(folder).mark_replicated(stems)
    for before in ((0, 1), (2, 0)):
        table = started(folder)
        assert counted(table) == before
        table.mark_replicated(stems)
        assert counted(table) == (2, 0)


def test_without_an_index_the_shards_of_earlier_runs_count_but_new_ones_wait(folder: NodeFolder):
    put(folder, 2)
    folder.shard_index.unlink()
    table = started(folder)
    assert counted(table) == (4, 0)
    put(folder, 3)
    assert counted(table) == counted(started(folder)) == (4, 1)


def test_a_quarantined_shard_no_longer_counts(folder: NodeFolder):
    table, stems = started(folder), put(folder, 2)
    assert counted(table, is_alone=True) == (4, 0)
    (folder.shards(GAME) / QUARANTINE).mkdir()
    for path in folder.shards(GAME).glob(f"{stems[0]}.*"):
        path.rename(path.parent / QUARANTINE / path.name)
    assert counted(table, is_alone=True) == (2, 0)


def test_a_list_that_follows_changes_is_the_one_that_a_new_table_finds(folder: NodeFolder):
    table = started(folder)
    places = folder.shards(GAME), folder.fetched_shards(GAME)
    rng = random.Random(1)
    for _ in range(30):
        number = rng.randrange(4)
        place = rng.choice(places)
        shard = write_fake_shard(place, bytes([number]), hour=number % 3)
        if rng.random() < 0.4:
            shard_table.remove_shard(place / f"{shard.stem}.npz")
        new_table = started(folder)
        assert table.list_shards_blocking() == new_table.list_shards_blocking()
        assert table.find_path(shard.blob.sha256) == new_table.find_path(shard.blob.sha256)


def test_a_folder_that_cannot_be_listed_is_an_error(folder: NodeFolder):
    folder.shards(GAME).rmdir()
    folder.shards(GAME).touch()
    with pytest.raises(StorageError, match="cannot be listed"):
        counted(started(folder))


def test_very_many_new_shards_are_counted_in_several_passes(folder: NodeFolder, monkeypatch: pytest.MonkeyPatch):
    """A pass that takes minutes would be taken for one that hangs."""
    monkeypatch.setattr(shard_table, "INDEXED_MAX", 2)
    table, _ = started(folder), put(folder, 5)
    assert [counted(table, is_alone=True)[0] for _ in range(4)] == [4, 8, 10, 10]


def test_a_count_does_not_wait_for_a_long_scan(folder: NodeFolder, monkeypatch: pytest.MonkeyPatch):
    go_on, read = threading.Event(), shard_table.read_bounded
    monkeypatch.setattr(shard_table, "WAIT_S", 0.01)
    monkeypatch.setattr(shard_table, "read_bounded", lambda *given: go_on.wait(60.0) and read(*given))
    table, _ = started(folder), put(folder, 1)
    assert table.index_and_count(GAME, is_alone=True) is None
    go_on.set()
    assert counted(table, is_alone=True) == (2, 0)


def test_a_folder_and_the_index_are_read_again_only_after_a_change(folder: NodeFolder, monkeypatch: pytest.MonkeyPatch):
    """There may be 100,000 shards, and they are counted every second."""
    work, listdir, scan, table = list[str](), os.listdir, ShardIndex.scan, started(folder)
    monkeypatch.setattr(os, "listdir", lambda path: work.append("list") or listdir(path))
    monkeypatch.setattr(ShardIndex, "scan", lambda *given: work.append("index") or scan(*given))

    def count() -> list[str]:
        work.clear()
        counted(table)
        return [*work]

    assert [count(), count(), count()] == [["list", "index"], ["list"], []], "a shard may come without a new time"
    stems = put(folder, 1)
    os.utime(folder.shards(GAME), (0, 0))
    assert [count(), count(), count()] == [["list", "index"], ["list"], []]
    table.mark_replicated(stems)
    assert [count(), count()] == [["index"], []]


def test_a_shard_is_found_at_once_on_request_even_if_its_folder_keeps_its_time(folder: NodeFolder):
    table = ShardTable(folder, lambda: 0.0)
    for count in (1, 2, 3):
        put(folder, count)
        os.utime(folder.shards(GAME), (0, 0))
        assert len(asyncio.run(table.list_shards(at_once=True))) == count


def test_a_failed_deletion_is_reported_for_a_while_or_until_one_succeeds(tmp_path, monkeypatch):
    def refuse(_arrays):
        raise OSError("read-only")

    monkeypatch.setattr(shard_table, "ThreadPoolExecutor", InlineExecutor)
    now = 5000.0
    put(NodeFolder(tmp_path), 1)
    table = ShardTable(NodeFolder(tmp_path), lambda: now)
    refs = table.list_shards_blocking()
    with monkeypatch.context() as disk:
        disk.setattr(shard_table, "remove_shard", refuse)
        assert table.delete(refs) == 0
        assert table.io_errors == ["old games cannot be deleted: read-only"]
        now += shard_table.DELETE_ERROR_S
        assert table.io_errors == []
        table.delete(refs)
    assert table.delete(refs) == 1
    assert table.io_errors == []
