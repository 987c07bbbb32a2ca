"""What a fork server loads, and what a forked job must not inherit."""

import sys
from importlib.util import find_spec
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from ringrift_core import kernel_cache
from ringrift_core.game.rules import jit
from ringrift_core.jobs import __main__ as job_main
from ringrift_core.jobs import preloading


def test_the_job_modules_are_imported_and_frozen_with_the_collector_off(monkeypatch):
    steps = []
    collector = SimpleNamespace(
        disable=lambda: steps.append("off"), freeze=lambda: steps.append("freeze"), enable=lambda: steps.append("on")
    )
    monkeypatch.setattr(preloading, "gc", collector)
    monkeypatch.setattr(preloading, "import_module", lambda name: steps.append(find_spec(name).name))
    preloading.import_job_modules()
    assert steps == ["off", *preloading.PRELOADED_MODULES, "freeze", "on"]


@pytest.mark.parametrize(
    ("uses_jit", "is_cached", "expected"), [(True, True, ["serial"]), (True, False, []), (False, True, [])]
)
def test_only_cached_kernels_without_threads_are_loaded(monkeypatch, uses_jit, is_cached, expected):
    loaded = []
    entries = {
        name: SimpleNamespace(arguments=name, compiled=SimpleNamespace(targetoptions=options, compile=loaded.append))
        for name, options in [("serial", {}), ("parallel", {"parallel": True})]
    }
    monkeypatch.setattr(jit, "ENTRIES", entries)
    monkeypatch.setattr(jit, "COMPILED", uses_jit)
    monkeypatch.setattr(kernel_cache, "is_compiled", lambda _: is_cached)
    preloading.load_cached_kernels()
    assert loaded == expected


def test_each_fork_has_its_own_spec_threads_and_random_numbers(monkeypatch):
    threads = []
    monkeypatch.setattr(torch, "set_num_threads", threads.append)
    monkeypatch.setattr(preloading, "copy_environment", lambda: {"OMP_NUM_THREADS": "3"})
    monkeypatch.setattr(sys, "argv", ["server", "--option"])
    monkeypatch.setattr(job_main, "main", lambda: 2)
    draws = set()
    for _ in range(2):
        with torch.random.fork_rng(devices=[]):
            np.random.seed(1)  # noqa: NPY002
            assert preloading.run_forked_job("job.json") == 2
            draws |= {np.random.random(), torch.rand(1, dtype=torch.float64).item()}  # noqa: NPY002
    assert len(draws) == 4
    assert (sys.argv, threads) == (["server", "job.json"], [3, 3])
