"""Fixtures for local clusters without real processes."""

import asyncio
import signal

import pytest

from p2p.local_cluster import child_process, watchdog
from tests.unit.p2p.local_cluster.fake_processes import FakeProcess

FIRST_PID = 10**9  # higher than that of any real process


@pytest.fixture
def processes(monkeypatch):
    """The fake processes that have been started, in order."""
    started = []

    async def start(*command, env, **_):
        started.append(FakeProcess(FIRST_PID + len(started), command, env))
        return started[-1]

    def kill(pid):
        process = started[pid - FIRST_PID]
        assert process.returncode is None, "the id of an ended process may belong to another one"
        process.exit(-signal.SIGKILL)

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start)
    for module in (child_process, watchdog):
        monkeypatch.setattr(module, "kill_process_tree", kill)
    return started
