"""What all tests share: one thread each, their order, and little time spent on garbage."""

import gc
import os
import sys
from pathlib import Path

import pytest
from hypothesis import settings

from ringrift_core.config.environment import disable_openmp_spinning
from tests.support.system.skips import summarize_skips

TESTS = Path(__file__).parent
WAITING = ("contract/", "e2e/", "deploy/", "browser/", "conformance/test_documents.py")  # mostly for real processes
LONGEST = ("test_train_command.py", "test_gpu_trial.py", "test_documents.py", "test_bootstrap.py")  # minutes each
JOB_NICE = 10  # as in ringrift_core/system/cpu_priority.py, which is not imported before the variables below are set
SHORT = ("unit/config/", "unit/managers/", "unit/p2p/")

for key in ("VAST_API_KEY", "RUNPOD_API_KEY"):  # no test may spend the money of who runs it
    os.environ.pop(key, None)
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(TESTS / "quick_exit"))))
disable_openmp_spinning()  # here and in child processes: threads that spin take the cores from other tests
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


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Files that wait are spread evenly among those that compute; short ones are last, so workers end together."""
    names = {path: os.path.relpath(path, TESTS) for path in dict.fromkeys(item.path for item in items)}
    waiting = sorted((it for it in names if names[it].startswith(WAITING)), key=lambda it: it.name not in LONGEST)
    computing = [it for it in names if not names[it].startswith(WAITING + SHORT)]
    place = {path: number / len(paths) for paths in (waiting, computing) for number, path in enumerate(paths)}
    order = {path: number for number, path in enumerate(sorted(names, key=lambda it: place.get(it, 1.0)))}
    items.sort(key=lambda item: order[item.path])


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
