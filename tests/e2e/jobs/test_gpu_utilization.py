"""A node with default settings adds selfplay processes until its simulated GPU or its cores are busy.

The host's speed decides which of the two is the limit, so `make gpu-sim` measures how busy the GPU gets.
"""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.e2e.programs.loop_process import GAME
from tests.fake_gpu.node import playing_node
from tests.fake_gpu.simulated_gpu import SimulatedGpu, cpu_time
from tests.soak.measurements.simulated_gpu_node import NAME, busy_share
from tests.support.system.waiting import until

NO_TRAINING = {"training.trigger_threshold_games": 1_000_000}
CORES = 8
GPU_BUSY = 0.9
CORES_BUSY = 0.7  # beside a GPU that is just below GPU_BUSY, processes wait for it a quarter of the time
SAMPLE_S = 1.0  # simulated
SAMPLES_MAX = 60  # processes start four at a time, and a slow host takes seconds to load PyTorch


@pytest.fixture
def gpu(tmp_path):
    with SimulatedGpu(tmp_path / "gpus", NAME) as gpu:
        yield gpu


@asynccontextmanager
async def selfplay_node(folder, gpu, overrides):
    """A node that does not train, from the moment at which its first job computes on the GPU."""
    async with playing_node(folder, gpu, GAME, NO_TRAINING | overrides) as pipeline:
        await until(lambda: any(job.device == gpu.uuid for job in pipeline.node.jobs.running.values()), limit_s=300)
        yield


async def sample_utilization(gpu):
    """The busy shares of the GPU and of the cores in the next sample; processes that are starting do not count."""
    pids = [process.pid for process in tuple(gpu.device.contexts) if process.kind == "selfplay" and process.finished]
    started_at, cpu_s = gpu.device.now, sum(map(cpu_time, pids))
    gpu_share = await busy_share(gpu, SAMPLE_S)
    return gpu_share, (sum(map(cpu_time, pids)) - cpu_s) / (gpu.device.now - started_at) / CORES


def test_selfplay_grows_until_the_gpu_or_the_cores_are_busy(tmp_path, gpu):
    async def run() -> None:
        samples = []
        async with selfplay_node(tmp_path, gpu, {"node.cores": CORES}):
            for _ in range(SAMPLES_MAX):
                gpu_share, core_share = await sample_utilization(gpu)
                samples.append(f"{gpu_share:.2f}/{core_share:.2f}")
                if gpu_share >= GPU_BUSY or core_share >= CORES_BUSY:
                    return
        pytest.fail(f"both stay idle; shares of GPU/cores: {' '.join(samples)}")

    asyncio.run(run())


def test_a_gpu_with_one_slot_has_one_process(tmp_path, gpu):
    async def run() -> None:
        async with selfplay_node(tmp_path, gpu, {"node.cores": 2, "jobs.gpu_slots_per_device": 1}):
            assert await busy_share(gpu, 3 * SAMPLE_S) > 0
            assert len(gpu.device.contexts) == 1

    asyncio.run(run())
