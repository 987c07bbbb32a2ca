"""OneGpuLimit: gives each training run a single GPU for a while after a run on several has failed. Pure.

Such a failure does not show which GPU is at fault, and usually none is: they only cannot reach each other. A GPU that
is really broken fails again alone, and is then avoided (allocator.py).
"""

from dataclasses import dataclass
from math import inf

from managers.state.ports import ExitCause, JobExit, JobMessage
from ringrift_core.backoff import backoff_s
from ringrift_core.fallback_reports import FALLBACK_EVENT, ComputeFallback
from ringrift_core.jobs.runtime.lifecycle import ERROR_EXIT_CODE

LIMIT_S = 3600.0  # how long the limit lasts; doubles while runs on several GPUs keep failing
LIMIT_MAX_S = 86_400.0


@dataclass(slots=True)
class OneGpuLimit:
    """The limit of one node. Times are monotonic seconds."""

    until: float = -inf
    failures: int = 0  # since a run on several GPUs last finished
    error: str = ""  # how the latest such run failed

    def is_active(self, now: float) -> bool:
        """Whether a run that starts now gets only one GPU."""
        return now < self.until

    def record_failure(self, now: float) -> None:
        """Start the limit, unless it is active already: each rank reports the same failure."""
        if not self.is_active(now):
            self.until = now + backoff_s(LIMIT_S, self.failures, LIMIT_MAX_S)
            self.failures += 1

    def fallback_report(self) -> JobMessage:
        """Build the report that raises a condition for an affected run (slow_modes.py)."""
        return {"event": FALLBACK_EVENT, FALLBACK_EVENT: ComputeFallback.ONE_GPU.value, "warning": self.error}


def has_crashed_or_hung(job_exit: JobExit) -> bool:
    """Whether a job has failed without naming a cause, as when NCCL aborts a rank or waits for ever."""
    has_crashed = job_exit.cause is ExitCause.FAILED and job_exit.code != ERROR_EXIT_CODE
    return has_crashed or job_exit.cause is ExitCause.HANG
