"""The reasons of the condition NodeUnschedulable.

Where only the message is at hand, the reason is recognized by its prefix, so the prefixes are fixed.
"""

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

PREFIXES = {
    PAUSED: "paused for its owner",
    PREEMPTED: "its machine is being taken away",
    DUPLICATE_KEY: "two processes run with its key",
    RULES_DIFFER: "plays by other rules ",
    DISK_PRESSURE: "disk: ",
    MEMORY_PRESSURE: "memory: ",
}


def unschedulable_condition(reason: str, suffix: str = "", remedy: str = "", value: float | None = None) -> Condition:
    """Build the condition of a node that gets no jobs. Its message is the reason's fixed prefix and then `suffix`."""
    message = PREFIXES.get(reason, "") + suffix
    return Condition(type=ConditionType.NODE_UNSCHEDULABLE, reason=reason, message=message, remedy=remedy, value=value)


def infer_reason_code(reason: str, message: str) -> str:
    """Return a node's reason code. If none is given, it is inferred from the message, or else empty."""
    return reason or next((name for name, prefix in PREFIXES.items() if message.startswith(prefix)), "")
