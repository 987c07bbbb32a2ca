"""A node with a GPU that only keeps time (tests/cards/): node, launcher, tuner and jobs are the shipped ones.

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

from config.environment import cache_dir, process_environment
from config.loading import load, parse_override
from config.yaml_file import Plain
from managers.pipeline import Pipeline
from managers.runtime.gpu_probe import GpuProbe
from managers.runtime.node_folder import NodeFolder
from managers.state.commands import AddNet, Promote
from managers.state.jobs import JobStatus
from managers.state.wording import job_reason
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry import ModelRegistry
from tests.cards.card_speed import CARDS
from tests.cards.shared_card import FOLDER, SeenCard, SharedCard, busy_share
from tests.e2e.test_loop_faults import World, node
from tests.unit.managers.fake_nvml import FakeNvml
from tests.unit.registry.nets import saved_net

UUID = "GPU-cccccccc-0000-0000-0000-000000000000"
NAME = "NVIDIA H100 PCIe"
NOW = datetime(2026, 1, 31, tzinfo=UTC)
BAD = {JobStatus.FAILED, JobStatus.LOST}


def plug_in(folder: Path) -> SharedCard:
    """Give this process the GPU; its driver is a fake."""
    card = SharedCard.plug_in(folder, UUID, NAME)
    (GpuProbe.__init__.__kwdefaults__ or {})["nvml"] = FakeNvml(SeenCard(card, CARDS[NAME].memory_bytes))
    return card


@asynccontextmanager
async def playing_node(folder: Path, game: str, asked: Mapping[str, Plain]) -> AsyncIterator[Pipeline]:
    """A node that plays with a net of size `small`; the GPU is in `folder`/cards."""
    kept, nets, cache = NodeFolder(folder / "node"), folder / "nets", folder / "cache"
    nets.mkdir()
    net = saved_net(nets, 1, key=ConfigKey.parse(game), size="small")
    version = ModelRegistry(kept.models).register(net.path, NOW)
    added = AddNet(
        game=game, sha256=net.sha256, size_bytes=version.size_bytes, arch=version.arch, version=1, parent=None
    )
    crown = Promote(game=game, candidate=net.sha256, expected=None, how="manual", reason="first")
    here = {"games": (game,), "node.node_id": "a", "node.data_dir": str(kept.root), "node.disk_floor_gb": 0}
    idle = load(environment={}, overrides={**here, "node.disable_local_tasks": True}).settings
    async with node(idle, World()) as pipeline:
        for body in (added, crown):
            assert (await pipeline.node.proposer("person").propose(body)).accepted
    cache.mkdir()  # the tuner measures this card anew
    (cache / "kernels").symlink_to(cache_dir() / "kernels")
    environment = {**process_environment(), FOLDER: str(folder / "cards"), "RINGRIFT_CACHE_DIR": str(cache)}
    world = World(command=(sys.executable, "-m", "tests.cards.card_job"), environment=environment)
    async with node(load(environment={}, overrides={**here, **asked}).settings, world, session=2) as pipeline:
        yield pipeline


async def watch(folder: Path, game: str, minutes: float, asked: Mapping[str, Plain]) -> bool:
    """Print a line per minute; returns whether all jobs went well."""
    card = plug_in(folder / "cards")
    async with playing_node(folder, game, asked) as pipeline:
        for minute in range(1, round(minutes) + 1):
            before, then = card.use(), time.monotonic()
            await asyncio.sleep(60)
            share = busy_share(before, card.use(), time.monotonic() - then)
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
    return 0 if asyncio.run(watch(given.folder, given.game, given.minutes, dict(given.set))) else 1


if __name__ == "__main__":
    sys.exit(main())
