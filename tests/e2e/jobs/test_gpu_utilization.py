"""A node with default settings gives its simulated GPU one selfplay process, which has all cores."""

import asyncio

from ringrift_core.jobs.spec import read_spec
from tests.e2e.programs.loop_process import GAME
from tests.fake_gpu.node import playing_node
from tests.fake_gpu.simulated_gpu import SimulatedGpu
from tests.soak.measurements.simulated_gpu_node import NAME
from tests.support.system.waiting import until

SETTINGS = {"node.cores": 4, "training.trigger_threshold_games": 1_000_000, "training.distilled_size": None}


def test_one_process_computes_on_the_gpu_with_all_cores(tmp_path):
    async def run() -> None:
        async with playing_node(tmp_path, gpu, GAME, SETTINGS) as pipeline:
            running = pipeline.node.jobs.running.values()
            (playing,) = await until(lambda: [active for active in running if active.device == gpu.uuid], limit_s=300)
            assert [active.job.kind for active in running].count("selfplay") == 1
            assert len(gpu.device.contexts) == 1
            assert read_spec(pipeline.node.folder.job(playing.job.id) / "spec.json").threads == 4

    with SimulatedGpu(tmp_path / "gpus", NAME) as gpu:
        asyncio.run(run())
