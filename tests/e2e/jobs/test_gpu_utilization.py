"""A node with default settings keeps its simulated GPU busy; with one job per GPU it idles most of the time."""

import asyncio

import pytest

from tests.e2e.programs.loop_process import GAME
from tests.fake_gpu.node import playing_node
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.soak.measurements.simulated_gpu_node import NAME, busy_share
from tests.support.system.waiting import until

NO_TRAINING = {"training.trigger_threshold_games": 1_000_000, "training.distilled_size": None}
SAMPLE_S = 0.25  # simulated
SAMPLES = 240  # processes start four at a time, and their batches grow at first
CORES = 16  # as on a rented machine


@pytest.mark.parametrize(
    ("cores", "overrides", "full"), [(CORES, {}, True), (2, {"jobs.gpu_slots_per_device": 1}, False)]
)
def test_the_share_of_the_time_in_which_the_gpu_computes(tmp_path, cores, overrides, full):
    async def run() -> None:
        settings = {"node.cores": cores, **NO_TRAINING, **overrides}
        async with playing_node(tmp_path, gpu, GAME, settings, program="tests.fake_gpu.gpu_only_job") as pipeline:
            await until(lambda: any(job.device == gpu.uuid for job in pipeline.node.jobs.running.values()), limit_s=300)
            shares = [await busy_share(gpu, SAMPLE_S)]
            while len(shares) < (SAMPLES if full else 12) and shares[-1] < 0.9:
                shares.append(await busy_share(gpu, SAMPLE_S))
            assert full or len(gpu.device.contexts) == 1
            assert (shares[-1] >= 0.9) if full else (0 < shares[-1] < 0.5), shares

    with SimulatedGpu(tmp_path / "gpus", NAME) as gpu:
        asyncio.run(run())
