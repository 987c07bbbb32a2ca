"""The games of many processes end up in few shards, each game once."""

import fcntl
import os
import time
from dataclasses import replace
from itertools import count

import pytest

from p2p.exchange.audits.shard_acceptance import JOB_LAG_S
from ringrift_core.errors import StorageError
from ringrift_core.selfplay import spool
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.spool import PACK_S, pack_spool
from ringrift_core.storage import TEMP_PREFIX
from tests.support.builders.training_shards import NOON, games, shard
from tests.support.system.io_errors import unreadable


def fill(folder, numbers):
    return [shard(folder, [games()[number]], search={"sims": number % 2}) for number in numbers]


def packed_games(folder):
    verdicts = check_folder(folder, 0).verdicts
    assert not any(it.fault or it.known_games or it.manifest.parts for it in verdicts)
    return sorted(len(it.game_ids) for it in verdicts)


def test_games_with_the_same_search_are_packed_once_a_minute(tmp_path):
    pool, out, now = tmp_path / "spool", tmp_path / "out", time.time()
    fill(pool, range(9))
    pack_spool(pool, out, now)
    assert (packed_games(out), list_shard_paths(pool)) == ([4, 5], [])
    fill(pool, [9])
    assert not pack_spool(pool, out, now)
    assert len(pack_spool(pool, out, time.time() + PACK_S + 1)) == 1
    fill(pool, [8])
    assert len(pack_spool(pool, out, time.time() + 3, interval_s=2)) == 1


@pytest.mark.parametrize(
    ("step", "call"), [("write_atomic", 0), ("write_shard_columns", 0), ("write_shard_columns", 1), ("move_atomic", 0)]
)
def test_a_kill_after_any_step_neither_loses_nor_repeats_a_game(tmp_path, monkeypatch, step, call):
    pool, out, real, calls = tmp_path / "spool", tmp_path / "out", getattr(spool, step), count()

    def killed(*arguments):
        result = real(*arguments)
        if next(calls) == call:
            raise SystemExit
        return result

    monkeypatch.setattr(spool, step, killed)
    fill(pool, range(6))
    with pytest.raises(SystemExit):
        pack_spool(pool, out, time.time())
    fill(pool, range(6, 10))
    pack_spool(pool, out, time.time() + 5, force=True)
    assert packed_games(out) == [2, 2, 3, 3]


def test_games_that_a_killed_job_left_long_ago_still_match_that_job(tmp_path):
    fill(tmp_path / "spool", [0])
    (packed,) = pack_spool(tmp_path / "spool", tmp_path / "out", NOON.timestamp() + 3600)
    assert (read_manifest(packed).header.created_at - NOON).total_seconds() < JOB_LAG_S


def test_a_damaged_file_holds_up_no_other(tmp_path):
    fill(tmp_path / "spool", [0, 2, 4])[0].write_bytes(b"cut")
    pack_spool(tmp_path / "spool", tmp_path / "out", time.time())
    assert packed_games(tmp_path / "out") == [2]


@pytest.mark.parametrize("suffix", [".npz", ".json"])
def test_an_unreadable_shard_waits_for_the_next_batch(tmp_path, suffix):
    pool, out = tmp_path / "spool", tmp_path / "out"
    with unreadable(fill(pool, [0, 2, 4])[0].with_suffix(suffix)):
        pack_spool(pool, out, time.time())
    assert packed_games(out) == [2]
    pack_spool(pool, out, time.time(), force=True)
    assert packed_games(out) == [1, 2]


@pytest.mark.parametrize("limit", ["MERGED_SAMPLES_MAX", "GAMES_MAX", "BYTES_MAX"])
def test_games_beyond_a_limit_of_the_format_begin_another_shard(tmp_path, monkeypatch, limit):
    monkeypatch.setattr(spool, limit, 1)
    fill(tmp_path / "spool", [0, 2])
    assert len(pack_spool(tmp_path / "spool", tmp_path / "out", time.time())) == 2


def test_packing_keeps_what_audits_need_and_clears_away_the_rest(tmp_path):
    for hour in (0, 1):
        shard(tmp_path, [replace(games()[hour], takeover=5 + hour)], hour=hour)
    damaged = tmp_path / f"{'0' * 16}.json"
    damaged.touch()
    leftover = tmp_path / f"{TEMP_PREFIX}shard"
    leftover.touch()
    os.utime(leftover, (0, 0))
    (packed,) = map(read_manifest, pack_spool(tmp_path, tmp_path / "out", NOON.timestamp() + 86_400))
    assert sorted(packed.takeovers) == [5, 6]
    assert (packed.header.created_at - NOON).total_seconds() == 3600 + spool.DATE_LAG_S
    assert (tmp_path / "quarantine" / damaged.name).exists()
    assert not leftover.exists()


def test_only_one_process_at_a_time_has_the_spool(tmp_path):
    with spool.lock_spool(tmp_path), (tmp_path / spool.LOCK).open() as other, pytest.raises(BlockingIOError):
        fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_a_system_error_in_a_locked_spool_is_a_storage_error(tmp_path):
    with pytest.raises(StorageError, match="cannot be read or written"), spool.lock_spool(tmp_path):
        (tmp_path / "missing").read_bytes()
