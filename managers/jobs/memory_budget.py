"""How much memory a job may use: the configured limit, or its cores' share of the machine's memory."""

from dataclasses import dataclass

from managers.machine.resource_monitor import SLURM_CORE_BYTES
from ringrift_core.config.schema import Settings
from ringrift_core.system.resources import usable_cores, usable_memory

GIB = 1 << 30
BYTES_MIN = {"training": 8 * GIB}  # that a job may use on any machine
DEFAULT_BYTES_MIN = 4 * GIB  # the same for all other kinds
PLANNED_SHARE = 0.75  # of a job's memory for which it chooses the number of its games; they grow while they are played
GPU_SELFPLAY_BYTES = 2_000_000_000  # of host memory for a process on a GPU: its libraries, and games for full batches
TRAINING_RESERVE_BYTES = 3 * GIB  # of host memory, for the node and a run with its loaders
RANK_RESERVE_BYTES = 2 * GIB  # for each further GPU, which may have a rank or a run of its own


@dataclass(frozen=True, slots=True)
class MemoryBudget:
    """The memory of one job."""

    bytes_max: int  # at which it is stopped
    planned_bytes: int  # by which it chooses how much it does at the same time


def job_memory_budget(
    kind: str, cores: int, settings: Settings, processes: int = 1, *, on_gpu: bool = False
) -> MemoryBudget:
    """The memory of a job with this many cores and processes; reads files, so not for the event loop's thread."""
    if settings.uses_slurm:  # it runs on another machine
        share = int(SLURM_CORE_BYTES * cores)
    else:
        share = usable_memory().total_bytes * cores // max(usable_cores(), settings.node.cores or 1)
    limit = getattr(settings.jobs.memory_gb_max, "gauntlet" if kind in {"trial", "rating"} else kind)
    least = processes * BYTES_MIN.get(kind, DEFAULT_BYTES_MIN)
    bytes_max = max(share, least) if limit == "auto" else int(limit * GIB)
    planned = PLANNED_SHARE * share
    if on_gpu and settings.jobs.gpu_slots_per_device == "auto" and not settings.uses_slurm:
        planned = max(planned, GPU_SELFPLAY_BYTES)  # the node runs only as many processes as have this much
    return MemoryBudget(bytes_max, int(min(planned, PLANNED_SHARE * bytes_max)))


def selfplay_processes_max(host_bytes: int, gpus: int) -> int:
    """How many selfplay processes on GPUs fit a host's memory beside training; at least one for each GPU."""
    reserve = TRAINING_RESERVE_BYTES + RANK_RESERVE_BYTES * max(0, gpus - 1)
    return max(gpus, (host_bytes - reserve) // GPU_SELFPLAY_BYTES)
