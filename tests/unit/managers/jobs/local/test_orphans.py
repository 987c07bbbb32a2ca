"""Which processes belong to a job and how they are ended, on a simulated process table."""

import os
from dataclasses import dataclass
from signal import SIGKILL, SIGTERM
from types import SimpleNamespace

import psutil
import pytest

from managers.jobs.local import orphans, process_group
from managers.jobs.local.process_group import JOB_MARK_VAR, ProcessUsage
from managers.state.ports import LeftoverJob

MARK = "m" * 32
NODE_PID = 5


@dataclass
class FakeProcess:
    pid: int
    group: int
    mark: str = MARK
    ignored_signals: tuple = ()
    killed_by: int | None = None

    def receive(self, number):
        if self.killed_by is None and number not in self.ignored_signals:
            self.killed_by = number

    def kill(self):
        self.receive(SIGKILL)

    def status(self):
        return psutil.STATUS_ZOMBIE if self.killed_by else psutil.STATUS_RUNNING

    def is_running(self):
        return True  # as for psutil, even a zombie

    def environ(self):
        return {JOB_MARK_VAR: self.mark}

    def create_time(self):
        return 1000.0

    def cmdline(self):
        return ["python", "/moved/spec.json"]

    def ppid(self):
        return NODE_PID

    def memory_info(self):
        return SimpleNamespace(rss=100)

    def cpu_times(self):
        return SimpleNamespace(user=1, system=2, children_user=4, children_system=8)


class FakeKernel:
    """Stands in for the modules `os`, `time` and `psutil`."""

    Error = psutil.Error
    STATUS_ZOMBIE = psutil.STATUS_ZOMBIE
    WNOHANG = os.WNOHANG
    LINUX = False

    def __init__(self):
        self.processes = {}
        self.Process = self.processes.__getitem__
        self.pids = self.processes.keys
        self.getpid = lambda: NODE_PID
        self.getpgrp = lambda: NODE_PID
        self.reaped = set()
        self.now = 0.0
        self.boot_id = "boot"

    def spawn(self, pid, group=None, **options):
        self.processes[pid] = FakeProcess(pid, group or pid, **options)
        return self.processes[pid]

    def getpgid(self, pid):
        return self.processes[pid].group

    def killpg(self, group, number):
        for process in self.processes.values():
            if process.group == group:
                process.receive(number)

    def waitpid(self, pid, _options):
        self.reaped.add(pid)

    def monotonic(self):
        return self.now

    def sleep(self, seconds):
        self.now += seconds


@pytest.fixture
def kernel(monkeypatch):
    kernel = FakeKernel()
    for module in (orphans, process_group):
        monkeypatch.setattr(module, "os", kernel)
        monkeypatch.setattr(module, "psutil", kernel)
    monkeypatch.setattr(process_group, "time", kernel)
    monkeypatch.setattr(orphans, "read_boot_id", lambda: kernel.boot_id)
    return kernel


def sweep(folder, pid=10):
    record = orphans.JobPidRecord(
        name="j1", fence=3, mark=MARK, spec="/moved/spec.json", boot_id="boot", pid=pid, started=1000.0
    )
    orphans.write_pid_record(folder, record)
    return orphans.kill_orphaned_jobs([folder], grace_s=3.0)


@pytest.mark.parametrize("boot_id", ["boot", ""])
def test_leftovers_get_their_grace_before_sigkill_and_other_processes_are_spared(kernel, tmp_path, boot_id):
    kernel.boot_id = boot_id
    kernel.spawn(10)
    kernel.spawn(11, ignored_signals=(SIGTERM,))
    kernel.spawn(12, mark="another job")

    assert sweep(tmp_path) == [LeftoverJob("j1", 3, (10, 11), ended=True)]
    assert [process.killed_by for process in kernel.processes.values()] == [SIGTERM, SIGKILL, None]
    assert kernel.now == pytest.approx(3.0, abs=0.1)
    assert not (tmp_path / orphans.RECORD_FILE).exists()


def test_the_record_of_a_process_that_cannot_be_killed_stays(kernel, tmp_path, caplog):
    kernel.spawn(10, ignored_signals=(SIGTERM, SIGKILL))

    assert sweep(tmp_path) == [LeftoverJob("j1", 3, (10,), ended=False)]
    assert kernel.now <= 3.0 + orphans.END_S
    assert (tmp_path / orphans.RECORD_FILE).exists()
    assert "cannot be stopped" in caplog.text


def test_a_node_never_signals_itself_or_its_own_group(kernel, tmp_path):
    node = kernel.spawn(NODE_PID)
    assert sweep(tmp_path, pid=NODE_PID) == []

    kernel.spawn(10, group=NODE_PID)
    sweep(tmp_path)
    assert node.killed_by is None


def test_marked_processes_are_killed_and_reaped_in_any_group(kernel):
    kernel.spawn(10)
    kernel.spawn(11, mark="another job")
    kernel.spawn(12, mark="")

    process_group.kill_env_marked_processes({MARK})
    assert kernel.reaped == {10}
    assert [process.pid for process, _ in process_group.iter_env_marked_processes()] == [11]


def test_usage_sums_the_processes_of_each_job_and_their_ended_children(kernel):
    kernel.spawn(10)
    kernel.spawn(11, group=10)
    kernel.spawn(20)
    assert process_group.sample_job_usage([10, 20]) == {10: ProcessUsage(200, 30), 20: ProcessUsage(100, 15)}
