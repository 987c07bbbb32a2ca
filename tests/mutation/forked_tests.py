"""Runs collected tests in a fork of pytest, up to the first one that fails."""

import faulthandler
import multiprocessing
import os
import resource
import signal
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from _pytest.runner import runtestprotocol
from _pytest.warnings import catch_warnings_for_item

HUNG_S = 15.0  # a test that takes this long counts as failed
MEMORY_BYTES_MAX = 6 << 30  # a mutant may allocate in an endless loop


def find_failing_test(tests, prepare=lambda: None, limit_s=float("inf")):
    """The first test that fails, crashes or hangs after `prepare`, or None. No test starts after `limit_s`."""
    context = multiprocessing.get_context("fork")
    reader, writer = context.Pipe(duplex=False)
    with reader, tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        child = context.Process(target=_run_tests, args=(tests, prepare, writer, Path(folder)))
        child.start()
        writer.close()
        try:
            reader.recv()  # raises if `prepare` fails, which must not count as a failed test
            return _wait_for_failure(tests, reader, time.monotonic() + limit_s)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)
            child.join()


def _wait_for_failure(tests, reader, deadline):
    for test in tests:
        try:
            has_passed = reader.poll(HUNG_S) and reader.recv()
        except EOFError:
            has_passed = False
        if not has_passed:
            return test
        if time.monotonic() > deadline:
            break
    return None


def _run_tests(tests, prepare, writer, folder):
    os.setpgid(0, 0)
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    faulthandler.disable()
    config = tests[0].config
    config._tmp_path_factory._basetemp = folder
    config.option.tbstyle = "native"  # the other styles parse the source of each frame
    prepare()
    writer.send("prepared")
    for test, following in zip(tests, [*tests[1:], None], strict=True):
        with catch_warnings_for_item(config, test.ihook, "runtest", test):  # applies pytest's warning filters
            reports = runtestprotocol(test, log=False, nextitem=following)
        writer.send(not any(report.failed for report in reports))
    os._exit(0)
