"""The clock, the limiter and the reaper with real processes. Every check holds however slow the host is."""

import json
import shutil
import sys
import time

import psutil
import pytest

from benchmarks.speedup.cpu_limiter import CpuLimiter
from benchmarks.speedup.reaper import Reaper
from benchmarks.speedup.slow_clock import SlowClock, build_library
from managers.runtime.clock import BOOT_CLOCK, seconds_since_boot
from tests.support.system.waiting import wait_until
from tests.unit.speedup import slowed_program

CORES = 1000
DAY_NS = 86_400 * 10**9


def has_ended(process):
    try:
        return process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="needs Linux and: apt-get install gcc")
def test_the_child_of_a_node_is_slowed_limited_and_reaped(tmp_path):
    clock = SlowClock(time.time_ns(), time.time_ns() - DAY_NS, factor_percent=300)
    environment = clock.variables(build_library(tmp_path), CORES)
    program = [sys.executable, "-S", slowed_program.__file__, str(tmp_path / "file"), str(BOOT_CLOCK)]
    log = tmp_path / "log"
    started_at = clock.now()
    started_uptime_s = seconds_since_boot()

    with Reaper() as reaper:
        node = reaper.start(["/bin/sh", "-c", '"$@" & wait', "sh", *program], environment, log)
        wait_until(lambda: log.read_text().endswith("\n"))
        observations = json.loads(log.read_text())
        assert observations["cores"] == CORES
        assert all(started_at <= date <= clock.now() for date in observations["dates"])
        assert started_uptime_s <= observations["uptime_s"] * clock.factor <= seconds_since_boot()
        assert min(observations["waited_s"].values()) > 0.99 * slowed_program.WAIT_S

        # The node has many real cores' worth of time, so only the limit for one thread can suspend the child.
        child = psutil.Process(observations["pid"])
        with CpuLimiter({node.pid: 100 * CORES}, factor=CORES) as limiter:
            wait_until(lambda: child.status() == psutil.STATUS_STOPPED)
            assert limiter.take_usage(node.pid).used_s[child.pid] > 0
        assert child.status() != psutil.STATUS_STOPPED
        child.suspend()
    wait_until(lambda: has_ended(child))
