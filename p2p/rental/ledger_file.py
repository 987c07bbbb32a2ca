"""LedgerFile: the ledger of rented machines on the disk of a node."""

import asyncio
import platform
from pathlib import Path

from managers.rental.ledger import FolderIdentity, Ledger
from managers.rental.ledger_storage import read_ledger, write_ledger
from ringrift_core.storage import make_folder


class LedgerFile:
    """Reads and writes a ledger off the event loop. Writes are atomic, even in a power cut."""

    def __init__(self, path: Path) -> None:
        self._path = path

    async def read(self) -> Ledger | None:
        """Return the stored ledger, or None if there is none. Raise StorageError if it is damaged."""
        return await asyncio.to_thread(read_ledger, self._path)

    async def identify_folder(self) -> FolderIdentity:
        """Describe the folder of the file, which is created if it is missing."""
        folder = self._path.parent
        await asyncio.to_thread(make_folder, folder)
        status = await asyncio.to_thread(folder.stat)
        return FolderIdentity(location=f"{platform.node()}:{folder}", inode=status.st_ino)

    async def write(self, ledger: Ledger) -> None:
        """Store a ledger durably. Raise StorageError if that fails."""
        await asyncio.to_thread(write_ledger, self._path, ledger)
