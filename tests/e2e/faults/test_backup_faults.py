"""Backups under kill -9, on a real drive that fills up or is unmounted, and while shards are merged."""

import os
import signal
import subprocess
import sys
from itertools import count
from pathlib import Path

import pytest

from p2p.backup.restore import build_new_cluster_state
from p2p.backup.verify import read_verified_contents, verify_backup
from ringrift_core.errors import StorageError
from tests.forkserver.prepared import build_fork_arguments
from tests.soak.backups import check_backups
from tests.support.nodes.file_holder import write_fake_shard
from tests.support.system.fake_container import _unshare_command, require_mount_namespace
from tests.unit.p2p.backup.test_writer import NEW_ID, OLD_ID, Source


def test_backups_during_merging_and_deletion_restore_every_game_once(tmp_path: Path):
    check_backups(tmp_path, 4)


def test_a_backup_that_is_killed_at_any_write_leaves_a_usable_one(tmp_path: Path):
    subprocess.run([sys.executable, "-m", __spec__.name, "kill_at_each_write", tmp_path], check=True, timeout=300)


def test_a_full_or_unmounted_drive_fails_the_backup_and_keeps_the_previous_one(tmp_path: Path):
    require_mount_namespace()
    program = [sys.executable, "-m", __spec__.name, "break_drive", tmp_path]
    arguments = build_fork_arguments(program, wrapper=_unshare_command())
    subprocess.run([sys.executable, *arguments], check=True, timeout=300)


def is_killed(source: Source, sync_number: int) -> bool:
    """Back up in a child process that is killed at this fsync, if it gets that far."""
    if (pid := os.fork()) == 0:
        syncs = count()
        os.fsync = lambda _handle: next(syncs) == sync_number and os.kill(os.getpid(), signal.SIGKILL)
        source.back_up()
        os._exit(0)
    exit_code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    assert exit_code in {0, -signal.SIGKILL}
    return exit_code != 0


def kill_at_each_write(root: Path) -> None:
    for number in count():
        source = Source(root / str(number))
        source.back_up()
        write_fake_shard(source.shards, b"new")
        source.cluster.state = build_new_cluster_state(source.cluster.state, NEW_ID)  # the backup with the most steps
        if not is_killed(source, number):
            break
        verification = verify_backup(source.target)
        assert (verification.problems, verification.games >= 6) == ((), True)
        source.back_up()
        assert verify_backup(source.target).games == 8
        assert read_verified_contents(source.target / "previous" / OLD_ID).state.cluster_id == OLD_ID
        assert not list(source.target.rglob(".tmp-*"))
    assert number > 10


def break_drive(root: Path) -> None:
    source, device = Source(root), root / "device"
    device.mkdir()
    source.target.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", device], check=True)
    subprocess.run(["mount", "--bind", device, source.target], check=True)
    source.back_up()
    previous = verify_backup(device)
    write_fake_shard(source.shards, bytes(2 << 20))
    with pytest.raises(StorageError, match="the disk is full"):
        source.back_up()
    with pytest.raises(StorageError, match="unmounted or removed"):
        source.back_up(progress=lambda: subprocess.run(["umount", "-l", source.target], check=False))
    with pytest.raises(StorageError, match="not mounted"):
        source.back_up()
    assert not list(source.target.iterdir()), "nothing went to the machine's own disk"
    assert verify_backup(device) == previous


if __name__ == "__main__":
    globals()[sys.argv[1]](Path(sys.argv[2]))
