"""`python -m tests.fake_gpu.gpu_job SPEC_FILE`: the shipped job, on the simulated GPUs in CUDA_VISIBLE_DEVICES."""

import json
import os
import runpy
import sys
from functools import partialmethod
from pathlib import Path

from tests.fake_gpu.cost_model import SEARCH_S
from tests.fake_gpu.driver import FOLDER, connect_visible


def plug_in(kind: str, exact_max: int = 0) -> None:
    """Give this process its GPUs, and have it measure speeds by their clock."""
    drivers = connect_visible(kind)
    if not drivers:
        return
    # Imported once connected, so that the clock waits for it
    from ringrift_core.jobs.runtime import gpu_priority
    from ringrift_core.nn.autotune import result_cache, speed_measurement
    from ringrift_core.selfplay.slots.runner import ThreadRunner
    from tests.fake_gpu.fake_torch import install
    from tests.fake_gpu.thread_placement import search_on_cores

    install(drivers, exact_max=exact_max)
    clock = drivers[0].clock
    speed_measurement.perf_counter = clock
    # in real time, a lease would expire while the simulation waits for a loaded host
    vars(gpu_priority).update(time=clock, monotonic=clock, perf_counter=clock, sleep=drivers[0].sleep)
    result_cache.cache_dir = lambda: Path(os.environ[FOLDER])  # the tuner measures each simulated GPU anew
    search_on_cores()
    ThreadRunner.evaluate = partialmethod(evaluate_and_charge, ThreadRunner.evaluate, drivers[0])


def evaluate_and_charge(runner, evaluate, driver, evaluator, slots):
    """Evaluate a batch, and charge its searches. Several threads share them, and search while a batch is evaluated."""
    started = driver.clock()
    evaluated = evaluate(runner, evaluator, slots)
    search_s = SEARCH_S[runner.games.board.board_type] * len(evaluated)
    if runner._threads:
        search_s = max(0.0, search_s / len(runner._threads) - (driver.clock() - started))
    driver.compute(search_s)
    return evaluated


def main() -> None:
    """Run the job."""
    spec = Path(sys.argv[1])
    plug_in("distillation" if spec.parent.name.startswith("own-distillation") else json.loads(spec.read_text())["kind"])
    runpy.run_module("ringrift_core.jobs", run_name="__main__")


if __name__ == "__main__":
    main()
