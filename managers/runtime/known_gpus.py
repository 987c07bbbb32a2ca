"""GpuInventory: remembers the GPUs of a machine in the node's folder, so that one that disappears is noticed.

A missing GPU is reported for FORGET_S; by then somebody has removed it on purpose.
"""

import logging
from collections.abc import Sequence
from pathlib import Path

from pydantic import ValidationError

from managers.runtime.gpu_probe import Gpu
from managers.state.record import StateRecord
from ringrift_core.errors import StorageError
from ringrift_core.storage import is_read_error, read_bounded, write_atomic

FORGET_S = 7 * 24 * 3600.0
BYTES_MAX = 1 << 16
GPU_UUID_PREFIX = "GPU-"  # slices (MIG-...) get new names whenever a card is divided

logger = logging.getLogger(__name__)


class KnownGpu(StateRecord):
    """A GPU that the machine has or had."""

    uuid: str
    name: str
    missing_since: float | None = None  # unix seconds; None: it was found at the last look


class GpuInventoryFile(StateRecord):
    """The content of the file."""

    visible: str | None = None  # CUDA_VISIBLE_DEVICES, because another value shows other GPUs
    gpus: tuple[KnownGpu, ...] = ()


class GpuInventory:
    """The GPUs that a machine had before; not for the event loop's thread."""

    def __init__(self, path: Path, visible: str | None) -> None:
        """`path` is the file; without its folder nothing is written."""
        self._path = path
        self._known = read_gpu_inventory(path)
        if self._known.visible != visible:
            self._known = GpuInventoryFile(visible=visible)

    def find_missing(self, devices: Sequence[Gpu], now: float) -> tuple[KnownGpu, ...]:
        """Remember the GPUs of now; returns those that are missing. `now` is in unix seconds."""
        gpus = update_known_gpus(self._known.gpus, devices, now)
        if gpus != self._known.gpus:
            self._known = self._known.model_copy(update={"gpus": gpus})
            self._save()
        return tuple(it for it in gpus if it.missing_since is not None)

    def _save(self) -> None:
        if self._path.parent.is_dir():
            try:
                write_atomic(self._path, self._known.model_dump_json().encode())
            except StorageError:  # the GPUs are then remembered until this process ends
                return


def update_known_gpus(known: Sequence[KnownGpu], devices: Sequence[Gpu], now: float) -> tuple[KnownGpu, ...]:
    """The known GPUs after a look that has found `devices`; pure."""
    present = {it.uuid: KnownGpu(uuid=it.uuid, name=it.name) for it in devices if it.uuid.startswith(GPU_UUID_PREFIX)}
    gone = [
        it.model_copy(update={"missing_since": now if it.missing_since is None else it.missing_since})
        for it in known
        if it.uuid not in present
    ]
    return (*present.values(), *(it for it in gone if now - (it.missing_since or now) < FORGET_S))


def read_gpu_inventory(path: Path) -> GpuInventoryFile:
    """The GPUs in a file; none if it is missing or damaged."""
    try:
        return GpuInventoryFile.model_validate_json(read_bounded(path, BYTES_MAX))
    except (StorageError, ValidationError) as error:
        if is_read_error(error):
            logger.warning("GPUs that went missing before this start cannot be detected: %s", error)
        return GpuInventoryFile()


def describe_missing_gpus(gone: Sequence[KnownGpu]) -> str:
    """The text about GPUs that the machine had before; "" for none."""
    if not gone:
        return ""
    names = ", ".join(f"{it.name} ({it.uuid[:12]})" for it in gone[:2])
    more = f" and {len(gone) - 2} more" if len(gone) > 2 else ""
    return (
        f"{'a GPU' if len(gone) == 1 else f'{len(gone)} GPUs'} of this machine disappeared: {names}{more}; check "
        "dmesg and restart the machine; a card that is still missing after that is loose, unpowered or broken"
    )
