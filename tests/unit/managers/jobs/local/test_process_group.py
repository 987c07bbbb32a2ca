"""The processes of a job, and those that the kernel has ended for lack of memory."""

import os
import shutil
import subprocess

from managers.jobs.local.process_group import OOM_RECENT_S, OomKillDetector, _read_parent_pid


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
