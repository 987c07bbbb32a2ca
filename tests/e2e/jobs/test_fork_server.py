"""Real jobs from a real fork server behave like new processes. The checks share one server, which is slow to start."""

import asyncio
import json
import logging
import os
import signal

import psutil
import pytest
import torch

from managers.jobs.fork_server import linux
from managers.jobs.fork_server.client import FREE_BYTES_MIN, ForkServerClient
from managers.jobs.local.launcher import JOB_COMMAND, LocalLauncher, WatchdogAndLogSettings
from managers.state.ports import ExitCause, LaunchRequest
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from tests.support.builders.training_shards import KEY, games, shard
from tests.support.system.waiting import DEADLINE_S, until

pytestmark = pytest.mark.skipif(not linux.is_supported(), reason="a fork server needs Linux")


class Node:
    def __init__(self, folder):
        self.folder = folder
        self.client = ForkServerClient(monotonic=lambda: 0.0, get_free_bytes=lambda: FREE_BYTES_MIN)
        settings = WatchdogAndLogSettings(sample_s=0.2)
        self.launcher = LocalLauncher(folder / "jobs", folder / "logs", settings, fork_client=self.client)

    async def start(self, name, fields, **options):
        spec = {"game": str(KEY), "seed": 1, "out": str(self.folder / name), **fields}
        content = json.dumps(spec).encode()
        request = LaunchRequest(name, 1, spec["kind"], content, self.folder / "jobs" / name, **options)
        return await self.launcher.start(request)

    async def play(self, name, **options):
        return await self.start(name, {"kind": "selfplay", "model": "heuristic", "slots": 2}, **options)

    async def train(self, name):
        data = {"data": [str(self.folder / "shards")], "max_age_hours": 0}
        settings = {"size": "nano", "steps": 3, "batch": 8, "precision": "fp32"}
        job = await self.start(name, {"kind": "training", **data, **settings}, cores=2)
        job_exit = await job.wait()
        assert job_exit.cause is ExitCause.DONE, job_exit
        return load_checkpoint(self.folder / name / "candidate.pth").net.state_dict()


async def check_identity_and_endings(node):
    job = await node.play("killed", gpu="GPU-1")
    process = psutil.Process(job.pid)
    assert "libtorch" in str(process.memory_maps())  # a new process would play without it
    assert process.cmdline() == [*JOB_COMMAND, str(job.request.folder / "spec.json")]
    assert process.environ()["CUDA_VISIBLE_DEVICES"] == "GPU-1"
    assert process.ppid() == os.getpid()
    os.killpg(job.pid, signal.SIGKILL)
    assert (await job.wait()).cause is ExitCause.KILLED

    job = await node.play("large", memory_bytes_max=1)
    assert (await job.wait()).cause is ExitCause.MEMORY

    job = await node.start("invalid", {"kind": "selfplay", "game": "chess_2p"})
    assert (await job.wait()).code == 2
    assert "error: unknown game" in (node.folder / "logs/invalid.log").read_text()


def test_forks_behave_like_new_processes_and_never_run_stale_code(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr("managers.jobs.fork_server.client.START_DELAY_S", 0)
    shard(tmp_path / "shards", games(count=8, seed=1))
    earlier_children = set(psutil.Process().children())

    async def work():
        node = Node(tmp_path)
        async with asyncio.timeout(3 * DEADLINE_S), node.launcher:
            fresh_weights = await node.train("fresh")
            await until(lambda: node.client.is_ready)
            torch.testing.assert_close(await node.train("forked"), fresh_weights, rtol=0, atol=0)
            await check_identity_and_endings(node)

            # An upgrade ends the server, but not the jobs that it has forked.
            survivor = await node.play("survivor")
            assert node.client.is_ready
            (tmp_path / "numpy-99.dist-info").mkdir()
            upgraded = await node.play("upgraded")
            assert "the installed code has changed" in caplog.text
            assert "libtorch" not in str(psutil.Process(upgraded.pid).memory_maps())
            await upgraded.stop(0)

            await anext(survivor.reports())
            await survivor.stop(DEADLINE_S)
            job_exit = await survivor.wait()
            assert (job_exit.cause, job_exit.code) == (ExitCause.STOPPED, 0)
            assert job_exit.cpu_s > 0

    asyncio.run(work())
    assert set(psutil.Process().children()) <= earlier_children
