"""GpuProblemDetector: notices GPUs that have disappeared, cannot be used, or are idle although they have jobs.

A missing GPU is reported for FORGET_S; after that it counts as removed on purpose. Each message gives the cause, the
measurement and the remedy.
"""

import logging
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from pydantic import ValidationError

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.runtime.condition import Condition, ConditionType
from managers.state.records.base import StateRecord
from ringrift_core.errors import StorageError
from ringrift_core.storage import is_read_error, read_bounded, write_atomic
from ringrift_core.system.wall_clock import wall_clock

FORGET_S = 7 * 24 * 3600.0
BYTES_MAX = 1 << 16
# Only whole GPUs are remembered, because slices (MIG-...) get new UUIDs whenever a GPU is divided.
GPU_UUID_PREFIX = "GPU-"
PERIOD_S = 300.0  # the load is averaged over this period, because games and runs begin and end within minutes
IDLE_SHARE = 0.3  # a GPU with jobs is mostly wasted if it computes for less than this share of the time

logger = logging.getLogger(__name__)


class KnownGpu(StateRecord):
    """A GPU that the machine has or had."""

    uuid: str
    name: str
    missing_since: float | None = None  # unix seconds; None: it was found by the last probe


class GpuInventoryFile(StateRecord):
    """The content of `data/gpus.json`."""

    visible: str | None = None  # CUDA_VISIBLE_DEVICES, because another value shows other GPUs
    gpus: tuple[KnownGpu, ...] = ()


@dataclass(slots=True)
class _LoadWindow:
    """The load measurements of a GPU in the current period, and their average in the previous period."""

    started_at: float
    percents: list[float] = field(default_factory=list)
    previous_percent: float | None = None


class GpuInventory:
    """Remembers a machine's GPUs in a file, so that a missing one is noticed. It blocks on the disk."""

    def __init__(self, path: Path, visible: str | None) -> None:
        """Load the inventory from `path`. Changes are saved only if its folder exists."""
        self._path = path
        self._inventory = read_gpu_inventory(path)
        if self._inventory.visible != visible:
            self._inventory = GpuInventoryFile(visible=visible)

    def update_and_find_missing(self, devices: Sequence[Gpu], now: float) -> tuple[KnownGpu, ...]:
        """Record the present GPUs, and return those that are missing. `now` is in unix seconds."""
        gpus = update_known_gpus(self._inventory.gpus, devices, now)
        if gpus != self._inventory.gpus:
            self._inventory = self._inventory.model_copy(update={"gpus": gpus})
            self._save()
        return tuple(gpu for gpu in gpus if gpu.missing_since is not None)

    def _save(self) -> None:
        if self._path.parent.is_dir():
            with suppress(StorageError):  # the GPUs are then remembered until this process ends
                write_atomic(self._path, self._inventory.model_dump_json().encode())


class GpuProblemDetector:
    """Finds conditions in successive probes of this machine's GPUs."""

    def __init__(
        self,
        known: GpuInventory | None = None,
        monotonic: Callable[[], float] = time.monotonic,
        clock: Callable[[], float] = wall_clock,
    ) -> None:
        """Create a detector. Without `known`, the inventory of earlier GPUs, it cannot notice missing ones."""
        self._inventory = known
        self._monotonic = monotonic
        self._clock = clock
        self._periods: dict[int, _LoadWindow] = {}

    def find_conditions(self, gpus: GpuSnapshot, in_use: Collection[int] = ()) -> Iterator[Condition]:
        """Yield the conditions of the GPUs in a new snapshot."""
        if gpus.trouble:
            yield Condition(type=ConditionType.GPU_DEGRADED, subject="driver", message=gpus.trouble)
            return

        broken = [gpu for gpu in gpus.devices if gpu.trouble]
        for gpu in broken:
            text = f"GPU {gpu.index} cannot be used ({gpu.trouble}); check dmesg and restart the machine"
            yield Condition(type=ConditionType.GPU_DEGRADED, subject=f"GPU {gpu.index}", message=text, value=gpu.index)

        if self._inventory is not None and not broken:
            missing_gpus = self._inventory.update_and_find_missing(gpus.devices, self._clock())
            if missing_gpus:
                yield Condition(
                    type=ConditionType.GPU_DEGRADED,
                    subject="missing",
                    message=describe_missing_gpus(missing_gpus),
                    value=len(missing_gpus),
                )

        loads = {gpu.index: self._average_load(gpu, has_job=gpu.index in in_use) for gpu in gpus.devices}
        idle_loads = {index: load for index, load in loads.items() if load is not None and load < 100 * IDLE_SHARE}
        if idle_loads:
            text = describe_idle_gpus(idle_loads)
            busy_share = min(idle_loads.values()) / 100
            yield Condition(type=ConditionType.GPU_DEGRADED, subject="idle", message=text, value=busy_share)

    def _average_load(self, gpu: Gpu, *, has_job: bool) -> float | None:
        """Record a GPU's load, and return its average over the last whole period, in percent.

        Return None until the GPU has had jobs and a known load for a whole period.
        """
        if not has_job or gpu.trouble or gpu.busy_percent is None:
            self._periods.pop(gpu.index, None)
            return None
        now = self._monotonic()
        period = self._periods.setdefault(gpu.index, _LoadWindow(now))
        period.percents.append(gpu.busy_percent)
        if now - period.started_at >= PERIOD_S:
            average = sum(period.percents) / len(period.percents)
            period = _LoadWindow(now, previous_percent=average)
            self._periods[gpu.index] = period
        return period.previous_percent


def update_known_gpus(known: Sequence[KnownGpu], devices: Sequence[Gpu], now: float) -> tuple[KnownGpu, ...]:
    """Merge the probed `devices` into the known GPUs: mark absent ones as missing, and forget them after FORGET_S."""
    present = {
        gpu.uuid: KnownGpu(uuid=gpu.uuid, name=gpu.name) for gpu in devices if gpu.uuid.startswith(GPU_UUID_PREFIX)
    }
    missing_gpus = [
        gpu.model_copy(update={"missing_since": now if gpu.missing_since is None else gpu.missing_since})
        for gpu in known
        if gpu.uuid not in present
    ]
    return (*present.values(), *(gpu for gpu in missing_gpus if now - (gpu.missing_since or now) < FORGET_S))


def read_gpu_inventory(path: Path) -> GpuInventoryFile:
    """Read the inventory file. A missing or damaged file counts as empty."""
    try:
        return GpuInventoryFile.model_validate_json(read_bounded(path, BYTES_MAX))
    except (StorageError, ValidationError) as error:
        if is_read_error(error):
            logger.warning("GPUs that went missing before this start cannot be detected: %s", error)
        return GpuInventoryFile()


def describe_missing_gpus(gone: Sequence[KnownGpu]) -> str:
    """Describe the GPUs that have disappeared. Return "" if there are none."""
    if not gone:
        return ""
    names = ", ".join(f"{gpu.name} ({gpu.uuid[:12]})" for gpu in gone[:2])
    more = f" and {len(gone) - 2} more" if len(gone) > 2 else ""
    subject = "a GPU" if len(gone) == 1 else f"{len(gone)} GPUs"
    return (
        f"{subject} of this machine disappeared: {names}{more}; check "
        "dmesg and restart the machine; a card that is still missing after that is loose, unpowered or broken"
    )


def describe_idle_gpus(idle: Mapping[int, float]) -> str:
    """Describe GPUs that are idle although they have jobs. `idle` has their load by index."""
    low = f"{min(idle.values()):.0f}"
    high = f"{max(idle.values()):.0f}"
    percent = low if low == high else f"{low} to {high}"
    subject = f"GPU {next(iter(idle))} was" if len(idle) == 1 else f"{len(idle)} GPUs were"
    return (
        f"{subject} busy for only {percent} % of the last 5 minutes; use a larger net (`ringrift net new`), or find "
        "the cause with `ringrift doctor --gpu`"
    )
