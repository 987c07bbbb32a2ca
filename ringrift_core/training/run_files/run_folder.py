"""Names the files in a training run's folder, and locks the folder (docs/formats/training.md)."""

import fcntl
import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import takewhile
from pathlib import Path
from typing import Any

from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, make_folder, read_bounded, translate_write_errors, write_atomic

RUN_FILE = "run.json"
WINDOW_FILE = "window.json"
STATE_FILE = "state.pt"
CANDIDATE_FILE = "candidate.pth"
LOCK_FILE = "lock"  # held by the process that trains
COMMAND_LOCK_FILE = "command.lock"  # held by `ringrift train`, which also works in the folder before and after it
METRICS_FILE = "train.jsonl"  # losses
SAVED_FILE = "saved.json"  # the step of the saved state, for readers that do not load the state
SAVED_FORMAT = "ringrift.saved-step/1"
TUNED_FILE = "tuned.json"  # precision and threads, measured on the machine where the run last ran
RUN_BYTES_MAX = 1 << 20
SAVED_BYTES_MAX = 1 << 10
WINDOW_BYTES_MAX = 1 << 28
METRICS_BYTES_MAX = 1 << 28
CHANGEABLE_FIELDS = frozenset({  # fields of a spec that may change when a run is resumed, perhaps on another machine
    "data", "out", "parent", "registry", "max_age_hours", "save_every", "device", "precision", "threads",
    "rounds", "helps", "group", "recent_window", "window",
})  # fmt: skip
# Resuming ignores these too. The saved state shows the version of its net (state_migration.py).
IGNORED_FIELDS = frozenset({"net_version", "rival"})


def parse_immutable_settings(content: bytes) -> object:
    """Parse a `run.json` and drop the settings that may change on resuming. Return None if it is not JSON."""
    try:
        run = json.loads(content)
    except ValueError, RecursionError:
        return None
    match run:
        case {"spec": dict(spec)}:
            ignored = CHANGEABLE_FIELDS | IGNORED_FIELDS
            return run | {"spec": {name: value for name, value in spec.items() if name not in ignored}}
    return run


def read_run_settings(path: Path) -> Mapping[str, Any]:
    """Read the spec in a `run.json`, or return {} if the file is missing. Raises StorageError if it is damaged."""
    if not exists(path):
        return {}
    with suppress(ValueError, RecursionError):
        match json.loads(read_bounded(path, RUN_BYTES_MAX)):
            case {"spec": {"seed": int()} as spec}:
                settings: Mapping[str, Any] = spec
                return settings
    raise StorageError("damaged; choose another folder", path=path)


def read_window_shard_digests(folder: Path) -> tuple[str, ...]:
    """Return the digests of the shards in a run's window, or () if it has no window yet.

    Unlike `read_window`, this needs no numba and does not validate the rest of the file. Raises StorageError if the
    digests cannot be read.
    """
    path = folder / WINDOW_FILE
    if not exists(path):
        return ()
    try:
        return tuple(str(shard["sha256"]) for shard in json.loads(read_bounded(path, WINDOW_BYTES_MAX))["shards"])
    except ValueError, TypeError, LookupError, RecursionError:
        raise StorageError("damaged", path=path) from None


def write_saved_step(folder: Path, step: int) -> None:
    """Record the step of the state that a run has just saved."""
    write_atomic(folder / SAVED_FILE, json.dumps({"form": SAVED_FORMAT, "step": step}).encode())


def read_saved_step(folder: Path) -> int:
    """Return the step of a run's saved state, or 0 if none is recorded. It may lag by one save."""
    with suppress(StorageError, ValueError, RecursionError):
        match json.loads(read_bounded(folder / SAVED_FILE, SAVED_BYTES_MAX)):
            case {"step": int(step), **other} if other.get("form", SAVED_FORMAT) == SAVED_FORMAT:
                return max(0, step)
    return 0


@contextmanager
def lock_run_folder(folder: Path, name: str = LOCK_FILE) -> Iterator[None]:
    """Create a run's folder, and lock it until the block or the process ends. Raises StorageError if it is locked.

    The lock's file is removed afterwards, and so are the new folders if they are still empty.
    """
    new_folders = list(takewhile(lambda path: not exists(path), (folder, *folder.parents)))
    make_folder(folder)
    path = folder / name
    with translate_write_errors(path):
        lock = path.open("w", encoding="utf-8")
    with lock:
        if not _try_lock(lock.fileno(), path):
            raise StorageError(
                "another process is training in this folder: wait for it, or choose another folder", path=folder
            )
        try:
            yield
        finally:
            with suppress(OSError):
                path.unlink()
                for new_folder in new_folders:
                    new_folder.rmdir()


def _try_lock(descriptor: int, path: Path) -> bool:
    """Lock an open file. Fails too if its previous holder has just removed it, since that lock would exclude nobody."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        return os.path.samestat(os.fstat(descriptor), path.stat())
    except OSError:
        return False
