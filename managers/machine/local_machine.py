"""LocalMachine: the machine of this node as last measured, and whether it may run jobs."""

from dataclasses import dataclass

from managers.machine.gpu_probe import Gpu
from managers.machine.node_pause import NodePause
from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.condition import Condition, ConditionType


@dataclass(slots=True)
class LocalMachine:
    """The latest measurements of this node's machine.

    The service RESOURCE_WATCH updates `resources`, and STATE_MANAGER updates `history_conditions`.
    """

    pause: NodePause
    resources: ResourceSnapshot | None = None  # None before the first measurement
    history_conditions: tuple[Condition, ...] = ()  # derived from stored samples

    @property
    def unschedulable(self) -> Condition | None:
        """Why the machine cannot run jobs, if a reason is known."""
        return self.pause.condition or (None if self.resources is None else self.resources.pressure)

    @property
    def conditions(self) -> tuple[Condition, ...]:
        """The conditions that stop or slow the machine. The disk forecast is left out once the disk is full."""
        if self.resources is None:
            return ()
        is_full = self.resources.is_disk_low
        trends = (
            trend for trend in self.history_conditions if not (is_full and trend.type is ConditionType.DISK_FILLING)
        )
        return (*self.resources.conditions, *trends)

    def gpus(self) -> tuple[Gpu, ...]:
        """Return the GPUs as last probed."""
        return () if self.resources is None else self.resources.gpus.devices
