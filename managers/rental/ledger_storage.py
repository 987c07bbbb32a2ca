"""Reads and writes the file of a ledger (docs/formats/versions.md); blocks on the disk."""

from pathlib import Path

from pydantic import ValidationError

from managers.rental.ledger import Ledger
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, fsync_folder, make_folder, read_bounded, write_atomic

BYTES_MAX = 8 << 20


def read_ledger(path: Path) -> Ledger | None:
    """The stored ledger, None if there is none; StorageError if it is damaged."""
    if not exists(path):
        return None
    content = read_bounded(path, BYTES_MAX)
    try:
        return Ledger.model_validate_json(content, extra="ignore")
    except ValidationError as error:
        raise StorageError(f"{path} is damaged: {error.errors()[0]['msg']}") from None


def write_ledger(path: Path, ledger: Ledger) -> None:
    """Replace the file atomically and durably; StorageError if that fails."""
    make_folder(path.parent)
    write_atomic(path, ledger.model_dump_json(indent=1).encode())
    fsync_folder(path.parent)
