"""A backup is complete or fails, and the previous one stays usable."""

import errno
import hashlib
import os
import shutil
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState
from managers.state.commands import InitClusterId
from p2p.backup import restore as restoring
from p2p.backup import writer
from p2p.backup.contents import DataFile
from p2p.backup.restore import build_new_cluster_state, restore
from p2p.backup.verify import read_verified_contents, verify_backup
from p2p.backup.writer import MissingChampionError, write_backup
from ringrift_core import storage
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from ringrift_core.selfplay.shard_merge import merge_folder
from ringrift_core.storage import TEMP_PREFIX
from tests.soak.backups import count_games
from tests.support.builders.cluster_state import digest, single_node
from tests.support.builders.training_shards import games, shard
from tests.support.nodes.file_holder import GAME, NOON, write_fake_shard
from tests.support.system.cli_runner import run_cli
from tests.support.system.io_errors import unreadable

OLD_ID, NEW_ID = "cd" * 16, "ab" * 16
NET = hashlib.sha256(b"net").hexdigest()


class Source:
    """A node with a champion and three shards."""

    def __init__(self, root: Path) -> None:
        self.folder, self.target, self.cluster = NodeFolder(root / "node"), root / "backup", single_node()
        self.shards, self.copy_holders = self.folder.shards(GAME), NodeFolder(self.target).fetched_shards(GAME)
        self.stems = [write_fake_shard(self.shards, b"shard %d" % hour, hour=-hour).stem for hour in range(3)]
        self.folder.net(NET).parent.mkdir(parents=True)
        self.folder.net(NET).write_bytes(b"net")
        self.cluster.do(InitClusterId(cluster_id=OLD_ID))
        self.cluster.count_games(games=6)
        self.cluster.add_champion(NET)

    def back_up(self, **options):
        return write_backup(self.folder, self.cluster.state, self.target, self.cluster.advance(1), **options)


@pytest.fixture
def source(tmp_path: Path) -> Source:
    return Source(tmp_path)


def test_a_shard_that_vanishes_after_the_listing_is_the_only_one_skipped(source):
    def delete_one():
        if source.copy_holders.exists():
            for path in source.shards.glob(f"{sorted(source.stems)[1]}.*"):
                path.unlink()

    source.back_up(progress=delete_one)
    assert sorted(path.stem for path in source.copy_holders.glob("*.json")) == sorted(source.stems)[::2]
    assert verify_backup(source.target).problems == ()


def test_the_size_limit_ranks_games_by_when_they_were_played(source):
    for written_at, stem in enumerate(source.stems):
        os.utime(source.shards / f"{stem}.npz", (written_at, written_at))
    source.back_up(games_bytes=2 * len(b"shard 0"))
    assert {path.stem for path in source.copy_holders.iterdir()} == set(source.stems[:2])


@pytest.mark.parametrize("is_damaged", [False, True])
def test_games_are_restored_once_from_the_merged_shard_or_else_from_its_parts(source, tmp_path, is_damaged):
    shutil.rmtree(source.shards)
    for hour, game in enumerate(games(count=PARTS_MAX + 1)):
        shard(source.shards, [game], hour=hour - 100)
    expected = count_games(source.folder.root)
    (merged,) = merge_folder(source.shards, NOON)
    assert source.back_up(games_bytes=10**9).copied == 3, "the net, the merged shard and the newest one"
    source.back_up()
    if is_damaged:
        (source.copy_holders / merged.name).write_bytes(b"")
    restore(source.target, NodeFolder(tmp_path / "new"))
    assert count_games(tmp_path / "new") == expected


@pytest.mark.parametrize("games_bytes", [None, 14])
@pytest.mark.parametrize("name", ["", "{}.npz", "{}.json"])
def test_a_source_that_cannot_be_read_fails_the_backup(source, name, games_bytes):
    with unreadable(source.shards / name.format(source.stems[0])), pytest.raises(StorageError, match=r"cannot be [rl]"):
        source.back_up(games_bytes=games_bytes)
    assert not (source.target / "backup.json").exists()


def test_games_behind_a_link_to_an_unmounted_drive_fail_the_backup(source, tmp_path):
    source.folder.fetched.symlink_to(tmp_path / "unmounted")
    with pytest.raises(StorageError, match="mount its drive"):
        source.back_up()


def test_a_source_that_disappears_fails_the_backup(source):
    with pytest.raises(StorageError, match="unmounted or removed"):
        source.back_up(progress=lambda: shutil.rmtree(source.folder.root, ignore_errors=True))


def test_a_damaged_original_never_replaces_an_intact_copy(source):
    source.back_up()
    source.folder.net(NET).write_bytes(b"n")
    source.back_up()
    assert verify_backup(source.target).problems == ()


def test_a_damaged_original_is_reported_until_it_is_repaired(source):
    path = source.shards / f"{source.stems[0]}.npz"
    path.write_bytes(b"shard X")
    assert all(str(path) in source.back_up().damaged[0] for _ in range(2))
    path.write_bytes(b"shard 0")
    assert source.back_up().damaged == verify_backup(source.target).problems == ()


def test_a_state_without_its_champion_does_not_replace_a_usable_one(source):
    source.back_up()
    source.cluster.add_champion(digest(2))
    with pytest.raises(MissingChampionError):
        source.back_up()
    assert read_verified_contents(source.target).state.learner(GAME).champion == NET


def test_an_outdated_member_does_not_turn_the_state_back(source, caplog):
    outdated = source.cluster.state
    source.cluster.advance(60)
    source.cluster.count_games(games=100)
    source.back_up()
    write_backup(source.folder, outdated, source.target, 1e10)
    assert read_verified_contents(source.target).state.seq == source.cluster.state.seq
    assert "newer than this node's" in caplog.text


def test_two_backups_cannot_write_to_one_folder_at_once(source):
    with pytest.raises(writer.BackupInProgressError):
        source.back_up(progress=source.back_up)


def test_a_share_without_locks_can_be_used(source, monkeypatch, caplog):
    def refuse(*_):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(writer.fcntl, "flock", refuse)
    assert source.back_up().copied == 4
    assert "cannot be locked" in caplog.text


def test_a_running_cluster_takes_its_folder_back_from_a_rehearsal(source, tmp_path):
    source.back_up()
    copy = NodeFolder(tmp_path / "copy")
    copy_state = ClusterState(cluster_id=restore(source.target, copy).cluster_id)
    write_backup(copy, copy_state, source.target, source.cluster.advance(1))
    with pytest.raises(RingriftError, match="another cluster"):  # it has not run since
        source.back_up()
    source.cluster.count_games(1)
    source.back_up()
    assert verify_backup(source.target).cluster_id == OLD_ID


def test_a_restored_cluster_continues_in_the_folder_and_keeps_what_it_was_restored_from(source, tmp_path):
    source.back_up()
    snapshot = (source.target / "state.json").read_bytes()
    with pytest.raises(RingriftError, match="another cluster"):
        write_backup(source.folder, ClusterState(cluster_id=NEW_ID), source.target, 1.0)
    source.cluster.state = build_new_cluster_state(source.cluster.state, NEW_ID)  # as on a node that has joined later
    assert source.back_up().copied == source.back_up().copied == 0
    assert verify_backup(source.target).cluster_id == NEW_ID
    previous = source.target / "previous" / OLD_ID
    assert (previous / "state.json").read_bytes() == snapshot
    again = restore(previous, NodeFolder(tmp_path / "again"))
    assert (again.copied, again.damaged) == (4, ())
    write_backup(NodeFolder(tmp_path / "again"), ClusterState(cluster_id=again.cluster_id), source.target, 1.0)
    assert {path.name for path in previous.parent.iterdir()} == {OLD_ID, NEW_ID}


@pytest.mark.parametrize("fault", ["deleted", "truncated", "changed"])
@pytest.mark.parametrize("pattern", ["state.json", "models/*/*.pth", "data/*/*/*.npz", "data/*/*/*.json"])
def test_verify_names_a_faulty_file_and_its_advice_repairs_the_backup(source, pattern, fault):
    source.back_up()
    path = next(source.target.glob(pattern))
    content = path.read_bytes()
    changed = content.replace(b"6", b"7", 1) if path.suffix == ".json" else content.upper()
    changed = content.replace(b'"here"', b'"hers"') if b'"here"' in content else changed
    path.unlink()
    if fault != "deleted":
        path.write_bytes(content[:2] if fault == "truncated" else changed)
    result = run_cli("backup", "--verify", source.target)
    assert result.returncode == (2 if pattern == "state.json" else 1)
    assert path.stem in result.stderr
    path.unlink(missing_ok=True)
    source.back_up()
    result = run_cli("backup", "--verify", source.target)
    assert result.returncode == 0
    assert "intact files: 4; games: 6" in result.stdout


def test_a_backup_without_an_inventory_is_verified_as_far_as_possible(source):
    source.back_up()
    (source.target / "inventory.json").unlink()
    result = run_cli("backup", "--verify", source.target)
    assert (result.returncode, "has no inventory" in result.stdout) == (0, True)
    NodeFolder(source.target).net(NET).unlink()
    assert "champion" in verify_backup(source.target).problems[0]
    assert source.back_up().copied == 1


def test_verify_does_not_create_a_folder(tmp_path):
    assert run_cli("backup", "--verify", tmp_path / "typo").returncode == 2
    assert not (tmp_path / "typo").exists()


def test_a_second_backup_counts_what_is_present_and_removes_only_its_own_temporary_files(source):
    steps = []
    first = source.back_up(progress=lambda: steps.append(1))
    assert (first.copied, first.copied_bytes, first.present, len(steps)) == (4, 24, 0, 9)
    leftovers = [
        source.target / f"{TEMP_PREFIX}state.json-1",
        source.copy_holders / f"{TEMP_PREFIX}a.npz-1",
        source.target / f"{TEMP_PREFIX}notes",
    ]
    for path in leftovers:
        path.touch()
    assert source.back_up().present == 4
    assert [path.exists() for path in leftovers] == [False, False, True]
    (source.target / "inventory.json").write_text("{")
    assert source.back_up().present == 4


def test_a_backup_goes_neither_into_a_data_folder_nor_below_an_unmounted_drive(source):
    path = NodeFolder(source.target).node_state
    path.parent.mkdir(parents=True)
    path.touch()
    with pytest.raises(RingriftError, match="is the data folder of a node"):
        source.back_up()
    source.folder.backup_drives.write_text(f'{{"mount_points": ["{source.target}"]}}')
    with pytest.raises(StorageError, match="not mounted"):
        source.back_up()


def test_a_drive_that_corrupts_a_copy_fails_the_backup(source, monkeypatch):
    monkeypatch.setattr("p2p.backup.contents.copy_atomic", lambda _original, copy: copy.write_bytes(b"noise"))
    with pytest.raises(StorageError, match="check the backup drive"):
        source.back_up()


def test_a_state_that_cannot_be_read_is_not_replaced(source):
    source.back_up()
    with unreadable(source.target / "state.json"), pytest.raises(StorageError):
        source.back_up()


def test_each_damaged_index_file_is_named(source):
    source.back_up()
    for name in ("records.json", "inventory.json"):
        (source.target / name).write_text("{")
        assert f"{name}: damaged" in verify_backup(source.target).problems[0]
    with pytest.raises(StorageError, match="delete it, then back up every node"):
        source.back_up()
    for name in ("state.json", "backup.json"):
        (source.target / name).write_text("{")
        with pytest.raises(RingriftError, match=f"{name}: "):
            verify_backup(source.target)


def test_a_restore_reports_its_games_and_never_overwrites_a_node(source, tmp_path):
    source.back_up()
    folder = NodeFolder(tmp_path / "new")
    result = restore(source.target, folder)
    assert (result.games, result.spent_dollars) == ((GAME,), None)
    with pytest.raises(RingriftError, match="already holds the data"):
        restore(source.target, folder)


@pytest.mark.parametrize(
    ("pattern", "message"), [("backup.json", "unmounted or removed"), ("models/*/*.pth", "disappeared")]
)
def test_a_drive_that_fails_during_a_restore_leaves_no_state(source, tmp_path, monkeypatch, pattern, message):
    def verify_and_fail(backup):
        contents = read_verified_contents(backup)
        next(backup.glob(pattern)).unlink()
        return contents

    source.back_up()
    monkeypatch.setattr(restoring, "read_verified_contents", verify_and_fail)
    folder = NodeFolder(tmp_path / "new")
    with pytest.raises(StorageError, match=message):
        restore(source.target, folder)
    assert not folder.log.exists()


@pytest.mark.parametrize("kind", ["match", "gauntlet"])
def test_a_result_that_cannot_be_parsed_is_damaged(tmp_path, kind):
    path = tmp_path / "0123456789abcdef.json"
    path.write_text("{")
    assert path.name in DataFile(kind, path, path.name).find_damage()


def test_the_next_backup_repairs_a_rotten_champion_and_a_truncated_shard(source):
    source.back_up()
    NodeFolder(source.target).net(NET).write_bytes(b"rot")
    (source.copy_holders / f"{source.stems[0]}.npz").write_bytes(b"s")
    assert source.back_up().copied == 2
    verification = verify_backup(source.target)
    assert (verification.problems, verification.games) == ((), 6)


def test_a_champion_that_only_the_backup_has_counts_without_an_inventory(source):
    source.back_up()
    (source.target / "inventory.json").unlink()
    source.folder.net(NET).unlink()
    assert source.back_up().missing == ()


def test_an_interrupted_update_or_a_backup_from_before_the_records_is_not_damaged(source):
    source.back_up()
    inventory = writer.read_inventory(source.target).model_copy(
        update={"at": 1.0, "state_sha256": "", "has_records": False}
    )
    (source.target / "inventory.json").write_text(inventory.model_dump_json())
    (source.target / "records.json").unlink()
    assert verify_backup(source.target).problems == ()


def test_copies_are_flushed_before_the_state_that_refers_to_them(source, tmp_path, monkeypatch):
    flushed = []
    monkeypatch.setattr(
        storage, "fsync_folder", lambda path: flushed.append((path, (source.target / "state.json").exists()))
    )
    source.back_up()
    assert (source.copy_holders, False) in flushed
    assert flushed[-1] == (source.target, True)

    folder = NodeFolder(tmp_path / "new")
    monkeypatch.setattr(restoring, "fsync_folder", lambda path: flushed.append((path, folder.log.exists())))
    restore(source.target, folder)
    assert (folder.fetched_shards(GAME), False) in flushed
    assert flushed[-1] == (folder.root, True)


def test_a_drive_that_disappears_is_not_recreated_on_the_local_disk(source):
    removed = []

    def unplug():
        if not removed:
            removed.append(source.target.rename(source.target.with_name("unplugged")))

    with pytest.raises(StorageError, match="unmounted or removed"):
        source.back_up(progress=unplug)
    assert not source.target.exists()
    assert (removed[0] / "records.json").exists()


def test_a_backup_remembers_its_drive(source, monkeypatch):
    monkeypatch.setattr(os.path, "ismount", source.target.__eq__)
    source.back_up(games_bytes=0)
    assert str(source.target) in source.folder.backup_drives.read_text()


def test_a_folder_without_a_header_is_not_a_backup(tmp_path):
    with pytest.raises(RingriftError, match="does not contain a backup"):
        verify_backup(tmp_path)
