"""A node with a simulated GPU (tests/cards/): node, launcher, tuner and jobs are the shipped ones.

`python -m tests.soak.card_node FOLDER --game hexagonal_2p --minutes 10 [--set PATH=VALUE]` plays there with a net of
size `small` and prints a JSON line per minute: the memory of the largest job, the judged positions, and how busy the
GPU was. Its exit code is 1 if a job failed.
"""

import argparse
import asyncio
import json
import sys
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path

import pytest

from config.environment import cache_dir, process_environment
from config.loading import load, parse_override
from config.yaml_file import Plain
from managers.jobs.gpu_grants import GpuGrants
from managers.pipeline import Pipeline
from managers.runtime.gpu_probe import GpuProbe
from managers.runtime.node_folder import NodeFolder
from managers.state.commands import AddNet, Promote
from managers.state.jobs import JobStatus
from managers.state.wording import job_reason
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from tests.cards.driver import FOLDER
from tests.cards.nvml import SimulatedNvml
from tests.cards.simulated_gpu import SimulatedGpu
from tests.e2e.test_loop_faults import World, node
from tests.unit.registry.nets import saved_net
from tests.waiting import until

NAME = "NVIDIA H100 PCIe"
GRANT_DEFAULTS = GpuGrants.__init__.__defaults__ or ()
BAD = {JobStatus.FAILED, JobStatus.LOST}


async def add_net(pipeline: Pipeline, folder: Path, game: str, size: str, label: int) -> str:
    """Add a net with random weights to the node in `folder`; returns its digest."""
    net = saved_net(folder, label, key=ConfigKey.parse(game), size=size)
    version = ModelRegistry(NodeFolder(folder / "node").models).register(net.path, datetime.now(UTC))
    net.path.unlink()
    command = AddNet(game=game, sha256=net.sha256, size_bytes=version.size_bytes, arch=size, version=label, parent=None)
    assert (await pipeline.node.proposer("person").propose(command)).accepted
    return net.sha256


@asynccontextmanager
async def playing_node(
    folder: Path,
    gpu: SimulatedGpu,
    game: str,
    overrides: Mapping[str, Plain],
    size: str = "small",
    program: str = "tests.cards.card_job",
) -> AsyncIterator[Pipeline]:
    """A node with this GPU and a champion of this size; `program` is the module of its jobs."""
    base = {"games": (game,), "node.node_id": "a", "node.data_dir": str(folder / "node"), "node.disk_floor_gb": 0}
    idle = load(environment={}, overrides={**base, "node.disable_local_tasks": True}).settings
    async with node(idle, World()) as pipeline:
        champion = await add_net(pipeline, folder, game, size, 1)
        promotion = Promote(game=game, candidate=champion, expected=None, how="manual", reason="first")
        assert (await pipeline.node.proposer("person").propose(promotion)).accepted
    cache = folder / "cache"
    cache.mkdir()  # the tuner measures this GPU anew
    (cache / "kernels").symlink_to(cache_dir() / "kernels")
    environment = {**process_environment(), FOLDER: str(gpu.folder), "RINGRIFT_CACHE_DIR": str(cache)}
    world = World(command=(sys.executable, "-m", program), environment=environment)
    clocked = [(lambda: gpu.device.now) if default is time.monotonic else default for default in GRANT_DEFAULTS]
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CUDA_VISIBLE_DEVICES", gpu.uuid)
        patch.setitem(GpuProbe.__init__.__kwdefaults__ or {}, "nvml", SimulatedNvml(gpu))
        patch.setattr(GpuGrants.__init__, "__defaults__", tuple(clocked))
        async with node(load(environment={}, overrides={**base, **overrides}).settings, world, session=2) as pipeline:
            yield pipeline


async def busy_share(gpu: SimulatedGpu, seconds: float) -> float:
    """The share of the next simulated seconds in which the GPU computes."""
    started_at, busy_s = gpu.device.now, gpu.device.busy_s
    await until(lambda: gpu.device.now >= started_at + seconds, limit_s=100 * seconds, poll_s=0.1)
    return (gpu.device.busy_s - busy_s) / (gpu.device.now - started_at)


async def watch(folder: Path, gpu: SimulatedGpu, game: str, minutes: float, overrides: Mapping[str, Plain]) -> bool:
    """Print a line per simulated minute; returns whether all jobs went well."""
    async with playing_node(folder, gpu, game, overrides) as pipeline:
        for minute in range(1, round(minutes) + 1):
            share = await busy_share(gpu, 60)
            finished = pipeline.consensus.state.jobs.finished.values()
            bad = [f"{job.id}: {job_reason(job)}" for job in finished if job.status in BAD]
            bad += [
                f"{it.id}: {job_reason(it)}" for it in pipeline.consensus.state.jobs.active.values() if job_reason(it)
            ]
            line = {
                "minute": minute,
                "jobs": len(pipeline.node.jobs.running),
                "largest_gb": round(
                    max((it.rss_bytes for it in pipeline.node.jobs.usage().values()), default=0) / 1e9, 2
                ),
                "judged": sum(int(str(it.progress.get("judged", 0))) for it in pipeline.node.jobs.running.values()),
                "busy": round(share, 3),
                "failed": bad,
            }
            print(json.dumps(line), flush=True)
        return not bad


def main() -> int:
    """Run it."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak.card_node")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--game", default="hexagonal_2p")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--set", action="append", default=[], type=parse_override)
    given = parser.parse_args()
    given.folder.mkdir(parents=True)
    with SimulatedGpu(given.folder / "gpus", NAME) as gpu:
        return 0 if asyncio.run(watch(given.folder, gpu, given.game, given.minutes, dict(given.set))) else 1


if __name__ == "__main__":
    sys.exit(main())
