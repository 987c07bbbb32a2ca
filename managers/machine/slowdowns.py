"""Detects what slows this machine down, and reports each cause with its measurement.

The node checks this itself, because only it knows when a condition began; other nodes just forward its messages.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime

from managers.machine.gpu_probe import Gpu
from managers.runtime.condition import Condition, ConditionKey, ConditionType, Severity
from ringrift_core.system.cpu_throttling import ThrottlingMeasurement

STOPPED_SHARE = 0.1  # a quota is reported if it stops jobs this share of the time; less may be the node's own work
HOT_SHARE = 0.1  # heat is reported if it slows the processor this share of the time


def wall_time() -> float:
    """Return this machine's time in unix seconds."""
    return datetime.now(UTC).timestamp()


class ConditionStartTimes:
    """Remembers when each condition of successive measurements began."""

    def __init__(self) -> None:
        self._began: dict[ConditionKey, float] = {}

    def stamp_start_times(self, conditions: Sequence[Condition], now: float) -> tuple[Condition, ...]:
        """Set `since` on each condition of a measurement at `now`."""
        self._began = {condition.key: self._began.get(condition.key, now) for condition in conditions}
        return tuple(condition.model_copy(update={"since": self._began[condition.key]}) for condition in conditions)


def find_hardware_slowdowns(slowdown: ThrottlingMeasurement, gpus: Iterable[Gpu]) -> Iterator[Condition]:
    """Yield what slows the CPU and the GPUs. These are informational, because NodeSlow warns if games are lost."""
    for gpu in gpus:
        if gpu.slowed_by_heat:
            degrees = "overheating" if gpu.celsius is None else f"at {gpu.celsius} °C"
            yield _overheating_condition(f"GPU {gpu.index}", f"is {degrees} and is being throttled", gpu.celsius)

    hot_share = slowdown.hot_share
    if hot_share is not None and hot_share >= HOT_SHARE:
        symptom = f"was thermally throttled for {hot_share:.0%} of the last 30 seconds"
        yield _overheating_condition("the CPU", symptom, hot_share)

    stopped_share = slowdown.stopped_share
    if stopped_share is not None and stopped_share >= STOPPED_SHARE:
        cores = slowdown.quota_cores or 0.0
        yield Condition(
            type=ConditionType.CPU_THROTTLED,
            severity=Severity.INFO,
            message=f"its CPU quota of {cores:g} cores throttled its jobs for {stopped_share:.0%} of the time",
            remedy=f"raise the quota, or set node.cores to {max(1, int(cores) - 1)}",
            value=stopped_share,
        )


def _overheating_condition(device: str, symptom: str, value: float | None) -> Condition:
    return Condition(
        type=ConditionType.OVERHEATING,
        severity=Severity.INFO,
        message=f"{device} {symptom}",
        remedy="clean its fans, or improve the airflow",
        subject=device,
        value=value,
    )
