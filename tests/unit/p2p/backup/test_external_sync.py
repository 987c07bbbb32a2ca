"""When a node is backed up into a folder that comes and goes."""

import asyncio
import sys
from pathlib import Path

import pytest

from managers.state.cluster_role import ClusterRole
from managers.state.commands import TakeRole
from managers.state.members import EXTERNAL_SYNC_LEADER
from p2p.backup import external_sync
from p2p.backup.external_sync import HOUR_S, MISSED_MAX, ExternalSync
from tests.commanded import Commanded

WRITER = (sys.executable, "-c", "import sys, pathlib; pathlib.Path(sys.argv[2], 'backup.json').write_text('x')")
FAILING = (sys.executable, "-c", "import sys; sys.exit('the disk is full')")


@pytest.fixture(autouse=True)
def _one_beat_for_each_look(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(external_sync, "BEAT_S", 100.0)


class Clock:
    def __init__(self) -> None:
        self.now = 0.0

    def __call__(self) -> float:
        return self.now


def role_of(cluster: Commanded) -> ClusterRole:
    cluster.join("a")

    async def write(body):
        return cluster.ask(body, client="a/1/X")

    return ClusterRole(EXTERNAL_SYNC_LEADER, "a", 1, cluster, write, lambda: cluster.now)


def one_look(sync: ExternalSync) -> None:
    """Run the service until its first beat after a look."""

    async def run() -> None:
        looked = asyncio.Event()
        running = asyncio.create_task(sync.service.run(looked.set))
        await looked.wait()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    asyncio.run(run())


def test_nothing_is_written_without_the_drive_and_people_are_told_after_a_while(tmp_path: Path):
    clock, target = Clock(), tmp_path / "drive"
    sync = ExternalSync(tmp_path, target, 1, role_of(Commanded()), clock, WRITER)
    one_look(sync)
    assert not target.exists()
    assert sync.remarks == ()
    clock.now = MISSED_MAX * HOUR_S
    assert "connect its drive" in sync.remarks[0]


def test_a_drive_that_comes_gets_a_backup_and_the_next_one_when_that_is_old(tmp_path: Path):
    target = tmp_path / "drive"
    target.mkdir()
    head = target / "backup.json"
    clock = Clock()
    sync = ExternalSync(tmp_path, target, 1, role_of(Commanded()), clock, WRITER)
    clock.now = 1e10
    one_look(sync)
    assert head.exists()
    clock.now = head.stat().st_mtime + HOUR_S / 2
    head.write_text("old")
    clock.now = head.stat().st_mtime + HOUR_S / 2
    one_look(sync)
    assert head.read_text() == "old"
    clock.now = head.stat().st_mtime + HOUR_S
    one_look(sync)
    assert head.read_text() == "x"


def test_a_backup_that_fails_is_reported_and_tried_again_later(tmp_path: Path):
    clock = Clock()
    clock.now = 1e10
    sync = ExternalSync(tmp_path, tmp_path, 1, role_of(Commanded()), clock, FAILING)
    one_look(sync)
    assert sync.remarks == (f"the backup in {tmp_path} failed: the disk is full",)
    sync._command = (*WRITER, str(tmp_path), str(tmp_path))
    one_look(sync)
    assert sync.remarks
    clock.now += external_sync.RETRY_S
    one_look(sync)
    assert sync.remarks == ()


def test_nodes_with_the_same_folder_write_one_after_the_other(tmp_path: Path):
    cluster, clock, target = Commanded(), Clock(), tmp_path / "share"
    target.mkdir()
    clock.now = 1e10
    sync = ExternalSync(tmp_path, target, 1, role_of(cluster), clock, WRITER)
    cluster.join("b")
    cluster.do(TakeRole(role=EXTERNAL_SYNC_LEADER, node="b", session=1, lease_s=100.0))
    one_look(sync)
    assert not (target / "backup.json").exists()
    cluster.now += 101
    one_look(sync)
    assert (target / "backup.json").exists()
    assert EXTERNAL_SYNC_LEADER not in cluster.state.roles, "another one may write at once"
