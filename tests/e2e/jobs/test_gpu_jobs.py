"""A node with two GPUs: its jobs compute on those that they were granted, and a grant that is dropped is found.

The driver is a fake NVML, the devices are those of tests/e2e/programs/fake_gpu_job.py; node, launcher and jobs are the
shipped ones.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from managers.jobs.job_manager import ActiveJob
from managers.jobs.local.environment import build_job_environment
from managers.machine.gpu_probe import GpuProbe
from managers.machine.node_folder import NodeFolder
from managers.pipeline import Pipeline
from managers.state.commands import AddNet, Enqueue, Promote
from managers.state.ports import LaunchRequest
from managers.state.records.tasks import TrainingTask
from ringrift_core.registry import ModelRegistry
from ringrift_core.selfplay.shard_io import write_shard
from tests.e2e.faults.test_loop_faults import LoopFaults, node
from tests.e2e.programs.loop_process import GAME, tiny
from tests.support.builders.played_games import played_games, shard_metadata
from tests.support.system.waiting import until
from tests.unit.managers.fake_nvml import FakeGpu, FakeNvml
from tests.unit.registry.nets import saved_net

A, B = "GPU-aaaaaaaa-0000-0000-0000-000000000000", "GPU-bbbbbbbb-0000-0000-0000-000000000000"
NOW = datetime(2026, 1, 31, tzinfo=UTC)


@asynccontextmanager
async def node_with_net(tmp_path: Path, cores: int) -> AsyncIterator[tuple[Pipeline, str]]:
    """A node with two GPUs that plays with a champion, and the champion."""
    folder, nets = NodeFolder(tmp_path / "node"), tmp_path / "nets"
    nets.mkdir()
    net = saved_net(nets, 1)
    version = ModelRegistry(folder.models).register(net.path, NOW)
    write_shard(folder.shards(GAME), played_games(GAME, 16, 1), shard_metadata(GAME, created_at=NOW))
    added = AddNet(
        game=GAME, sha256=net.sha256, size_bytes=version.size_bytes, arch=version.arch, version=1, parent=None
    )
    crown = Promote(game=GAME, candidate=net.sha256, expected=None, how="manual", reason="first")
    async with node(tiny(folder.root, {"node.disable_local_tasks": True}), LoopFaults()) as idle:
        for body in (added, crown):
            assert (await idle.node.proposer("person").propose(body)).accepted
    asked = {"node.cores": cores, "jobs.stop_seconds": 1, "training.trigger_threshold_games": 9999}
    world = LoopFaults(command=(sys.executable, "-m", "tests.e2e.programs.fake_gpu_job"))
    async with node(tiny(folder.root, asked), world, session=2) as pipeline:
        yield pipeline, net.sha256


@pytest.fixture(autouse=True)
def two_gpus(monkeypatch: pytest.MonkeyPatch) -> None:
    """The driver knows two."""
    nvml = FakeNvml(FakeGpu(uuid=A), FakeGpu(uuid=B))
    defaults = GpuProbe.__init__.__kwdefaults__ or {}
    monkeypatch.setitem(defaults, "nvml", nvml)
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)


def computing(pipeline: Pipeline, kind: str) -> list[ActiveJob]:
    """The jobs of a kind whose nets have computed."""
    return [it for it in pipeline.node.jobs.running.values() if it.job.kind == kind and it.device]


def test_selfplay_computes_on_both_gpus_and_training_on_one(tmp_path: Path):
    async def run() -> None:
        async with node_with_net(tmp_path, 2) as (pipeline, net):
            await until(lambda: {A, B} <= {it.device for it in computing(pipeline, "selfplay")})
            task = TrainingTask(
                game=GAME,
                parent=net,
                seed=1,
                steps=200,
                batch=4,
                rows_made=10**6,
                games_made=16,
                max_age_hours=0,
                precision="fp32",
            )
            assert (await pipeline.node.jobs.run_training(Enqueue(task=task, priority=99))).accepted
            (training,) = await until(lambda: computing(pipeline, "training"))
            assert training.device in {A, B}
            for it in pipeline.node.jobs.running.values():
                assert it.device in {"", it.gpu_name or "cpu"}
            assert pipeline.node.jobs.device_mismatch == ""

    asyncio.run(run())


def test_a_grant_that_is_dropped_on_the_way_is_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """One job has a PyTorch that knows no GPU, the other one's environment was made without the variable."""

    def dropping(inherited: Mapping[str, str], order: LaunchRequest, mark: str) -> dict[str, str]:
        made = build_job_environment(inherited, order, mark)
        if order.gpu == A:
            return made | {"RINGRIFT_PLANTED": "cpu-torch"}
        return {name: value for name, value in made.items() if name != "CUDA_VISIBLE_DEVICES"}

    monkeypatch.setattr("managers.jobs.local.launcher.build_job_environment", dropping)

    async def run() -> None:
        async with node_with_net(tmp_path, 2) as (pipeline, _):
            gpus = pipeline.node.jobs.gpus
            await until(lambda: gpus.problem.startswith("GPU 0 cannot be used by PyTorch: install a CUDA build"))
            (astray,) = await until(lambda: [it for it in computing(pipeline, "selfplay") if it.gpu == 1])
            assert astray.device_mismatch == f"it was granted {B} but is running on {A}"

    asyncio.run(run())
