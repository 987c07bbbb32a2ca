"""What nodes report about their machines and versions, to each other and in `/status`."""

from typing import Annotated

from pydantic import Field

from managers.runtime.machine_lacks import Lack
from managers.state.line import Line
from managers.state.record import Count, Name, StateRecord

GPUS_MAX = 16  # of a node
GPU_JOBS_MAX = 64  # that share one
LACKS_MAX = 16
UNREACHED_MAX = 64  # nodes that a node names because it cannot call them


class Versions(StateRecord):
    """The versions that a node runs."""

    ringrift: str
    protocol: int  # of what nodes say to each other; 0: nothing
    rules: str  # digest of what the rules do
    python: str


class NodeResources(StateRecord):
    """The machine of a node, in short."""

    cpu_percent: float
    memory_free_bytes: int
    memory_bytes: int
    disk_free_bytes: int
    disk_bytes: int
    gpus: int  # that work
    unfit: Line = ""  # why no job is started there


class GpuRow(StateRecord):
    """A GPU that a node may use; what its driver does not tell is None."""

    index: int
    name: Line
    uuid: Line
    memory_bytes: int | None
    memory_free_bytes: int | None
    busy_percent: float | None
    trouble: Line  # why it cannot be used
    jobs: Annotated[tuple[Line, ...], Field(max_length=GPU_JOBS_MAX)] = ()  # that it was granted to
    celsius: float | None = None
    slowed_by_heat: bool | None = None


class NodeGpus(StateRecord):
    """The GPUs of a node and what its jobs do with them."""

    devices: Annotated[tuple[GpuRow, ...], Field(max_length=GPUS_MAX)] = ()
    astray: Line = ""  # a job that computes elsewhere than on the device that it was granted, and what to do


class MachineReport(StateRecord):
    """What the machine of a node is, and what keeps it from playing as much as it could."""

    processor: Line = ""  # its model
    cores: Count = 0  # all of the machine, whatever the node may use
    boot_id: Annotated[str, Field(max_length=64)] = ""  # the same for all nodes on one machine; "": not known
    lacks: Annotated[tuple[Lack, ...], Field(max_length=LACKS_MAX)] = ()
    unreached: Annotated[dict[Name, Line], Field(max_length=UNREACHED_MAX)] = Field(
        default_factory=dict
    )  # nodes that it could not call several times in a row, and why
