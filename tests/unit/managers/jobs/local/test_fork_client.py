"""When a node keeps a fork server, what it does if the server fails, and when a server must not fork."""

import logging
import os

import psutil
import pytest

from managers.jobs.fork_server import linux
from managers.jobs.fork_server.client import (
    FREE_BYTES_MIN,
    IDLE_S,
    RETRY_S,
    START_DELAY_S,
    ForkServerClient,
    create_fork_client,
)
from managers.jobs.fork_server.fork_safety import require_forkable, stamp_installed_code
from managers.jobs.fork_server.protocol import CODE_CHANGED
from managers.jobs.local.launcher import JOB_COMMAND, SLURM_COMMAND
from managers.jobs.local.process_group import JOB_MARK_VAR
from ringrift_core.errors import PreconditionError
from tests.support.system.waiting import wait_until

pytestmark = pytest.mark.skipif(not linux.is_supported(), reason="a fork server needs Linux")


class Node:
    """A client whose server refuses the first request with the text in $REFUSAL."""

    def __init__(self):
        self.now = 0.0
        self.free_bytes = FREE_BYTES_MIN
        self._earlier_children = set(psutil.Process().children())
        command = ["sh", "-c", 'printf ready >&0; head -c 1; printf "$REFUSAL" >&0']
        self.client = ForkServerClient(command, lambda: self.now, lambda: self.free_bytes)

    def has_server_after(self, seconds, *, has_jobs=True):
        for _ in range(10):
            self.now += seconds / 10
            self.client.maintain(has_jobs=has_jobs)
        return bool(set(psutil.Process().children()) - self._earlier_children)

    def wait_until_ready(self):
        wait_until(lambda: self.has_server_after(START_DELAY_S) and self.client.is_ready)

    def fork(self):
        return self.client.fork("spec.json", {JOB_MARK_VAR: f"fork-client-{os.getpid()}"})


@pytest.fixture
def node(caplog):
    caplog.set_level(logging.INFO)
    node = Node()
    yield node
    node.client.stop()


def test_only_a_busy_node_has_a_server(node):
    assert not node.has_server_after(IDLE_S, has_jobs=False)
    assert not node.has_server_after(START_DELAY_S / 2)
    assert node.fork() is None
    assert node.has_server_after(START_DELAY_S)
    assert node.has_server_after(IDLE_S / 2, has_jobs=False)
    assert not node.has_server_after(IDLE_S / 2, has_jobs=False)


def test_the_server_gives_way_when_memory_is_short(node, caplog):
    node.wait_until_ready()
    node.free_bytes -= 1
    assert not node.has_server_after(0)
    assert caplog.text.count("too little memory") == 1


@pytest.mark.parametrize("refusal", ["", "planted"])
def test_a_failed_server_is_reported_and_replaced_after_a_pause(node, caplog, monkeypatch, refusal):
    monkeypatch.setenv("REFUSAL", refusal)
    node.wait_until_ready()
    assert node.fork() is None
    assert caplog.records[-1].levelno == logging.WARNING
    assert caplog.messages[-1].endswith(refusal or "the server has exited")
    assert not node.has_server_after(RETRY_S / 2)
    assert node.has_server_after(RETRY_S / 2)


def test_a_stale_server_is_replaced_at_once(node, monkeypatch):
    monkeypatch.setenv("REFUSAL", CODE_CHANGED.decode())
    node.wait_until_ready()
    assert node.fork() is None
    assert not node.client.is_ready
    assert node.has_server_after(0)


def test_forks_stand_in_only_for_the_plain_job_command():
    assert create_fork_client(JOB_COMMAND) is not None
    assert create_fork_client(SLURM_COMMAND) is None


def test_an_edited_source_file_changes_the_stamp(tmp_path):
    (tmp_path / "module.py").write_text("old")
    stamp = stamp_installed_code(tmp_path)
    assert stamp_installed_code(tmp_path) == stamp
    (tmp_path / "module.py").write_text("newer")
    assert stamp_installed_code(tmp_path) != stamp


@pytest.mark.parametrize(("entry", "reason"), [("task/2", "thread"), ("fd/3", "GPU")])
def test_a_process_with_threads_or_a_gpu_must_not_fork(tmp_path, entry, reason):
    (tmp_path / "task/1").mkdir(parents=True)
    (tmp_path / "fd").mkdir()
    require_forkable(tmp_path)
    (tmp_path / entry).symlink_to("/dev/nvidia0")
    with pytest.raises(PreconditionError, match=reason):
        require_forkable(tmp_path)
