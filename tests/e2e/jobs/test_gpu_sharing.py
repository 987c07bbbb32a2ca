"""A short tests/soak/gpu_sharing.py, with the same limits: one run on a node with 8 GiB and 12 cores."""

import asyncio

from tests.soak.gpu_sharing import MACHINES, Scenario, measure

NETS = 9  # the GPU idles while selfplay and training start, which must be a small part of the test


def test_training_has_priority_on_a_gpu_that_stays_busy(tmp_path):
    scenario = Scenario(*MACHINES["8GiB-12"], runs=1, nets=NETS, overrides={"training.distilled_size": None})
    result = asyncio.run(measure(tmp_path, scenario))
    assert not result.faults(scenario), result
