"""How much memory a job may use: the configured limit, or its cores' share of the machine's memory."""

from dataclasses import dataclass

from config.schema import Settings
from managers.runtime.resource_watch import SLURM_CORE_BYTES
from ringrift_core.capacity import usable_cores, usable_memory

GIB = 1 << 30
LEAST_BYTES = {"training": 8 * GIB}  # that a job may use on any machine
OTHERS_LEAST_BYTES = 4 * GIB  # the same for all other kinds
PLANNED_SHARE = 0.75  # of a job's memory for which it chooses the number of its games; they grow while they are played


@dataclass(frozen=True, slots=True)
class MemoryShare:
    """The memory of one job."""

    bytes_max: int  # at which it is stopped
    planned_bytes: int  # by which it chooses how much it does at the same time


def memory_share(kind: str, cores: int, settings: Settings, processes: int = 1) -> MemoryShare:
    """The memory of a job with this many cores and processes; reads files, so not for the event loop's thread."""
    if settings.uses_slurm:  # it runs on another machine
        share = int(SLURM_CORE_BYTES * cores)
    else:
        share = usable_memory().total_bytes * cores // max(usable_cores(), settings.node.cores or 1)
    limit = getattr(settings.jobs.memory_gb_max, kind)
    least = processes * LEAST_BYTES.get(kind, OTHERS_LEAST_BYTES)
    bytes_max = max(share, least) if limit == "auto" else int(limit * GIB)
    return MemoryShare(bytes_max, int(PLANNED_SHARE * min(share, bytes_max)))
