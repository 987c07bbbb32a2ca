"""Gives a training run priority over the other jobs on its GPU (docs/design/jobs.md#training-has-priority).

The driver gives all busy processes equal time slices, so the others must pause voluntarily. The run holds a lease: a
file whose modification time is its expiry, and whose size is the number of selfplay processes that may continue. Each
step renews it, so it lapses when the run waits, hangs or is killed. In a process that no node has granted a GPU,
nothing here has an effect.
"""

import fcntl
import logging
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from time import monotonic, perf_counter, sleep, time  # noqa: TID251 - file times follow the wall clock
from typing import IO

from ringrift_core.config.environment import gpu_lease_path, is_background_training
from ringrift_core.fallback_reports import ComputeFallback
from ringrift_core.jobs.runtime.selfplay_quota import PROCESSES_MAX, SelfplayProcessQuota

POLL_S = 0.02  # interval between checks of a lease, and the shortest between renewals
LEASE_STEPS = 4  # a lease lasts this many times as long as the last step took
LEASE_MIN_S = 0.25
LEASE_MAX_S = 30.0
DRAIN_S = 0.25  # time for other processes to finish the batches that they have begun
REST_RATIO = 4  # during a training run, matches pause this many times as long as they compute
# The longest pause. A unit of work that would need a longer one was spent loading or compiling, not on the GPU.
REST_MAX_S = 30.0

# Suffixes of a GPU's files.
TRAINING = "training"  # the lease of a training run
QUIET = "quiet"  # the lease of a measurement
TURN = "turn"  # the lock under which throttled jobs take turns
SLOT = "slot"  # with a number: the lock of one selfplay process

logger = logging.getLogger(__name__)


class GpuPriorityLease:
    """A lease on this process's GPU. Runs that share the GPU renew the same lease; a background job only reads it."""

    def __init__(self, purpose: str = TRAINING, read_busy_percent: Callable[[], float | None] = lambda: None) -> None:
        self._path = gpu_lease_path(purpose)
        self._is_read_only = purpose == TRAINING and is_background_training()
        self._stepped_at: float | None = None
        self._renew_at = 0.0
        self._quota = SelfplayProcessQuota(read_busy_percent)

    def is_held(self) -> bool:
        """Whether a process holds the lease. A run whose quota admits all selfplay does not count."""
        return self.should_pause_slot(PROCESSES_MAX - 1)

    def should_pause_slot(self, slot: int) -> bool:
        """Whether the selfplay process in a slot must pause."""
        if self._path is None:
            return False
        try:
            status = self._path.stat()
        except OSError:
            return False
        quota = status.st_size
        expires_in_s = status.st_mtime - time()
        # An expiry too far ahead is void: it was written before the clock was set back.
        return slot >= quota and 0 < expires_in_s <= 2 * LEASE_MAX_S

    def renew(self) -> None:
        """Take or extend the lease; call this before each step."""
        now = monotonic()
        step_s = LEASE_MIN_S if self._stepped_at is None else now - self._stepped_at
        self._stepped_at = now
        if now >= self._renew_at:
            self._renew_at = now + POLL_S
            self.set_expiry_after(min(LEASE_MAX_S, max(LEASE_MIN_S, LEASE_STEPS * step_s)))

    def renew_per_batch[Item](self, batches: Iterable[Item], *, shared: bool = False) -> Iterator[Item]:
        """Yield the batches, and renew the lease whenever one is ready; if `shared`, selfplay gets a quota."""
        for batch in batches:
            if shared:
                self._quota.record_training_step(perf_counter())
            self.renew()
            yield batch

    def set_expiry_after(self, seconds: float) -> None:
        """Let the lease expire this many seconds from now."""
        if self._path is None or self._is_read_only:
            return
        expiry = time() + seconds
        try:
            with self._path.open("ab") as file:
                if file.tell() != self._quota.processes:
                    file.truncate(self._quota.processes)
                os.utime(self._path, (expiry, expiry))
        except OSError as error:
            extra = ComputeFallback.PRIORITY.log_extra
            logger.warning("other jobs will not yield the GPU to this one: %s", error, extra=extra)
            self._path = None

    def release(self) -> None:
        """End the lease at once."""
        self._stepped_at = None
        self._renew_at = 0.0
        if self._path is not None and not self._is_read_only:
            with suppress(OSError):  # it expires anyway
                self._path.unlink()


@contextmanager
def pause_other_gpu_jobs() -> Iterator[None]:
    """Pause selfplay and matches on this process's GPU for a measurement, for at most LEASE_MAX_S."""
    lease = GpuPriorityLease(QUIET)
    lease.set_expiry_after(LEASE_MAX_S)
    try:
        if lease.is_held():
            sleep(DRAIN_S)
        yield
    finally:
        lease.release()


class SelfplayPauser:
    """Pauses a selfplay process while a run on its GPU has no time to spare for it."""

    def __init__(self) -> None:
        self._leases = GpuPriorityLease(), GpuPriorityLease(QUIET)
        self.is_paused = False
        self._paused_s = 0.0

    def unpaused_time_s(self) -> float:
        """A monotonic clock, in seconds, that does not advance during pauses."""
        return monotonic() - self._paused_s

    def iter_ticks_with_pauses[Item](self, ticks: Iterable[Item]) -> Iterator[Item | None]:
        """Yield the games of each tick, and None in a pause, so that the job still reports and can stop."""
        with _claim_selfplay_slot() as slot:
            for games in ticks:
                self.is_paused = False
                yield games
                while any(lease.should_pause_slot(slot) for lease in self._leases):
                    self.is_paused = True
                    started = monotonic()
                    sleep(POLL_S)
                    yield None
                    self._paused_s += monotonic() - started


@contextmanager
def _claim_selfplay_slot() -> Iterator[int]:
    """Lock and yield the lowest free selfplay slot of this GPU.

    If none can be locked, yield PROCESSES_MAX, which is outside every quota.
    """
    for slot in range(PROCESSES_MAX):
        path = gpu_lease_path(f"{SLOT}{slot}")
        lock = None
        with suppress(OSError):
            lock = None if path is None else _try_lock(path)
        if lock is not None:
            with lock:
                yield slot
            return
    yield PROCESSES_MAX


def _try_lock(path: Path) -> IO[bytes] | None:
    """Open a file and lock it until it is closed. Return None if another process has the lock."""
    with ExitStack() as stack, suppress(BlockingIOError):
        file = stack.enter_context(path.open("ab"))
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        stack.pop_all()
        return file
    return None


class GpuYieldThrottle:
    """Wraps the `stopped` callback of a job that plays matches, or trains in the background.

    While a training run has no room for them, all such jobs together compute for a fifth of the time. They take turns
    under a lock: each holds it for one unit of work and the pause that follows. A job also pauses after a unit of work
    during which a training run has begun.
    """

    def __init__(self, stopped: Callable[[], bool]) -> None:
        self._stopped = stopped
        self._training = GpuPriorityLease()
        self._quiet = GpuPriorityLease(QUIET)
        self._lock_path = gpu_lease_path(TURN)
        self._lock: IO[bytes] | None = None
        self._resumed_at: float | None = None

    def __call__(self) -> bool:
        """Wait for this job's next turn. Return True when the job should end."""
        # Rest in proportion to the unit of work that has just ended.
        if self._resumed_at is not None and (self._lock is not None or self._training.is_held()):
            now = monotonic()
            rest_until = now + min(REST_MAX_S, REST_RATIO * (now - self._resumed_at))
            while True:
                left_s = rest_until - monotonic()
                if left_s <= 0 or not self._training.is_held() or self._stopped():
                    break
                sleep(min(POLL_S, left_s))
            self.close()
            sleep(POLL_S)  # lets a waiting job take the lock

        stopping = self._stopped()
        while not stopping and not self._may_compute():
            sleep(POLL_S)
            stopping = self._stopped()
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
        return self._lock_path is None or not self._training.is_held() or self._try_lock_turn(self._lock_path)

    def _try_lock_turn(self, path: Path) -> bool:
        try:
            self._lock = _try_lock(path)
        except OSError as error:
            extra = ComputeFallback.PRIORITY.log_extra
            logger.warning("this job will not yield the GPU to training: %s", error, extra=extra)
            self._lock_path = None
        return self._lock is not None
