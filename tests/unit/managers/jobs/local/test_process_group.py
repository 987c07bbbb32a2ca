"""The processes of a job, and those that the kernel has ended for lack of memory."""

import errno
import os
import shutil
import signal
import subprocess

import pytest

from managers.jobs.local import process_group
from managers.jobs.local.process_group import OOM_RECENT_S, OomKillDetector, _read_parent_pid
from managers.state.ports import LaunchError, LaunchMemoryError


class Kernel:
    """Its count, and the time."""

    count, now = 3, 100.0

    def kills(self) -> OomKillDetector:
        return OomKillDetector(lambda: self.count, lambda: self.now)


def test_only_a_count_that_has_just_risen_shows_that_memory_ran_out():
    kernel = Kernel()
    kills = kernel.kills()
    assert not kills.has_recent_kill(), "those before the first look are of others"
    kernel.count += 1
    kills.poll()  # a sample may come between the signal and the end of the process
    kernel.now += OOM_RECENT_S / 2
    assert kills.has_recent_kill()
    kernel.now += OOM_RECENT_S
    assert not kills.has_recent_kill()


def test_the_parent_of_a_process_is_read_whatever_its_name(tmp_path):
    program = tmp_path / "a) R 1 (b"
    program.symlink_to(shutil.which("sh"))
    with subprocess.Popen([program, "-c", "read line"], stdin=subprocess.PIPE) as child:
        assert _read_parent_pid(child.pid) == os.getpid()


@pytest.mark.parametrize(("number", "expected"), [(errno.ENOMEM, LaunchMemoryError), (errno.EAGAIN, LaunchError)])
def test_a_start_that_fails_for_lack_of_memory_has_its_own_error(monkeypatch, number, expected):
    def refuse(*_args, **_options):
        raise OSError(number, "refused")

    monkeypatch.setattr(process_group, "start_child", refuse)
    with pytest.raises(LaunchError, match="cannot be started") as raised:
        process_group.ProcessGroup(["job"], {process_group.JOB_MARK_VAR: "mark"})
    assert raised.type is expected


def test_a_group_ends_with_its_leader_and_is_not_signalled_once_reaped(monkeypatch):
    swept_marks = []
    signals = []
    monkeypatch.setattr(process_group, "kill_env_marked_processes", swept_marks.extend)
    monkeypatch.setattr(os, "killpg", lambda _group, number: signals.append(number))
    group = process_group.ProcessGroup(["/bin/sh", "-c", "exit 3"], {process_group.JOB_MARK_VAR: "mark"})

    assert group.wait().status == 3
    group.signal(signal.SIGTERM)
    group.close()
    assert swept_marks == ["mark"]
    assert signals == [signal.SIGKILL]
    assert (group.stdout.closed, group.stderr.closed) == (True, True)
