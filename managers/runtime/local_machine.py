"""LocalMachine: the machine of this node as last measured, and whether it may run jobs."""

from dataclasses import dataclass

from managers.runtime.gpu_probe import Gpu
from managers.runtime.machine_lacks import Lack
from managers.runtime.node_pause import NodePause
from managers.runtime.resource_watch import Resources


@dataclass(slots=True)
class LocalMachine:
    """The service RESOURCE_WATCH updates `resources`, and STATE_MANAGER `stored_lacks`."""

    pause: NodePause
    resources: Resources | None = None  # None before the first measurement
    stored_lacks: tuple[Lack, ...] = ()  # what it lacks by what the node has stored over time

    @property
    def unfit(self) -> str:
        """Why it has no room for jobs; "" when it has, or before its first measurement."""
        return self.pause.reason or ("" if self.resources is None else self.resources.unfit)

    def memory_bytes(self) -> int | None:
        """All its memory; None before the first measurement."""
        return None if self.resources is None else self.resources.memory_bytes

    def gpus(self) -> tuple[Gpu, ...]:
        """Its GPUs as last probed."""
        return () if self.resources is None else self.resources.gpus.devices
