"""Killing a process leaves none of its descendants."""

from types import SimpleNamespace

import psutil

from p2p.local_cluster import child_process
from p2p.local_cluster.child_process import describe_exit_code, kill_process_tree, node_environment


def test_a_tree_is_suspended_before_it_is_killed_and_a_vanished_child_is_skipped(monkeypatch):
    steps = []

    class Process:
        def __init__(self, pid):
            self.pid = pid

        def suspend(self):
            steps.append(f"suspend {self.pid}")

        def children(self, recursive):
            return [Process("vanished"), Process("job")]

        def kill(self):
            if self.pid == "vanished":
                raise psutil.Error
            steps.append(f"kill {self.pid}")

    monkeypatch.setattr(child_process, "psutil", SimpleNamespace(Process=Process, Error=psutil.Error))
    monkeypatch.setattr(
        child_process, "os", SimpleNamespace(killpg=lambda pid, _: steps.append(f"kill group of {pid}"))
    )
    kill_process_tree("node")
    assert steps == ["suspend node", "kill node", "kill job", "kill group of node"]


def test_an_exit_is_described_by_its_code_or_signal():
    assert list(map(describe_exit_code, (0, -15, -999))) == ["exit code 0", "signal SIGTERM", "signal 999"]


def test_a_local_node_inherits_no_secrets():
    environment = node_environment({"HOME": "/home", "VAST_API_KEY": "secret", "RINGRIFT_ADMIN_TOKEN": "secret"})
    assert environment["HOME"] == "/home"
    assert "secret" not in environment.values()
