"""GpuSlowModeTracker: conditions for jobs that have fallen back to a slower way of using their GPU."""

from collections.abc import Callable, Mapping

from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.ports import JobMessage
from managers.state.printable_line import elide_middle
from ringrift_core.fallback_reports import FALLBACK_EVENT, ComputeFallback

# How long a condition outlasts its job; the next job probably falls back too, and must not raise a new alarm
LINGER_S = 600.0
REMEDIES: Mapping[str, str] = {
    ComputeFallback.COMPILE: (
        "install Triton, a C compiler and Python's headers, then check with `ringrift doctor --gpu`"
    ),
    ComputeFallback.KERNELS: "selfplay is searching on CPU cores instead; find the cause with `ringrift doctor --gpu`",
    ComputeFallback.PRECISION: "results stay correct; if this persists with later nets, lower the learning rate",
    ComputeFallback.BATCH: "stop other programs on the GPU (nvidia-smi lists them)",
    ComputeFallback.ONE_GPU: (
        "read the whole error in the node's log, and run `ringrift doctor --gpu`; a container needs --shm-size=1g"
    ),
}


class GpuSlowModeTracker:
    """The latest fallback of each kind on one node."""

    def __init__(self, node: str, monotonic: Callable[[], float]) -> None:
        self._node = node
        self._monotonic = monotonic
        self._latest: dict[str, Condition] = {}  # by kind
        self._reported_at: dict[tuple[str, str], float] = {}  # by kind and affected job

    def record_report(self, job: str, report: JobMessage) -> None:
        """Record any report of a job that runs on a GPU."""
        now = self._monotonic()
        kind = str(report.get(FALLBACK_EVENT))

        # Forget expired fallbacks. Any report of a job keeps that job's fallbacks from expiring.
        recent = {key: at for key, at in self._reported_at.items() if now - at < LINGER_S}
        self._reported_at = {key: now if key[1] == job else at for key, at in recent.items()}

        if report.get("event") == FALLBACK_EVENT and kind in REMEDIES:
            self._reported_at[kind, job] = now
            message = f"job {job} is not using its GPU at full speed"
            if kind == ComputeFallback.ONE_GPU:
                message = "training is limited to one GPU, because a run on several has failed"
            self._latest[kind] = Condition(
                type=ConditionType.GPU_FALLBACK,
                reason=kind,
                severity=Severity.INFO if kind == ComputeFallback.BATCH else Severity.WARNING,  # normal on a small GPU
                message=message,
                detail=elide_middle(str(report.get("warning"))),
                remedy=REMEDIES[kind],
                node=self._node,
                subject=kind,
            )

    def active_warnings(self) -> list[Condition]:
        """Return the fallbacks of jobs that are running or have ended recently."""
        recent = {kind for (kind, _), at in self._reported_at.items() if self._monotonic() - at < LINGER_S}
        return [condition for kind, condition in self._latest.items() if kind in recent]
