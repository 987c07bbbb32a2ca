"""LedgerFile: the ledger of rented machines on the disk of a node."""

import asyncio
import logging
from pathlib import Path

from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import read_ledger, write_ledger

logger = logging.getLogger(__name__)


class LedgerFile:
    """One file; it has the whole ledger or the one before, even after a power cut."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def read(self) -> Ledger | None:
        """The stored ledger, None if there is none; StorageError if it is damaged."""
        return await asyncio.to_thread(read_ledger, self._path)

    async def write(self, ledger: Ledger) -> None:
        """Return when a ledger is on the disk; StorageError if it cannot be."""
        await asyncio.to_thread(write_ledger, self._path, ledger)
