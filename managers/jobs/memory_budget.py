"""How much memory a job may use: the configured limit, or its cores' share of the machine's memory."""

from dataclasses import dataclass
from math import ceil

from managers.machine.resource_monitor import SLURM_CORE_BYTES
from ringrift_core.config.schema import Settings
from ringrift_core.system.resources import usable_cores, usable_memory
from ringrift_core.units import GIB

BYTES_MIN = {"training": 8 * GIB}  # a job of this kind may use this much on any machine
DEFAULT_BYTES_MIN = 4 * GIB  # the same for all other kinds
PLANNED_SHARE = 0.75  # share of its memory that a job plans to fill with games, which grow while they are played
GPU_SELFPLAY_BYTES = 2_000_000_000  # least host memory of a process on a GPU: its libraries, and games for full batches
GPU_SELFPLAY_SHARE = 0.5  # of its GPU's part of the machine's memory; the rest is for the node and for matches


@dataclass(frozen=True, slots=True)
class MemoryBudget:
    """The memory of one job."""

    bytes_max: int  # the job is stopped if it uses more
    planned_bytes: int  # the job sizes its concurrent work to fit this


def job_memory_budget(kind: str, cores: int, settings: Settings, processes: int = 1) -> MemoryBudget:
    """Compute the memory budget of a job. Reads files, so do not call it on the event loop."""
    if settings.uses_slurm:  # it runs on another machine
        share_bytes = int(SLURM_CORE_BYTES * cores)
    else:
        share_bytes = usable_memory().total_bytes * cores // max(usable_cores(), settings.node.cores or 1)
    return _limit_share(kind, share_bytes, settings, processes)


def gpu_selfplay_budget(gpus: int, settings: Settings) -> MemoryBudget:
    """Compute the budget of selfplay on one of a machine's `gpus`. Reads files, like `job_memory_budget`."""
    share_bytes = int(GPU_SELFPLAY_SHARE * usable_memory().total_bytes / gpus)
    return _limit_share("selfplay", max(share_bytes, ceil(GPU_SELFPLAY_BYTES / PLANNED_SHARE)), settings)


def _limit_share(kind: str, share_bytes: int, settings: Settings, processes: int = 1) -> MemoryBudget:
    """Apply `jobs.memory_gb_max` to a job's share of the machine's memory."""
    limit_gb = getattr(settings.jobs.memory_gb_max, "gauntlet" if kind in {"trial", "rating"} else kind)
    min_bytes = processes * BYTES_MIN.get(kind, DEFAULT_BYTES_MIN)
    bytes_max = max(share_bytes, min_bytes) if limit_gb == "auto" else int(limit_gb * GIB)
    return MemoryBudget(bytes_max, int(PLANNED_SHARE * min(share_bytes, bytes_max)))
