"""Detects what slows this machine down, each cause with the figure that proves it.

The node checks this itself, because only it knows when a condition began; other nodes just forward its messages.
"""

from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime

from managers.machine.gpu_probe import Gpu
from managers.runtime.condition import Condition, ConditionKey, ConditionType, Severity
from ringrift_core.system.cpu_throttling import ThrottlingMeasurement

STOPPED_SHARE = 0.1  # of the time in which a quota stops jobs: anything less may be just the node's own work
HOT_SHARE = 0.1  # of the time in which heat slows the processor


def wall_time() -> float:
    """Unix seconds, by this machine's clock."""
    return datetime.now(UTC).timestamp()


class ConditionStartTimes:
    """Remembers when each condition of successive measurements began."""

    def __init__(self) -> None:
        self._began: dict[ConditionKey, float] = {}

    def stamp_start_times(self, conditions: Sequence[Condition], now: float) -> tuple[Condition, ...]:
        """The conditions of a measurement at `now`, with `since` set."""
        self._began = {condition.key: self._began.get(condition.key, now) for condition in conditions}
        return tuple(condition.model_copy(update={"since": self._began[condition.key]}) for condition in conditions)


def find_hardware_slowdowns(slowdown: ThrottlingMeasurement, gpus: Iterable[Gpu]) -> Iterator[Condition]:
    """What slows the processor and the GPUs down; informational, since NodeSlow reports a real loss. Pure."""
    for gpu in gpus:
        if gpu.slowed_by_heat:
            degrees = "overheating" if gpu.celsius is None else f"at {gpu.celsius} °C"
            yield _overheating_condition(f"GPU {gpu.index}", f"is {degrees} and is being throttled", gpu.celsius)
    if (share := slowdown.hot_share) is not None and share >= HOT_SHARE:
        symptom = f"was thermally throttled for {share:.0%} of the last 30 seconds"
        yield _overheating_condition("the CPU", symptom, share)
    if (share := slowdown.stopped_share) is not None and share >= STOPPED_SHARE:
        cores = slowdown.quota_cores or 0.0
        yield Condition(
            type=ConditionType.CPU_THROTTLED,
            severity=Severity.INFO,
            message=f"its CPU quota of {cores:g} cores throttled its jobs for {share:.0%} of the time",
            remedy=f"raise the quota, or set node.cores to {max(1, int(cores) - 1)}",
            value=share,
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
