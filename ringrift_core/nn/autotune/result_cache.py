"""Caches tuned settings in files, so that not every job has to measure.

A file stores its cache key (`question`): a string with everything that affects the speed, such as the work, the net,
the processor, the instructions that torch uses on it, and the version of torch. An entry with another key is ignored,
for example one from another machine with the same home folder.

A measurement can be disturbed by other work on the machine. So an entry in the cache folder is valid for VALID_S only,
and twice as long after each measurement that confirms it.
"""

import fcntl
import json
import platform
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import astuple, dataclass
from hashlib import sha256
from pathlib import Path
from time import monotonic, sleep
from typing import TextIO

import torch

from ringrift_core.backoff import backoff_s
from ringrift_core.config.environment import cache_dir
from ringrift_core.errors import StorageError
from ringrift_core.nn.autotune.speed_measurement import PRECISION_NAMES, TunedSettings
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.nn.backends.gpu_transfer import CPU
from ringrift_core.storage import make_folder, read_bounded, write_atomic
from ringrift_core.system.wall_clock import wall_clock

VALID_S = 600.0  # lifetime of an entry that no second measurement has confirmed
VALID_S_MAX = 30 * 86_400.0
WAIT_S = 60.0  # longest wait for another process that measures the same device
POLL_S = 0.1  # polling interval during that wait
FORMAT = "ringrift.tuning/1"
FILE_BYTES_MAX = 1 << 16

Measure = Callable[[], TunedSettings]


@dataclass(frozen=True, slots=True)
class CachedTuning:
    """Tuned settings, and for how long they are valid."""

    choice: TunedSettings
    measured_at: float = 0.0  # seconds since 1970
    valid_s: float = 0.0

    def is_unexpired(self, now: float) -> bool:
        """Whether the entry is still valid. One from the future is not, because the clock was wrong."""
        return -VALID_S <= now - self.measured_at < self.valid_s

    def after_remeasuring(self, choice: TunedSettings, now: float) -> "CachedTuning":
        """Return the entry for a new measurement. It is valid for twice as long if it confirms this one."""
        valid_s = backoff_s(self.valid_s, 1, VALID_S_MAX) if choice.has_same_settings(self.choice) else 0.0
        return CachedTuning(choice, now, max(VALID_S, valid_s))


def load_or_measure(
    key: str,
    device: torch.device,
    measure: Measure,
    clock: Callable[[], float] = wall_clock,
    *,
    meanwhile: TunedSettings | None = None,
    waits: bool = False,
) -> TunedSettings:
    """Return the cached settings for `key`. If none are valid, call `measure` and cache its result.

    Only one process at a time measures a device. The others use the last entry even if it is no longer valid, or wait
    for the first one. Where nothing can be written every process measures.

    If `meanwhile` is given, it is cached before measuring, so that it remains if the measurement kills the process. It
    is also returned instead of waiting, unless the caller `waits`.
    """
    folder = cache_dir() / "tuning"
    path = folder / f"{short_digest(key)}.json"
    started = monotonic()
    with ExitStack() as stack:
        lock = _open_lock(folder / f"{short_digest(_unique_device_name(device))}.lock", stack)
        while True:
            has_lock = _try_lock(lock)
            entry = _read_entry(path, key)  # after taking the lock, or the result of its last owner would be missed
            is_pending = waits and not has_lock and entry is not None and entry.choice == meanwhile
            if entry is not None and not is_pending and (not has_lock or entry.is_unexpired(clock())):
                return entry.choice
            if meanwhile is not None and not has_lock and not waits:
                return meanwhile
            if has_lock or monotonic() - started > WAIT_S:
                break
            sleep(POLL_S)

        if meanwhile is not None:
            _write_entry(path, key, (entry or CachedTuning(meanwhile)).after_remeasuring(meanwhile, clock()))
        choice = measure()
        cuda_devices.release_memory()  # free the GPU memory that the measurement reserved
        _write_entry(path, key, (entry or CachedTuning(choice)).after_remeasuring(choice, clock()))
        return choice


def load_or_pin_settings(path: Path, key: str, choose: Measure) -> TunedSettings:
    """Return the settings for `key` from a file, where they never expire. If absent, store those of `choose`."""
    entry = _read_entry(path, key)
    if entry is not None:
        return entry.choice
    choice = choose()
    _write_entry(path, key, CachedTuning(choice))
    return choice


def short_digest(text: str) -> str:
    """Hash a string to a short file name."""
    return sha256(text.encode()).hexdigest()[:16]


def _unique_device_name(device: torch.device) -> str:
    """A name that no other device has, also on machines that share their cache folder."""
    return f"{CPU} of {platform.node()}" if device.type == CPU else cuda_devices.gpu_uuid(device)


def _open_lock(path: Path, stack: ExitStack) -> TextIO | None:
    """Open the lock file until `stack` is closed. Return None if it cannot be created."""
    try:
        make_folder(path.parent)
        return stack.enter_context(path.open("a", encoding="utf-8"))
    except OSError, StorageError:
        return None


def _try_lock(lock: TextIO | None) -> bool:
    """Try to lock the file. Return False only if another process holds the lock."""
    try:
        if lock is not None:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    except OSError:  # a disk without locks
        return True
    return True


def _read_entry(path: Path, key: str) -> CachedTuning | None:
    """Read a cache file. Return None unless it is valid and has this key."""
    try:
        entry = json.loads(read_bounded(path, FILE_BYTES_MAX))
    except StorageError, ValueError, RecursionError:
        return None
    match entry:
        case {"form": stored_format} if stored_format != FORMAT:
            return None
        case {"question": str(stored_key), "choice": [str(precision), int(batch), float(rate), int(threads), *flags]}:
            if stored_key != key or precision not in PRECISION_NAMES.values() or batch <= 0 or threads <= 0:
                return None
            choice = TunedSettings(precision, batch, rate, threads, compiled=flags == [True])
        case _:
            return None
    match entry:
        case {"measured_at": float(measured_at), "valid_s": float(valid_s)} if 0 <= valid_s <= VALID_S_MAX:
            return CachedTuning(choice, measured_at, valid_s)
    return CachedTuning(choice)  # training runs store no times


def _write_entry(path: Path, key: str, tuning: CachedTuning) -> None:
    """Write a cache file, unless the folder is not writable."""
    entry: dict[str, object] = {"form": FORMAT, "question": key, "choice": astuple(tuning.choice)}
    if tuning.valid_s:
        entry |= {"measured_at": tuning.measured_at, "valid_s": tuning.valid_s}
    with suppress(StorageError):
        make_folder(path.parent)
        write_atomic(path, json.dumps(entry, indent=1).encode())
