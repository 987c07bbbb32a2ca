"""What a fork server loads ahead of its jobs, and how a job begins in a fork.

Loading must not start a thread or initialise CUDA. Libraries are imported inside the functions, because the server
first sets the variables that they read.
"""
# ruff: noqa: PLC0415

import gc
import sys
from importlib import import_module

from ringrift_core.config.environment import copy_environment

PRELOADED_MODULES = (
    "ringrift_core.jobs.__main__",
    "ringrift_core.jobs.canary",
    "ringrift_core.jobs.gauntlet_part",
    "ringrift_core.jobs.rating",
    "ringrift_core.jobs.training",
    "ringrift_core.jobs.verification",
    "ringrift_core.nn.autotune.inference_settings",
)


def import_job_modules() -> None:
    """Import the modules of the frequent kinds of job."""
    gc.disable()  # imports create many objects and little garbage
    for name in PRELOADED_MODULES:
        import_module(name)
    gc.freeze()  # a collection in a fork would otherwise copy every page that holds an object
    gc.enable()


def load_cached_kernels() -> None:
    """Load the kernels if all are compiled. Parallel ones are left out, since loading them starts a thread pool."""
    from ringrift_core.game.rules import jit
    from ringrift_core.kernel_cache import KernelSet, is_compiled

    if jit.COMPILED and is_compiled(KernelSet.ALL):
        for entry in jit.ENTRIES.values():
            if not entry.compiled.targetoptions.get("parallel"):
                entry.compiled.compile(entry.arguments)


def refresh_libraries() -> None:
    """In a fork, reseed the global random generators and read the numbers of threads from the environment again."""
    import numba
    import numpy as np
    import torch

    np.random.seed()  # noqa: NPY002
    torch.default_generator.seed()
    numba.config.reload_config()
    if threads := copy_environment().get("OMP_NUM_THREADS"):
        torch.set_num_threads(int(threads))


def run_forked_job(spec_path: str) -> int:
    """Do what `python -m ringrift_core.jobs SPEC` does, and return the exit code."""
    from ringrift_core.jobs.__main__ import main

    refresh_libraries()
    sys.argv[1:] = [spec_path]
    return main()
