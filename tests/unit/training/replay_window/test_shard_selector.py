"""Which shards a run reads: the same ones whoever chooses them, and no more of them however many there are."""

import hashlib
import os
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.training.replay_window import manifest_scanner, shard_selector
from ringrift_core.training.replay_window.manifest_scanner import ShardScanner
from ringrift_core.training.replay_window.shard_selector import SAMPLES_READ_MIN, ShardSelector, newest_first_key
from ringrift_core.training.replay_window.window_size import replay_window_size
from tests.support.builders.manifests import NOON, manifest, write_manifest

KEY = ConfigKey.parse("hex8_2p")
ROWS = 10_000


@dataclass(frozen=True)
class Offered:
    sha256: str
    at: int
    rows: int = ROWS
    parts: tuple[str, ...] = ()


def digest(number: int) -> str:
    return hashlib.sha256(str(number).encode()).hexdigest()


def offered(count: int) -> list[Offered]:
    """Shards of consecutive seconds."""
    return [Offered(digest(number), number) for number in range(count)]


def chosen(choice: ShardSelector, shards: list[Offered]) -> list[Offered]:
    return choice.select_shards(choice.order_by_priority(shards))


def test_a_run_reads_all_of_a_small_window():
    """Also rows that were not counted yet when it was queued."""
    shards = offered(25)
    for counted in (25, 20, 1):
        assert chosen(ShardSelector(counted * ROWS, 300 * 256, 1), shards) == shards[::-1]
    everything = offered(1000)
    whole = chosen(ShardSelector(1000 * ROWS, 0, 1), everything)
    assert whole == everything[: -len(whole) - 1 : -1]
    assert sum(it.rows for it in whole) - ROWS < replay_window_size(1000 * ROWS) <= sum(it.rows for it in whole)


@pytest.mark.parametrize(("samples", "rows"), [(300 * 256, SAMPLES_READ_MIN), (1_000_000, 1_000_000), (10**9, 10**9)])
def test_a_run_reads_a_row_for_each_sample_and_some_at_least(samples, rows):
    assert ShardSelector(300_000_000, samples).samples_to_read == min(rows, replay_window_size(300_000_000))


def choice_of(rows_made, steps, window=0):
    return ShardSelector.from_run(
        SimpleNamespace(rows_made=rows_made, steps=steps, batch=250, seed=1, recent_window=True, window=window)
    )


def test_a_planned_window_replaces_the_derived_one():
    shards = offered(300)
    assert chosen(choice_of(300 * ROWS, 20_000, window=200 * ROWS), shards) == shards[::-1][:200]


@pytest.mark.parametrize(("count", "steps", "newest"), [(3, 100, 3), (30, 100, 5), (60, 800, 20), (300, 300, 30)])
def test_a_run_of_a_young_loop_reads_only_the_newest_rows(count, steps, newest):
    shards = offered(count)
    assert chosen(choice_of(count * ROWS, steps), shards) == shards[::-1][:newest]


@pytest.mark.parametrize(
    ("rows_made", "steps"), [(600_000, 2500), (600_000, 0), (50_000_000, 300)], ids=["long", "unlimited", "late"]
)
def test_other_runs_of_the_loop_have_the_whole_window(rows_made, steps):
    assert choice_of(rows_made, steps).window_samples == replay_window_size(rows_made)


def test_a_run_reads_a_random_part_of_a_large_window():
    shards, window = offered(5000), replay_window_size(5000 * ROWS) // ROWS
    times = np.zeros(5000)
    for seed in range(300):
        mine = chosen(ShardSelector(5000 * ROWS, 300 * 256, seed), shards)
        assert sum(it.rows for it in mine) == SAMPLES_READ_MIN
        times[[it.at for it in mine]] += 1
    share = SAMPLES_READ_MIN / ROWS / window
    ages = 5000 - np.arange(5000)
    assert times[ages < 0.6 * window].mean() == pytest.approx(300 * share, rel=0.03), "as many of all ages"
    assert times[ages < 0.6 * window].min() > 0
    assert times[ages > 2 * window].max() == 0


def test_whoever_knows_the_chosen_shards_chooses_the_same():
    """The cluster has all of them, the folders of a run only some more than were fetched; some are merged."""
    rng = np.random.default_rng(1)
    shards = offered(2000)
    for first in range(0, 600, 30):
        parts = shards[first : first + 30]
        stems = tuple(it.sha256[:16] for it in parts)
        shards.append(Offered(digest(10_000 + first), parts[-1].at, sum(it.rows for it in parts), stems))
    for seed in range(30):
        for rows_made in (500 * ROWS, 2000 * ROWS, 10**10):
            choice = ShardSelector(rows_made, 300 * 256, seed)
            mine = chosen(choice, shards)
            others = [it for it in shards if it not in mine and rng.random() < 0.3]
            assert chosen(choice, [*others, *mine]) == mine


def test_a_few_new_shards_change_few_of_the_chosen():
    before, after = (set(chosen(ShardSelector(5000 * ROWS, 300 * 256, 5), offered(count))) for count in (5000, 5050))
    assert len(before - after) <= 10


def test_where_most_shards_are_lost_a_run_takes_what_is_left():
    shards = offered(60)
    assert len(chosen(ShardSelector(10**10, 300 * 256, 5), shards)) == SAMPLES_READ_MIN // ROWS
    assert chosen(ShardSelector(10**10, 300 * 256, 5), shards[:20]) == shards[19::-1]


def test_parts_are_passed_over_unless_the_merged_shard_is_damaged():
    parts = offered(3)
    merged = Offered(digest(7), parts[-1].at, 3 * ROWS, tuple(it.sha256[:16] for it in parts))
    choice = ShardSelector(3 * ROWS)
    assert chosen(choice, [*parts, merged]) == [merged]
    assert choice.select_shards(choice.order_by_priority([*parts, merged]), lambda it: it != merged) == parts[::-1]


def folder_of(folder: Path, count: int, hours: float = 1.0) -> Path:
    """Manifests of shards that were made one after the other, each written some hours after its games."""
    for number in range(count):
        made = manifest(number, samples=ROWS)
        path = write_manifest(folder, made)
        os.utime(path, (0, (made.header.created_at + timedelta(hours=hours * (number % 3))).timestamp()))
    return folder


def test_a_run_reads_as_many_manifests_after_50_million_rows_as_after_5_million(tmp_path, monkeypatch):
    read: list[Path] = []
    real = manifest_scanner.read_manifest
    monkeypatch.setattr(manifest_scanner, "read_manifest", lambda path: read.append(path) or real(path))
    found = []
    for count in (500, 5000):
        read.clear()
        choice = ShardSelector(count * ROWS, 300 * 256, 1)
        mine = choice.select_shards(
            ShardScanner([folder_of(tmp_path / str(count), count, 0.0)], KEY).iter_by_priority(choice)
        )
        found.append((len(read), sum(it.rows for it in mine)))
    assert found == [(SAMPLES_READ_MIN // ROWS, SAMPLES_READ_MIN)] * 2


def test_a_folder_is_read_in_the_order_of_the_choice(tmp_path):
    """Although files are written later than their games, and copies of another folder later still."""
    own, copies = folder_of(tmp_path / "own", 200), folder_of(tmp_path / "copies", 100, 5.0)
    for seed in range(5):
        choice = ShardSelector(10**9, 300 * 256, seed)
        order = [it.sha256 for it in ShardScanner([own, copies], KEY).iter_by_priority(choice)]
        everything = ShardScanner([copies, own], KEY)
        everything.read_all_manifests()
        assert order == [it.sha256 for it in choice.order_by_priority(everything.scanned_shards)]
        assert len(order) == 200
    assert min(everything.scanned_shards, key=newest_first_key).at == int((NOON + timedelta(minutes=199)).timestamp())


def test_a_run_that_reads_part_of_its_window_takes_that_share_of_the_shards_first():
    selector = ShardSelector.from_run(
        SimpleNamespace(rows_made=50_000_000, steps=4000, batch=256, seed=1, recent_window=False, window=0)
    )
    shards = offered(selector.window_samples // ROWS)
    selection = chosen(selector, shards)
    assert len(selection) == 103
    assert sum(selector.is_shard_sampled(shard.sha256[:16]) for shard in shards) == pytest.approx(103, abs=25)
    assert selection[-1].at < len(shards) / 4
    assert chosen(selector, selection) == selection


def test_a_scan_reads_manifests_lazily_and_orders_a_late_copy_by_its_games(tmp_path, monkeypatch):
    monkeypatch.setattr(shard_selector, "SAMPLES_READ_MIN", 1)
    for number in range(12):
        written_at = NOON.timestamp() + 60 * (number if number % 4 else 100) + 1
        os.utime(write_manifest(tmp_path, manifest(number)), (written_at, written_at))
    for name in ("notes.json", "renamed.json", "renamed.npz", "a" * 16):
        (tmp_path / name).touch()
    selector = ShardSelector(1, samples_drawn=ShardSelector(1).window_samples * 3 // 4)
    scanner = ShardScanner([tmp_path], KEY)
    ordered = scanner.iter_by_priority(selector)
    first = next(ordered)
    assert len(scanner.scanned_shards) <= 4
    shards = [first, *ordered]
    assert (
        shards == list(selector.order_by_priority(scanner.scanned_shards)) == list(scanner.iter_by_priority(selector))
    )
    assert (len(shards), list(scanner.refused)) == (12, [tmp_path / "renamed.npz"])
