"""ShardWriter writes beside the play: what waits for the disk, what does not, and when the spool is packed."""

import threading
from concurrent.futures import Future
from contextlib import closing
from dataclasses import replace
from unittest.mock import Mock

import pytest

from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.jobs.runtime import shard_writer
from ringrift_core.jobs.runtime.shard_writer import ShardWriter
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns
from tests.support.builders.played_games import shard_metadata, to_records
from tests.support.builders.training_shards import KEY, games
from tests.support.system.inline_executor import InlineExecutor
from tests.support.system.waiting import DEADLINE_S


def open_writer(folder, reports, **changes):
    """A writer that queues the games of each tick at once."""
    spec = SelfplaySpec(game=KEY, model="random", out=folder / "out", seed=1, **{"shard_seconds": 0, **changes})
    return closing(ShardWriter(spec, shard_metadata, reports.append))


def read_reported(folder, reports):
    return [read_shard(folder / "out" / report["name"]) for report in reports]


def test_games_keep_their_order_and_their_takeovers_when_shards_cut_through_ticks(tmp_path, monkeypatch):
    monkeypatch.setattr(shard_writer, "GAMES_PER_SHARD", 2)
    played = [replace(game, takeover=10 + game.number) for game in games()[:5]]
    reports = []
    with open_writer(tmp_path, reports, deterministic=True) as writer:
        for tick in (to_records(played[:1]), None, to_records(played[1:])):
            writer.add(tick)
    shards = read_reported(tmp_path, reports)
    assert [shard.columns.numbers.tolist() for shard in shards] == [[0, 1], [2, 3], [4]]
    assert [shard.manifest.takeovers for shard in shards] == [(10, 11), (12, 13), (14,)]
    assert (writer.shards, writer.games, writer.samples) == (3, 5, sum(len(game.targets) for game in played))


def test_a_slow_disk_stops_the_play_only_when_the_queue_is_full(tmp_path, monkeypatch):
    play_waits = threading.Event()
    get_result = Future.result

    def write_once_the_play_waits(*args):
        assert play_waits.wait(DEADLINE_S)
        return write_shard_columns(*args)

    monkeypatch.setattr(Future, "result", lambda future: play_waits.set() or get_result(future))
    monkeypatch.setattr(shard_writer, "write_shard_columns", write_once_the_play_waits)
    monkeypatch.setattr(shard_writer, "QUEUE_MAX", 3)
    with open_writer(tmp_path, []) as writer:
        for game in games()[:3]:
            writer.add(to_records([game]))
        assert not play_waits.is_set()
        assert writer.games == 0
        writer.add(to_records([games()[3]]))
        assert writer.games > 0
    assert writer.games == len(list_shard_paths(tmp_path / "out")) == 4


def test_games_that_do_not_replay_are_not_written_but_the_others_are(tmp_path):
    good, other = games()[:2]
    forged = replace(other, ending=replace(other.ending, winner=3 - other.ending.winner))
    threads = set(threading.enumerate())

    def write_both():
        with open_writer(tmp_path, []) as writer:
            writer.add(to_records([good]))
            writer.add(to_records([forged]))

    with pytest.raises(InvariantError, match="not written"):
        write_both()
    assert [read_shard(path).columns.numbers.tolist() for path in list_shard_paths(tmp_path / "out")] == [[0]]
    assert set(threading.enumerate()) <= threads


def test_a_failure_of_the_last_packing_is_raised(tmp_path, monkeypatch):
    monkeypatch.setattr(shard_writer, "pack_spool", Mock(side_effect=StorageError("the disk is full")))
    with pytest.raises(StorageError, match="the disk is full"), open_writer(tmp_path, [], spool=tmp_path / "spool"):
        pass


def test_the_spool_is_packed_early_each_time_that_it_has_got_enough_samples(tmp_path, monkeypatch):
    played = [replace(games()[0], number=number) for number in range(6)]
    monkeypatch.setattr(shard_writer, "ThreadPoolExecutor", InlineExecutor)
    monkeypatch.setattr(shard_writer, "PACK_S", float("inf"))
    monkeypatch.setattr(shard_writer, "PACK_SAMPLES", 3 * len(played[0].targets))
    reports = []
    with open_writer(tmp_path, reports, spool=tmp_path / "spool") as writer:
        for game in played:
            writer.add(to_records([game]))
            writer.pack_spool_if_due()
    assert [report["games"] for report in reports] == [1, 2, 3], "the first packing of a spool is always due"
