"""What all tests share: one thread each, their tier and order, and little time spent on garbage."""

import gc
import os
import sys
from collections import Counter
from pathlib import Path

import pytest
from hypothesis import settings

from managers.jobs.fork_server import linux
from ringrift_core.config.environment import disable_openmp_spinning
from tests.forkserver.plugin import ForkServerPlugin
from tests.support.system.skips import summarize_skips
from tests.tiers.cost_table import BUDGETS_CPU_S, file_of, read_table, tier_of
from tests.tiers.cpu_meter import CpuMeter

TESTS = Path(__file__).parent
JOB_NICE = 10  # as in ringrift_core/system/cpu_priority.py, which is not imported before the variables below are set

for key in ("VAST_API_KEY", "RUNPOD_API_KEY"):  # no test may spend the money of who runs it
    os.environ.pop(key, None)
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(TESTS / "quick_exit"))))
disable_openmp_spinning()  # here and in child processes: threads that spin take the cores from other tests
os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # or ONNX Runtime reports to its makers
os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
if "PYTEST_XDIST_WORKER" in os.environ:  # or the jobs of one test would get a tenth of the time that other tests get
    os.nice(max(0, JOB_NICE - os.nice(0)))

settings.register_profile("busy machine", deadline=None)
settings.load_profile("busy machine")


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Modules and tests stay to the end: a garbage collection that looks at them takes more than half a second."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_addoption(parser):
    parser.addoption("--tier", choices=list(BUDGETS_CPU_S), help="run only this tier of tests/tiers/costs.csv")
    parser.addoption("--cost-log", type=Path, help="append what each test costs to this file")
    parser.addoption("--fresh-processes", action="store_true", help="start no process through tests/forkserver")


def pytest_configure(config):
    meter = None
    if log := config.getoption("cost_log"):
        meter = CpuMeter(log.absolute())
        config.pluginmanager.register(meter)
    if linux.is_supported() and not config.getoption("fresh_processes"):
        config.pluginmanager.register(ForkServerPlugin(meter), "forkserver")


def pytest_collection_modifyitems(config, items):
    """Keep the tests of the chosen tier. The longest files run first, so that the workers end together."""
    table = read_table()
    if tier := config.getoption("tier"):
        config.hook.pytest_deselected(items=[item for item in items if tier_of(item.nodeid, table) != tier])
        items[:] = [item for item in items if tier_of(item.nodeid, table) == tier]
    file_seconds = Counter()
    for name, cost in table.items():
        if tier in {None, tier_of(name, table)}:
            file_seconds[file_of(name)] += cost.wall_s
    items.sort(key=lambda item: (-file_seconds[file_of(item.nodeid)], item.path))


@pytest.fixture(autouse=True)
def one_thread() -> None:
    """Batches and nets of tests are small, and sums in one order are the same to the bit."""
    import numba  # not before the variables above are set

    numba.set_num_threads(1)
    if torch := sys.modules.get("torch"):  # seconds to import, which tests without nets need not wait for
        torch.set_num_threads(1)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    """Escape what was captured and has no UTF-8 form: pytest-xdist cannot send it from its workers."""
    report = yield
    report.sections = [(name, text.encode(errors="backslashreplace").decode()) for name, text in report.sections]
    return report


def pytest_terminal_summary(terminalreporter):
    if skipped := terminalreporter.stats.get("skipped"):
        terminalreporter.section("skipped tests")
        for line in summarize_skips(skipped):
            terminalreporter.write_line(line)
