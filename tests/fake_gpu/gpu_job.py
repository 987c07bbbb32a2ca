"""`python -m tests.fake_gpu.gpu_job SPEC_FILE`: the shipped job, on the simulated GPUs in CUDA_VISIBLE_DEVICES."""

import json
import runpy
import sys
import time
from pathlib import Path

from tests.fake_gpu.driver import connect_visible


def plug_in(kind: str, exact_max: int = 0) -> None:
    """Give this process its GPUs. Modules that are imported afterwards measure speeds by the simulated clock."""
    if drivers := connect_visible(kind):
        from tests.fake_gpu.fake_torch import install  # once connected, so that loading torch takes time

        install(drivers, exact_max=exact_max)
        time.perf_counter = clock = drivers[0].clock
        from ringrift_core.jobs.runtime import training_gpu_priority

        # in real time, a lease would expire while the simulation waits for a loaded host
        vars(training_gpu_priority).update(time=clock, monotonic=clock, perf_counter=clock, sleep=drivers[0].sleep)


def main() -> None:
    """Run the job."""
    spec = Path(sys.argv[1])
    plug_in("distillation" if spec.parent.name.startswith("own-distillation") else json.loads(spec.read_text())["kind"])
    runpy.run_module("ringrift_core.jobs", run_name="__main__")


if __name__ == "__main__":
    main()
