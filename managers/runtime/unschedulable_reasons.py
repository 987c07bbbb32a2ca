"""The reasons of the condition NodeUnschedulable."""

from managers.runtime.condition import Condition, ConditionType

PAUSED = "Paused"
PREEMPTED = "Preempted"
DUPLICATE_KEY = "DuplicateKey"
RULES_DIFFER = "RulesDiffer"
DISK_PRESSURE = "DiskPressure"
MEMORY_PRESSURE = "MemoryPressure"
SILENT = "Silent"
INSUFFICIENT_MEMORY = "InsufficientMemory"
INTENDED = frozenset({PAUSED, PREEMPTED})  # the owner of the machine wants these, so they are not faults


def unschedulable_condition(reason: str, message: str, remedy: str = "", value: float | None = None) -> Condition:
    """Build the condition of a node that gets no jobs."""
    return Condition(type=ConditionType.NODE_UNSCHEDULABLE, reason=reason, message=message, remedy=remedy, value=value)
