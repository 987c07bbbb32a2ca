"""IncomingFiles: the files that this node is fetching, so that it can pass on the chunks that it has.

The entry of a net outlives its download by LINGER_S, because the catalogue only lists it after a process has checked
it. The files are read through their open handles, so it does not matter where they are moved meanwhile. For the event
loop's thread.
"""

import asyncio
import os
from collections import Counter
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager

from p2p.exchange.partial_file import PartialFile

LINGER_S = 10.0


class IncomingFile:
    """A file of which some chunks are here and verified."""

    def __init__(self, file: PartialFile, here: Collection[int]) -> None:
        """It holds the file open until `close`."""
        self.file = file
        self.content = file.content
        self.received = set(here)
        self.bytes_from = Counter[str]()  # verified, by sender
        self._handle = os.open(file.path, os.O_RDONLY | os.O_CLOEXEC)
        self._changed = asyncio.Event()  # set when the next chunk arrives

    @property
    def received_share(self) -> float:
        """The share of the chunks that are here."""
        return len(self.received) / len(self.content.chunks)

    def mark_received(self, index: int) -> None:
        """Note that a chunk is here and verified."""
        self.received.add(index)
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_chunk(self, index: int, timeout_s: float) -> bool:
        """Wait until a chunk is here; False when it does not come in time."""
        try:
            async with asyncio.timeout(timeout_s):
                while index not in self.received:
                    await self._changed.wait()
        except TimeoutError:
            return False
        return True

    def open_reader(self) -> int:
        """Return a file descriptor of its own for a reader, who closes it."""
        return os.dup(self._handle)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)


class IncomingFiles:
    """The files that are being fetched, by digest."""

    def __init__(self) -> None:
        self._files: dict[str, IncomingFile] = {}

    def get(self, sha256: str) -> IncomingFile | None:
        """Return a file that is being fetched, or has just been."""
        return self._files.get(sha256)

    @asynccontextmanager
    async def track_download(self, file: PartialFile, *, lingers: bool) -> AsyncIterator[IncomingFile]:
        """Offer the chunks of a file that the block fetches, and with `lingers` for a while longer.

        StorageError when there is no room for it.
        """
        received = await asyncio.to_thread(file.create_or_resume)
        incoming = self._files[file.sha256] = IncomingFile(file, received)
        try:
            yield incoming
        finally:
            if lingers:
                asyncio.get_running_loop().call_later(LINGER_S, self._remove, incoming)
            else:  # thousands of shards may come one after the other, and each has a file open
                self._remove(incoming)

    def _remove(self, incoming: IncomingFile) -> None:
        if self._files.get(incoming.file.sha256) is incoming:
            del self._files[incoming.file.sha256]
        incoming.close()
