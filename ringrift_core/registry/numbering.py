"""Stores which of a net's two numbers a node lists as its version (docs/formats/numbering.md)."""

import json
from enum import StrEnum
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic

FILE_NAME = "numbering.json"
FORMAT = "ringrift.numbering/1"
BYTES_MAX = 4096


class VersionNumbering(StrEnum):
    """A way to number the nets of a game."""

    GENERATION = "generation"  # one more than the parent; the same on all nodes
    REGISTRY = "registry"  # in order of arrival at one node


def read_numbering(models: Path) -> VersionNumbering | None:
    """Return the numbering recorded in a models folder, or None. Raises StorageError if the file is invalid."""
    path = models / FILE_NAME
    if not exists(path):
        return None
    try:
        content = json.loads(read_bounded(path, BYTES_MAX))
    except ValueError, RecursionError:
        content = None
    for numbering in VersionNumbering:
        if content == _to_dict(numbering):
            return numbering
    choices = " or ".join(json.dumps(_to_dict(numbering)) for numbering in VersionNumbering)
    raise StorageError(f"{path} is damaged or from a newer release; it must contain {choices}")


def write_numbering(models: Path, numbering: VersionNumbering) -> None:
    """Replace the file atomically."""
    make_folder(models)
    write_atomic(models / FILE_NAME, f"{json.dumps(_to_dict(numbering))}\n".encode())
    fsync_folder(models)


def _to_dict(numbering: VersionNumbering) -> dict[str, str]:
    return {"format": FORMAT, "numbering": numbering.value}
