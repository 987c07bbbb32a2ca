"""A real node with a simulated GPU."""

import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from managers.deciders.learning.rating_scheduler import RatingScheduler
from managers.jobs.gpu.allocator import GpuAllocator
from managers.machine.gpu_probe import GpuProbe
from managers.machine.node_folder import NodeFolder
from managers.pipeline import Pipeline
from managers.state.commands import AddNet, Promote
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.loading import load_settings
from ringrift_core.config.readers.strict_yaml import Plain
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from tests.e2e.faults.test_loop_faults import LoopFaults, node
from tests.fake_gpu.driver import FOLDER
from tests.fake_gpu.nvml import SimulatedNvml
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.unit.registry.nets import saved_net

GRANT_DEFAULTS = GpuAllocator.__init__.__defaults__ or ()


async def add_net(pipeline: Pipeline, folder: Path, game: str, size: str, label: int) -> str:
    """Add a net with random weights to the node in `folder`; returns its digest."""
    net = saved_net(folder, label, key=ConfigKey.parse(game), size=size)
    version = ModelRegistry(NodeFolder(folder / "node").models).register(net.path, datetime.now(UTC))
    net.path.unlink()
    arch: dict[str, Any] = {"arch": size} if "arch" in AddNet.model_fields else {}
    command = AddNet(game=game, sha256=net.sha256, size_bytes=version.size_bytes, version=label, parent=None, **arch)
    assert (await pipeline.node.proposer("person").propose(command)).accepted
    return net.sha256


@asynccontextmanager
async def playing_node(
    folder: Path,
    gpu: SimulatedGpu,
    game: str,
    overrides: Mapping[str, Plain],
    size: str = "small",
    program: str = "tests.fake_gpu.gpu_job",
) -> AsyncIterator[Pipeline]:
    """A node with this GPU and a champion of this size; `program` is the module of its jobs."""
    base = {"games": (game,), "node.node_id": "a", "node.data_dir": str(folder / "node"), "node.disk_floor_gb": 0}
    idle = load_settings(environment={}, overrides={**base, "node.disable_local_tasks": True}).settings
    async with node(idle, LoopFaults()) as pipeline:
        champion = await add_net(pipeline, folder, game, size, 1)
        promotion = Promote(game=game, candidate=champion, expected=None, how="manual", reason="first")
        assert (await pipeline.node.proposer("person").propose(promotion)).accepted
    environment = {**copy_environment(), FOLDER: str(gpu.folder)}
    world = LoopFaults(command=(sys.executable, "-m", program), environment=environment)
    clocked = [(lambda: gpu.device.now) if default is time.monotonic else default for default in GRANT_DEFAULTS]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CUDA_VISIBLE_DEVICES", gpu.uuid)
        patch.setitem(GpuProbe.__init__.__kwdefaults__ or {}, "nvml", SimulatedNvml(gpu))
        patch.setattr(RatingScheduler, "needs_rating", lambda *_: False)  # a rating would take the place of selfplay
        patch.setattr(GpuAllocator.__init__, "__defaults__", tuple(clocked))
        async with node(
            load_settings(environment={}, overrides={**base, **overrides}).settings, world, session=2
        ) as pipeline:
            yield pipeline
