"""Gives a training run priority over the other jobs on its GPU (docs/design/jobs.md#training-has-priority).

The driver gives all busy processes equal time slices, so the others must pause voluntarily. The run holds a lease: an
empty file whose modification time is its expiry. Each step renews it, so it lapses when the run waits, hangs or is
killed. In a process that no node has granted a GPU, nothing here has an effect.
"""

import fcntl
import logging
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic, sleep, time  # noqa: TID251 - file times follow the wall clock
from typing import IO, TypeVar

from config.environment import gpu_lease_path

POLL_S = 0.02  # between two checks of a lease, and at least between two renewals
LEASE_STEPS = 4  # a lease outlasts this many steps like the last one
LEASE_MIN_S = 0.25
LEASE_MAX_S = 30.0
DRAIN_S = 0.25  # for other processes to finish the batches that they have begun
REST_RATIO = 4  # beside a run, matches rest this many times as long as they compute
REST_MAX_S = 30.0  # a longer unit of work was spent loading or compiling, not on the GPU
TRAINING, QUIET, TURN = "training", "quiet", "turn"  # suffixes of a GPU's files

Item = TypeVar("Item")
logger = logging.getLogger(__name__)


class GpuLease:
    """A lease on this process's GPU. Runs that share the GPU renew the same lease."""

    def __init__(self, purpose: str = TRAINING) -> None:
        self._path = gpu_lease_path(purpose)
        self._stepped_at: float | None = None
        self._renew_at = 0.0

    def is_held(self) -> bool:
        """Whether any process holds the lease; an expiry from before the clock was set back does not count."""
        try:
            return self._path is not None and 0 < self._path.stat().st_mtime - time() <= 2 * LEASE_MAX_S
        except OSError:
            return False

    def renew(self) -> None:
        """Take or extend the lease; call this before each step."""
        now = monotonic()
        step_s = LEASE_MIN_S if self._stepped_at is None else now - self._stepped_at
        self._stepped_at = now
        if now >= self._renew_at:
            self._renew_at = now + POLL_S
            self.hold(min(LEASE_MAX_S, max(LEASE_MIN_S, LEASE_STEPS * step_s)))

    def renewing(self, batches: Iterable[Item]) -> Iterator[Item]:
        """Yield the batches, and renew the lease whenever one is ready."""
        for batch in batches:
            self.renew()
            yield batch

    def hold(self, seconds: float) -> None:
        """Let the lease expire this many seconds from now."""
        if self._path is None:
            return
        expiry = time() + seconds
        try:
            with self._path.open("ab"):
                os.utime(self._path, (expiry, expiry))
        except OSError as error:
            logger.warning("other jobs will not yield the GPU to this one: %s", error)
            self._path = None

    def release(self) -> None:
        """End the lease at once."""
        self._stepped_at, self._renew_at = None, 0.0
        if self._path is not None:
            with suppress(OSError):  # it expires anyway
                self._path.unlink()


@contextmanager
def quiet_gpu(drain_s: float = DRAIN_S) -> Iterator[None]:
    """Pause selfplay and matches on this process's GPU for a measurement, for at most LEASE_MAX_S."""
    lease = GpuLease(QUIET)
    lease.hold(LEASE_MAX_S)
    try:
        if lease.is_held():
            sleep(drain_s)
        yield
    finally:
        lease.release()


class SelfplayPause:
    """Pauses selfplay while a run computes on its GPU."""

    def __init__(self) -> None:
        self._leases = GpuLease(), GpuLease(QUIET)
        self.is_active = False
        self.total_s = 0.0

    def between(self, ticks: Iterable[list[Item]]) -> Iterator[list[Item]]:
        """Yield the games of each tick, and empty ticks in a pause, so that the job still reports and can stop."""
        for games in ticks:
            self.is_active = False
            yield games
            while any(lease.is_held() for lease in self._leases):
                self.is_active, started = True, monotonic()
                sleep(POLL_S)
                yield []
                self.total_s += monotonic() - started


class MatchThrottle:
    """Wraps the `stopped` callback of a job that plays matches.

    Beside a run, all such jobs together compute for a fifth of the time: they take turns under a lock, which each
    holds for one unit of work and the rest after it.
    """

    def __init__(self, stopped: Callable[[], bool]) -> None:
        self._stopped = stopped
        self._training, self._quiet = GpuLease(), GpuLease(QUIET)
        self._lock_path = gpu_lease_path(TURN)
        self._lock: IO[bytes] | None = None
        self._resumed_at = monotonic()

    def __call__(self) -> bool:
        """Wait for this job's next turn; True when the job should end."""
        if self._lock is not None:
            now = monotonic()
            rest_until = now + min(REST_MAX_S, REST_RATIO * (now - self._resumed_at))
            while (left_s := rest_until - monotonic()) > 0 and self._training.is_held() and not self._stopped():
                sleep(min(POLL_S, left_s))
            self.close()
            sleep(POLL_S)  # lets a waiting job take the lock
        while not (stopping := self._stopped()) and not self._may_compute():
            sleep(POLL_S)
        self._resumed_at = monotonic()
        return stopping

    def close(self) -> None:
        """Give up the turn."""
        if self._lock is not None:
            self._lock.close()
            self._lock = None

    def _may_compute(self) -> bool:
        if self._quiet.is_held():
            return False
        return self._lock_path is None or not self._training.is_held() or self._take_turn(self._lock_path)

    def _take_turn(self, path: Path) -> bool:
        try:
            self._lock = path.open("ab")
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.close()
            return False
        except OSError as error:
            logger.warning("this job will not yield the GPU to training: %s", error)
            self._lock_path = None
        return True
