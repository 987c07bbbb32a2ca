"""LedgerFile: the ledger of rented machines on the disk of a node."""

import asyncio
import logging
from pathlib import Path

from pydantic import ValidationError

from managers.rental.rented_machine_ledger import Ledger
from ringrift_core.errors import StorageError
from ringrift_core.storage import exists, fsync_folder, read_bounded, write_atomic

BYTES_MAX = 8 << 20

logger = logging.getLogger(__name__)


class LedgerFile:
    """One file; it has the whole ledger or the one before, even after a power cut."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def read(self) -> Ledger | None:
        """The stored ledger, None if there is none; StorageError if it is damaged."""
        return await asyncio.to_thread(self._read)

    async def write(self, ledger: Ledger) -> None:
        """Return when a ledger is on the disk; StorageError if it cannot be."""
        await asyncio.to_thread(self._write, ledger.model_dump_json(indent=1).encode())

    def _read(self) -> Ledger | None:
        if not exists(self._path):
            return None
        content = read_bounded(self._path, BYTES_MAX)
        try:
            return Ledger.model_validate_json(content, extra="ignore")
        except ValidationError as error:
            raise StorageError(f"{self._path} is damaged: {error.errors()[0]['msg']}") from None

    def _write(self, content: bytes) -> None:
        write_atomic(self._path, content)
        fsync_folder(self._path.parent)
