"""A task that is cancelled while it starts or ends a child process leaves no process behind."""

import asyncio
import itertools
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from managers.serving.socket_process import open_socket_process
from p2p.consensus.process import handle
from p2p.consensus.process.handle import RaftChildProcess

READER = (sys.executable, "-S", "-c", "import os, sys; os.read(int(sys.argv[1]), 1)")


async def use_connected_process() -> None:
    async with open_socket_process((*READER, "0"), {}, None, 60.0):
        pass


async def use_raft_child() -> None:
    await (await RaftChildProcess.start()).stop()


class CancellingThreads(ThreadPoolExecutor):
    """Cancels a task when it asks for a thread for the n-th time, and is slow to begin."""

    def __init__(self, task: asyncio.Task, call: int) -> None:
        super().__init__(1)
        self._task, self._calls_left = task, itertools.count(call - 1, -1)

    def submit(self, work, /, *arguments):
        if next(self._calls_left) == 0:
            self._task.cancel()
            super().submit(time.sleep, 0.05)
        return super().submit(work, *arguments)


@pytest.mark.parametrize("use", [use_connected_process, use_raft_child])
@pytest.mark.parametrize("call", [1, 2], ids=["starting", "ending"])
def test_the_process_is_reaped_before_the_cancelled_task_ends(use, call: int, monkeypatch: pytest.MonkeyPatch):
    started: list[subprocess.Popen] = []
    popen = subprocess.Popen
    monkeypatch.setattr(handle, "COMMAND", READER)
    monkeypatch.setattr(
        subprocess, "Popen", lambda *words, **rest: started.append(popen(*words, **rest)) or started[-1]
    )

    async def run() -> None:
        task = asyncio.ensure_future(use())
        asyncio.get_running_loop().set_default_executor(CancellingThreads(task, call))
        await asyncio.wait({task})
        assert (task.cancelled(), [it.returncode for it in started]) == (True, [0])

    asyncio.run(run())
