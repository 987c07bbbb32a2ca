"""Which games a node deletes when its disk gets full."""

import asyncio
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.files.file_ref import FileRef
from managers.files.old_shards import list_old_shards
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from managers.state.commands import ReportSelfplayCount
from managers.state.records.learners import SelfplayCount
from p2p.backup.contents import list_files
from p2p.exchange.retention import shard_retention
from p2p.exchange.retention.shard_retention import (
    ShardRetention,
    disk_shortage_bytes,
    find_expired_shards,
    find_surplus_shards,
)
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.training.replay_window.window_size import PLANNED_WINDOW_MAX, reachable_samples
from ringrift_core.training.run_files.run_folder import WINDOW_FILE
from tests.support.builders.cluster_state import START, A, B, digest, single_node
from tests.support.nodes.exchange_node import INVITED, RENTED, SHARD_BYTES, digests, fake_shard, write_file
from tests.support.nodes.file_holder import GAME, random_content, write_fake_shard
from tests.support.nodes.lone_node import StubNode

ROWS = 100_000  # of a shard; a window has 250,000 at least


class Peers:
    def __init__(self) -> None:
        self.held: dict[str, list[tuple[str, FileRef]]] = {}

    def holders_by_digest(self, _kind: str) -> dict[str, list[tuple[str, FileRef]]]:
        return self.held


def refs_in(folder: NodeFolder) -> list[FileRef]:
    return list(ShardTable(folder).list_shards_blocking())


def test_games_within_two_windows_stay_and_those_that_others_have_go_first(tmp_path: Path):
    folder = NodeFolder(tmp_path)
    made = [
        write_fake_shard(folder.shards(GAME), random_content(0.1, seed=it), hour=it, rows=ROWS).blob.sha256
        for it in range(8)
    ]
    old = find_expired_shards(refs_in(folder), {made[1]}, {GAME: 250_000})
    assert [it.sha256 for it in old] == [made[1], made[0], made[2]]
    assert find_expired_shards(refs_in(folder), {}, {GAME: 8_000_000}) == [], "a larger window needs them all"
    refs = refs_in(folder)
    merged = refs[0].model_copy(update={"sha256": "f" * 64, "parts": (refs[0].stem, refs[1].stem), "rows": 2 * ROWS})
    assert find_expired_shards([merged, *refs], {made[1]}, {GAME: 250_000}) == old, "no row counts twice"


@pytest.mark.parametrize(("free_gb", "trained_rows", "left"), [(5.0, 500_000, 8), (4.9, 500_000, 7), (4.9, 1, 8)])
def test_old_games_are_deleted_only_when_the_disk_gets_full_and_a_run_has_read_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, free_gb: float, trained_rows: int, left: int
):
    monkeypatch.setattr(shard_retention, "FREED_GB", 0.0)
    folder = NodeFolder(tmp_path)
    for it in range(8):
        write_fake_shard(folder.shards(GAME), random_content(0.1, seed=it), hour=it, rows=ROWS)
    settings = Settings(node=NodeSettings(data_dir=tmp_path, disk_floor_gb=2))
    table = ShardTable(folder)
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=int(free_gb * 1e9)))
    cluster = single_node()
    cluster.do(
        ReportSelfplayCount(
            game=GAME, node=next(iter(cluster.state.members)), count=SelfplayCount(games=1, rows=500_000)
        )
    )
    cluster.train_net(A, rows_made=trained_rows)
    node = StubNode(cluster, settings=settings, folder=folder)
    kept = ShardRetention(
        SimpleNamespace(node=node, table=table, peers=Peers(), policy=SimpleNamespace(is_audited_guest=lambda _: False))
    )
    asyncio.run(kept.run_pass())
    assert len(refs_in(folder)) == left
    assert bool(table.deleted_until) == (left < 8)


@pytest.mark.parametrize(("lacking", "deleted"), [(-50, [0, 1]), (20, [0, 1]), (21, [0, 1, 3]), (999, [0, 1, 3, 5])])
def test_an_audited_guest_deletes_what_has_left_the_window_and_then_copies(lacking, deleted):
    mine = [SimpleNamespace(game=GAME, at=at, own=at % 2 == 0, size_bytes=10) for at in reversed(range(6))]
    assert [it.at for it in shard_retention.choose_guest_evictions(mine, {GAME: 2}, lacking)] == deleted


def test_a_full_disk_loses_no_more_than_needed_and_first_what_an_own_node_holds(build_node):
    node = build_node("a", "b", INVITED)
    needed, *expired = (fake_shard(age_s, rows=ROWS) for age_s in range(4))
    node.store(needed, *expired)
    node.count_games("a", START)
    node.peers["b"].hold(expired[0])
    node.peers[INVITED].hold(expired[1])
    node.run(node.files.peers.refresh())
    node.free_bytes += disk_shortage_bytes(node) - SHARD_BYTES // 2
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(shard_retention, "FREED_GB", SHARD_BYTES / 1e9)
        node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(needed, expired[1])
    assert node.files.table.deleted_until == {GAME: expired[0].ref.at}
    assert not node.duty("game_retention").last_error


def test_a_full_disk_is_reported_if_a_run_needs_all_old_shards(build_node):
    node = build_node("a")
    node.store(fake_shard(0, rows=ROWS), fake_shard(1))
    write_file(node.folder.run("job") / WINDOW_FILE, fake_shard(1).manifest)
    node.free_bytes = 0
    node.run(ShardRetention(node.files).run_pass())
    assert "no old shard could be deleted" in node.duty("game_retention").last_error


def test_an_audited_guest_keeps_uncounted_shards_and_the_copies_that_it_trains_on(build_node):
    node = build_node(RENTED)
    node.cluster.train_net(A)
    node.count_games(RENTED, START, rows=1_000_000)
    node.cluster.train_net(B, rows_made=1_000_000)
    counted, uncounted, recent_copy = map(fake_shard, (5000, 5001, 1))
    node.store(counted, uncounted)
    node.store(recent_copy, fake_shard(5002), own=False)
    node.files.table.mark_replicated([counted.ref.stem])
    node.free_bytes = 0
    node.jobs.training_jobs = [SimpleNamespace(game=GAME)]
    node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(uncounted, recent_copy)
    node.jobs.training_jobs = []
    node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(uncounted)


def test_an_audited_guest_with_a_full_disk_keeps_only_two_windows_of_its_own_shards(build_node):
    node = build_node(RENTED)
    shards = [fake_shard(age_s, rows=ROWS) for age_s in range(3)]
    node.store(*shards)
    node.count_games(RENTED, START)
    node.files.table.mark_replicated(shard.ref.stem for shard in shards)
    node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(*shards)
    node.free_bytes = 0
    node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(shards[0])


def list_set_aside(node):
    folders = node.folder.shards(GAME), node.folder.fetched_shards(GAME)
    return {Path(shard.arrays).stem for shard in list_old_shards(folders)}


def test_old_shards_are_set_aside_once_they_count_and_deleted_first_when_the_disk_is_full(build_node, monkeypatch):
    monkeypatch.setattr(shard_retention, "LISTED_SAMPLES", 2 * ROWS)
    node = build_node("a")
    *newest, old = (fake_shard(age_s, rows=ROWS) for age_s in range(3))
    node.store(*newest, old)
    node.run(ShardRetention(node.files).run_pass())
    assert list_set_aside(node) == set()

    counts = node.files.table.index_and_count(GAME, is_alone=True)
    node.run(ShardRetention(node.files).run_pass())
    assert (node.stored_shards(), list_set_aside(node)) == (digests(*newest), {old.ref.stem})
    assert node.files.table.index_and_count(GAME, is_alone=True).total.samples == counts.total.samples == 3 * ROWS
    assert f"{old.ref.stem}.npz" in {file.path.name for file in list_files(node.folder)}, "a backup has it"

    node.free_bytes += disk_shortage_bytes(node) - SHARD_BYTES
    node.run(ShardRetention(node.files).run_pass())
    assert (node.stored_shards(), list_set_aside(node)) == (digests(*newest), set())


@pytest.mark.parametrize(("turns", "turn_shards"), [(1, 100), (2, 100), (24, 100), (24, 10), (1, 1000)])
def test_what_stays_listed_fills_the_next_runs_window_with_little_to_spare(monkeypatch, turns, turn_shards):
    monkeypatch.setattr(shard_retention, "LISTED_SAMPLES", ROWS)
    cluster = single_node()
    for turn in range(1, turns + 1):
        count = SelfplayCount(games=turn, rows=turn * turn_shards * ROWS)
        cluster.do(ReportSelfplayCount(game=GAME, node=cluster.node, count=count))
        cluster.train_net(digest(turn), GAME)
    template = fake_shard(0, rows=ROWS).ref
    refs = [template.model_copy(update={"sha256": digest(at), "at": at}) for at in range(turns * turn_shards)]

    listed_samples = ROWS * (len(refs) - len(find_surplus_shards(refs, cluster.state)))
    new_samples = min(turn_shards * ROWS, PLANNED_WINDOW_MAX // 2)
    old_samples = reachable_samples(count.rows + new_samples, new_samples) - new_samples
    assert old_samples <= listed_samples < 1.5 * old_samples


def test_a_copy_is_set_aside_after_its_original_within_the_quota_and_is_not_fetched_again(build_node, monkeypatch):
    monkeypatch.setattr(shard_retention, "LISTED_SAMPLES", ROWS)
    node = build_node("a", "b", exchange={"shards_gb": 3.5 * SHARD_BYTES / 1e9})
    newest, awaited, *old = (fake_shard(age_s, rows=ROWS) for age_s in range(4))
    node.store(newest, awaited, *old, own=False)
    node.peers["b"].hold(awaited, *(shard.listed(own=False) for shard in old))
    node.run(node.files.peers.refresh())
    node.run(ShardRetention(node.files).run_pass())
    assert node.stored_shards() == digests(newest, awaited)
    assert len(list_set_aside(node)) == 1
    assert node.run(node.files.shards.fetch_missing()) == 0
