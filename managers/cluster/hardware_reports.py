"""What nodes report about their machines and versions, to each other and in `/status`."""

import platform
from typing import Annotated

from pydantic import Field

from managers.runtime.condition import Condition
from managers.state.printable_line import Line
from managers.state.records.base import Count, Name, StateRecord
from ringrift_core.config.version import full_version
from ringrift_core.game.rules_digest import RULES_DIGEST

GPUS_MAX = 16  # a node reports at most this many GPUs
GPU_JOBS_MAX = 64  # a node reports at most this many jobs per GPU
CONDITIONS_MAX = 16
UNREACHED_MAX = 64  # a node names at most this many nodes that it cannot call
PROTOCOL = 2  # version of the protocol between nodes


class NodeVersions(StateRecord):
    """The versions that a node runs."""

    ringrift: str
    protocol: int  # version of the protocol between nodes; 0: none
    rules: str  # digest of what the rules do
    python: str


OWN_VERSIONS = NodeVersions(
    ringrift=full_version(), protocol=PROTOCOL, rules=RULES_DIGEST, python=platform.python_version()
)


class NodeResources(StateRecord):
    """A summary of a node's resources."""

    cpu_percent: float
    memory_free_bytes: int
    memory_bytes: int
    disk_free_bytes: int
    disk_bytes: int
    gpus: int  # the number of working GPUs
    unfit: Line = ""  # why no job is started there


class GpuReport(StateRecord):
    """A GPU that a node may use; what its driver does not report is None."""

    index: int
    name: Line
    uuid: Line
    memory_bytes: int | None
    memory_free_bytes: int | None
    busy_percent: float | None
    trouble: Line  # why it cannot be used
    jobs: Annotated[tuple[Line, ...], Field(max_length=GPU_JOBS_MAX)] = ()  # the jobs that it was granted to
    celsius: float | None = None
    slowed_by_heat: bool | None = None


class NodeGpus(StateRecord):
    """The GPUs of a node and what its jobs do with them."""

    devices: Annotated[tuple[GpuReport, ...], Field(max_length=GPUS_MAX)] = ()
    astray: Line = ""  # describes a job that is not running on the device that it was granted, and what to do


class MachineReport(StateRecord):
    """A node's hardware, and the conditions that keep it from playing as much as it could."""

    processor: Line = ""  # the model name
    cores: Count = 0  # all cores of the machine, including those that the node may not use
    boot_id: Annotated[str, Field(max_length=64)] = ""  # the same for all nodes on one machine; "": not known
    conditions: Annotated[tuple[Condition, ...], Field(max_length=CONDITIONS_MAX)] = ()
    # nodes that it could not call several times in a row, and why
    unreached: Annotated[dict[Name, Line], Field(max_length=UNREACHED_MAX)] = Field(default_factory=dict)
