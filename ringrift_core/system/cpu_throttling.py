"""Measures what throttles this machine's processor: CPU quotas and heat."""

import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from ringrift_core.system.cgroups import FS_ROOT, read_cgroups

MEASURE_S = 30.0  # length of a measurement: a quota works in periods of 0.1 s, and heat comes and goes
# Milliseconds in which the whole processor was slowed by heat; only Linux on Intel processors counts them
HEAT_FILE = "sys/devices/system/cpu/cpu0/thermal_throttle/package_throttle_total_time_ms"


@dataclass(frozen=True, slots=True)
class ThrottlingMeasurement:
    """What has slowed the processor down recently; None: not known yet, or the system does not report it."""

    quota_cores: float | None = None  # CPU seconds per second that the tightest quota allows
    stopped_share: float | None = None  # share of their runnable time in which the quota stopped processes
    hot_share: float | None = None  # share of the time in which heat slowed the processor


NO_THROTTLING = ThrottlingMeasurement()


class _CounterSample(NamedTuple):
    """One reading of the cumulative counters."""

    at: float
    used_s: float | None
    stopped_s: float | None
    hot_s: float | None


class ThrottlingMeter:
    """Measures throttling over periods of MEASURE_S. It reads files, and is for one thread at a time."""

    def __init__(self, clock: Callable[[], float] = time.monotonic, root: Path = FS_ROOT) -> None:
        self._clock = clock
        self._root = root
        self._sample: _CounterSample | None = None
        self._latest = NO_THROTTLING

    def measure(self) -> ThrottlingMeasurement:
        """The result of the latest whole period."""
        now = self._clock()
        before = self._sample
        if before is not None and now - before.at < MEASURE_S:
            return self._latest

        quota_groups = [group for group in read_cgroups(self._root) if group.quota_cores]
        tightest = min(quota_groups, key=lambda group: group.quota_cores or 0.0, default=None)
        used_s = None if tightest is None else tightest.cpu_used_s
        stopped_s = None if tightest is None else tightest.cpu_throttled_s
        after = _CounterSample(now, used_s, stopped_s, _read_heat_throttled_s(self._root / HEAT_FILE))
        self._sample = after
        if before is not None:
            quota = None if tightest is None else tightest.quota_cores
            stopped_share = _quota_throttled_share(before, after)
            hot_share = _heat_throttled_share(before, after)
            self._latest = ThrottlingMeasurement(quota, stopped_share, hot_share)
        return self._latest


def _quota_throttled_share(before: _CounterSample, now: _CounterSample) -> float | None:
    if before.stopped_s is None or now.stopped_s is None:
        return None
    stopped_s = max(0.0, now.stopped_s - before.stopped_s)
    ran_s = now.at - before.at  # if the group's CPU time is unknown, assume that one process ran throughout
    if before.used_s is not None and now.used_s is not None:
        ran_s = max(0.0, now.used_s - before.used_s)
    return stopped_s / (stopped_s + ran_s) if stopped_s else 0.0


def _heat_throttled_share(before: _CounterSample, now: _CounterSample) -> float | None:
    if before.hot_s is None or now.hot_s is None:
        return None
    return min(1.0, max(0.0, now.hot_s - before.hot_s) / (now.at - before.at))


def _read_heat_throttled_s(path: Path) -> float | None:
    try:
        return int(path.read_text(encoding="ascii")) / 1000
    except OSError, ValueError:
        return None
