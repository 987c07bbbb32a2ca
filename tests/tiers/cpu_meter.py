"""A pytest plugin that measures the CPU time of each test and of each shared fixture, child processes included."""

import json
import os
import time
from contextlib import contextmanager, suppress

import psutil
import pytest

from tests.forkserver.client import all_children


class CpuMeter:
    """Appends one line of JSON per test to a log, which all workers share."""

    def __init__(self, log):
        self._log = log
        self._fixtures = {}  # seconds of the shared fixtures that the running test has set up

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        if fixturedef.scope == "function":
            return (yield)
        before = self._unassigned_seconds()
        try:
            return (yield)
        finally:
            seconds = max(0.0, self._unassigned_seconds() - before)
            self._fixtures[fixturedef.argname] = self._fixtures.get(fixturedef.argname, 0.0) + seconds

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        with self.measure(item.nodeid, item.fixturenames):
            return (yield)

    @contextmanager
    def measure(self, name, fixtures=()):
        self._fixtures = {}
        started_at = time.monotonic()
        before = self._unassigned_seconds()
        try:
            yield
        finally:
            line = {
                "test": name,
                "cpu_s": max(0.0, self._unassigned_seconds() - before),
                "wall_s": time.monotonic() - started_at,
                "set_up": self._fixtures,
                "uses": fixtures,
            }
            with self._log.open("a") as log:
                log.write(json.dumps(line) + "\n")

    def _unassigned_seconds(self):
        return process_tree_cpu_seconds() - sum(self._fixtures.values())


def process_tree_cpu_seconds():
    """CPU time of this process and its descendants, running or ended. That of orphans is missing."""
    ended = os.times()
    seconds = time.process_time() + ended.children_user + ended.children_system
    for child in all_children(psutil.Process(), recursive=True):
        with suppress(psutil.Error):
            used = child.cpu_times()
            seconds += used.user + used.system + used.children_user + used.children_system
    return seconds
