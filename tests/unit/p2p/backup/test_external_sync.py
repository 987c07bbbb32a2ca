"""When a node is backed up into a folder that comes and goes."""

import asyncio
import os
import threading
import time
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.state.commands import TakeRole
from managers.state.exclusive_role import ExclusiveRole
from managers.state.records.members import EXTERNAL_SYNC_LEADER
from p2p.backup import external_sync
from p2p.backup.external_sync import MISSED_MAX, POSTPONED_MAX, RETRY_S, BackupScheduler
from ringrift_core.units import HOUR_S
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.direct_calls import in_background
from tests.support.system.io_errors import unreadable
from tests.support.system.threadless_loop import loop_time, threadless

WRITER = 'printf x >> "$2/backup.json"'


class Node:
    """BackupScheduler with a fake clock, and a shell script for its child."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch, hours: float = 1) -> None:
        self.now, self.cluster, self.monkeypatch = time.time(), StateBuilder(), monkeypatch
        self.target, self.head = root / "drive", root / "drive" / "backup.json"
        self.target.mkdir()
        self.cluster.join("a")

        async def write(body):
            return self.cluster.submit(body, client="a/1/X")

        role = ExclusiveRole(EXTERNAL_SYNC_LEADER, "a", 1, self.cluster, write, lambda: self.cluster.now)
        self.conditions = ConditionRegistry(lambda: self.now)
        self.duties = DutyRegistry(self.conditions, lambda: self.now)
        self.sync = BackupScheduler(root, self.target, hours, role, lambda: self.now, self.duties)
        self.conditions.add_source(lambda: self.sync.missing_drive_conditions("a"))

    def poll(self, script: str = WRITER, beat=lambda: None) -> set[str]:
        self.monkeypatch.setattr(external_sync, "COMMAND", ("sh", "-c", script, "child"))
        asyncio.run(self.sync.back_up_if_due(beat))
        return self.wait(10)

    def wait(self, seconds: float) -> set[str]:
        """Let time pass; returns the reasons of the conditions."""
        for _ in range(int(seconds / 10)):
            self.now += 10
            self.conditions.refresh()
        return {condition.reason for condition in self.conditions.active}


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


def test_a_mistyped_folder_is_reported_when_its_first_backup_is_late(node):
    node.target.rmdir()
    assert node.poll() == {"Disconnected"}
    assert node.wait(2.1 * HOUR_S) == {"Disconnected", "Overdue"}


def test_nothing_is_written_without_the_drive_and_a_warning_follows_after_a_day(node):
    node.poll("true")
    node.target.rmdir()
    assert node.poll() == node.wait((MISSED_MAX - 1) * HOUR_S) == {"Disconnected"}
    assert not node.target.exists()
    assert node.wait(2 * HOUR_S) == {"Disconnected", "Overdue"}
    node.target.mkdir()
    assert not node.poll()
    assert node.head.exists()


def test_the_next_backup_follows_after_the_interval_even_across_a_restart(node):
    node.head.write_text("x")
    for expected in ("x", "xx", "xx", "xxx"):
        assert not node.wait(0.55 * HOUR_S)
        node.poll()
        assert node.head.read_text() == expected


def test_a_backup_that_fails_is_reported_and_tried_again_later(node):
    assert node.poll("echo the disk is full >&2; exit 1") == node.poll() == {"Failing"}
    assert node.conditions.active[0].message == "The backup is failing: the disk is full."
    node.wait(RETRY_S)
    assert not node.poll()


def test_a_temporary_cause_is_reported_only_if_it_lasts(node):
    assert not any(node.poll("exit 75") for _ in range(POSTPONED_MAX))
    assert node.poll("exit 75") == {"Failing"}


def test_a_drive_with_read_errors_is_not_taken_for_a_disconnected_one(node):
    with unreadable(node.target, can_stat=False):
        assert node.poll() == {"Failing"}


def test_a_child_that_hangs_is_stopped(node, monkeypatch):
    monkeypatch.setattr(external_sync, "BEAT_S", 0.001)
    assert node.poll("exec sleep 600") == {"Failing"}
    assert "no progress" in node.conditions.active[0].message


def test_a_drive_that_hangs_makes_the_backup_overdue(node, monkeypatch):
    released, reasons = threading.Event(), set()

    def beat():
        if not released.is_set():
            reasons.update(node.wait(2.1 * HOUR_S))
            released.set()

    monkeypatch.setattr(external_sync, "BEAT_S", 0.1)
    monkeypatch.setattr(external_sync, "exists", lambda _path: released.wait(60))
    assert (node.poll(beat=beat), reasons) == (set(), {"Overdue"})


def test_a_node_adds_its_games_although_others_keep_the_shared_backup_recent(node):
    node.wait(HOUR_S)
    node.head.write_text("other")
    os.utime(node.head, (node.now, node.now))
    node.poll()
    assert node.head.read_text() == "otherx"


def test_nodes_with_the_same_folder_write_one_after_the_other(node):
    node.cluster.join("b")
    node.cluster.do(TakeRole(role=EXTERNAL_SYNC_LEADER, node="b", session=1, lease_s=100.0))
    node.poll()
    assert not node.head.exists()
    node.cluster.now += 101
    node.poll()
    assert node.head.exists()
    assert EXTERNAL_SYNC_LEADER not in node.cluster.state.roles, "another one may write at once"


def test_the_writer_role_is_released_if_the_child_cannot_start(node, monkeypatch):
    monkeypatch.setattr(external_sync, "start_child_async", AsyncMock(side_effect=OSError("too many open files")))
    assert node.poll() == {"Failing"}
    assert EXTERNAL_SYNC_LEADER not in node.cluster.state.roles


class SlowChild:
    """Reports progress every 20 seconds, five times, and then hangs."""

    returncode = None

    async def start(self, *_, **__):
        self.stderr = self.print_progress()
        return self

    async def print_progress(self):
        for _ in range(5):
            await asyncio.sleep(20)
            yield b"\n"
        await asyncio.Event().wait()

    def kill(self):
        self.killed_at = loop_time()


@threadless
async def test_a_slow_copy_keeps_its_role_and_is_killed_only_after_its_progress_ends(node, monkeypatch):
    tasks_before = asyncio.all_tasks()
    child = SlowChild()
    holders = []

    def beat():
        node.cluster.advance(100)
        holders.append(node.cluster.state.roles.get(EXTERNAL_SYNC_LEADER))

    monkeypatch.setattr(external_sync, "start_child_async", child.start)
    monkeypatch.setattr(external_sync, "BEAT_S", 10)
    monkeypatch.setattr(external_sync, "SILENT_BEATS_MAX", 4)
    async with in_background(node.sync.service.run(beat)):
        await asyncio.sleep(150)
    assert 130 <= child.killed_at <= 140
    assert len(set(filter(None, holders))) > 1, "the lease is renewed"
    assert node.sync.service.progress_s > external_sync.POLL_S
    assert asyncio.all_tasks() == tasks_before


def test_the_deadline_grows_only_while_a_known_drive_is_disconnected(tmp_path, monkeypatch):
    node = Node(tmp_path, monkeypatch, hours=6)
    node.head.touch()
    os.utime(node.head, (node.now - 1, node.now - 1))
    node.poll()
    (duty,) = node.duties.statuses
    assert (duty.deadline_s, duty.last_success_at) == (7 * HOUR_S + 60, node.head.stat().st_mtime)
    node.target.rename(tmp_path / "unplugged")
    node.poll()
    assert node.duties.statuses[0].deadline_s == 29 * HOUR_S + 60


def test_an_old_backup_is_renewed_at_the_start_and_does_not_hide_a_failure(node):
    node.head.touch()
    node.now += HOUR_S / 2
    os.utime(node.head, (node.now - HOUR_S, node.now - HOUR_S))
    assert node.poll("exit 1") == node.poll() == {"Failing"}
