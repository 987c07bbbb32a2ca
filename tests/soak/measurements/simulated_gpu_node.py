"""A node with a simulated GPU (tests/fake_gpu/): node, launcher, tuner and jobs are the shipped ones.

`python -m tests.soak.measurements.simulated_gpu_node FOLDER --game hexagonal_2p --minutes 10 [--set PATH=VALUE]` plays
there with a net of size `small` and prints a JSON line per minute: the memory of the largest job, the judged positions,
and how busy the GPU was. Its exit code is 1 if a job failed.
"""

import argparse
import asyncio
import json
import math
import sys
from collections.abc import Mapping
from pathlib import Path

from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.jobs import JobStatus
from ringrift_core.config.loading import parse_override
from ringrift_core.config.readers.strict_yaml import Plain
from tests.fake_gpu.node import playing_node
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.support.system.waiting import until

NAME = "NVIDIA H100 PCIe"
BAD = {JobStatus.FAILED, JobStatus.LOST}


async def busy_share(gpu: SimulatedGpu, seconds: float) -> float:
    """The share of the next simulated seconds in which the GPU computes."""
    started_at, busy_s = gpu.device.now, gpu.device.busy_s
    await until(lambda: gpu.device.now >= started_at + seconds, limit_s=300 + 100 * seconds, poll_s=0.1)
    return (gpu.device.busy_s - busy_s) / (gpu.device.now - started_at)


async def watch(folder: Path, gpu: SimulatedGpu, game: str, minutes: float, overrides: Mapping[str, Plain]) -> bool:
    """Print a line per simulated minute; returns whether all jobs went well."""
    async with playing_node(folder, gpu, game, overrides) as pipeline:
        for minute in range(1, math.ceil(minutes) + 1):
            share = await busy_share(gpu, 60 * min(1, minutes))
            finished = pipeline.consensus.state.jobs.finished.values()
            bad = [f"{job.id}: {describe_job_end_reason(job)}" for job in finished if job.status in BAD]
            bad += [
                f"{it.id}: {describe_job_end_reason(it)}"
                for it in pipeline.consensus.state.jobs.active.values()
                if describe_job_end_reason(it)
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
    parser = argparse.ArgumentParser(prog="python -m tests.soak.measurements.simulated_gpu_node")
    parser.add_argument("folder", type=Path)
    parser.add_argument("--game", default="hexagonal_2p")
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--set", action="append", default=[], type=parse_override)
    given = parser.parse_args()
    given.folder.mkdir(parents=True)
    with SimulatedGpu(given.folder / "gpus", NAME, host_cpu=True) as gpu:
        return 0 if asyncio.run(watch(given.folder, gpu, given.game, given.minutes, dict(given.set))) else 1


if __name__ == "__main__":
    sys.exit(main())
