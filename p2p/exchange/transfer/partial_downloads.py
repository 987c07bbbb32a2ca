"""Files that are being downloaded: their chunks arrive in any order, survive a restart, and can be relayed to others.

PartialFile blocks, so it must not be used on the event loop. No record of progress is kept: opening the file checks
which chunks have the right digest. Every failure of the disk is a StorageError that says what to do.

ActiveDownloads is for the event loop's thread. The entry of a net outlives its download by LINGER_S, because the
catalogue only lists it after a process has checked it. Files are read through open handles, so they may be moved.
"""

import asyncio
import hashlib
import os
import shutil
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

from p2p.exchange.manifests import ChunkDigestList
from ringrift_core.errors import StorageError
from ringrift_core.storage import ADVICE, FLUSHED_BYTES, fsync_file, make_folder, move_atomic

SUFFIX = ".part"
FREE_SPACE_FACTOR = 2  # this many times the size must be free before a download begins
LINGER_S = 10.0


class PartialFile:
    """The file `<folder>/<sha256>.part`."""

    def __init__(self, folder: Path, sha256: str, content: ChunkDigestList) -> None:
        self.path = folder / f"{sha256}{SUFFIX}"
        self.sha256 = sha256
        self.content = content
        self._unflushed = 0  # bytes since the last flush; approximate, because several threads write

    def create_or_resume(self) -> frozenset[int]:
        """Create the file if necessary and return the chunks that it has.

        Raises StorageError if there is no space for it.
        """
        make_folder(self.path.parent)
        with _as_storage_errors(self.path):
            existing_bytes = self.path.stat().st_size if self.path.exists() else 0
            self._require_free_space(existing_bytes)
            with self.path.open("ab") as file:
                file.truncate(self.content.size_bytes)
            with self.path.open("rb") as file:
                chunks = iter(lambda: file.read(self.content.chunk_bytes), b"") if existing_bytes else iter(())
                return frozenset(index for index, chunk in enumerate(chunks) if self._is_valid_chunk(index, chunk))

    def write_chunk(self, index: int, chunk: bytes) -> bool:
        """Write a chunk if its digest is right, and return whether it was."""
        if not self._is_valid_chunk(index, chunk):
            return False
        with _as_storage_errors(self.path), self.path.open("r+b") as file:
            file.seek(index * self.content.chunk_bytes)
            file.write(chunk)
            self._unflushed += len(chunk)
            if self._unflushed >= FLUSHED_BYTES:
                self._unflushed = 0
                file.flush()
                fsync_file(file.fileno())
        return True

    def verify_or_delete(self) -> bool:
        """Return whether the complete file has the digest in its name. If not, it is removed."""
        with _as_storage_errors(self.path):
            with self.path.open("rb") as file:
                is_valid = hashlib.file_digest(file, "sha256").hexdigest() == self.sha256
            if not is_valid:
                self.path.unlink()
        return is_valid

    def move_to(self, path: Path) -> None:
        """Move the complete file to its final path: flush it to the disk, then rename it."""
        make_folder(path.parent)
        move_atomic(self.path, path)

    def _is_valid_chunk(self, index: int, chunk: bytes) -> bool:
        return index < len(self.content.chunks) and hashlib.sha256(chunk).hexdigest() == self.content.chunks[index]

    def _require_free_space(self, existing_bytes: int) -> None:
        free = shutil.disk_usage(self.path.parent).free
        needed = FREE_SPACE_FACTOR * self.content.size_bytes - existing_bytes
        if free < needed:
            raise StorageError(
                f"{free >> 20} MiB free, but {needed >> 20} are needed for a file of "
                f"{self.content.size_bytes >> 20} MiB from another node: free some space",
                path=self.path.parent,
            )


class ActiveDownload:
    """A file of which some chunks are here and verified."""

    def __init__(self, file: PartialFile, here: Collection[int]) -> None:
        """Open the file until `close` is called. `here` lists the chunks that it already has."""
        self.file = file
        self.content = file.content
        self.received = set(here)
        self.bytes_from = Counter[str]()  # verified bytes, by sender
        self._handle = os.open(file.path, os.O_RDONLY | os.O_CLOEXEC)
        self._changed = asyncio.Event()  # set when the next chunk arrives

    @property
    def received_fraction(self) -> float:
        """The share of the chunks that are here."""
        return len(self.received) / len(self.content.chunks)

    def mark_received(self, index: int) -> None:
        """Record that a chunk is here and verified."""
        self.received.add(index)
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_chunk(self, index: int, timeout_s: float) -> bool:
        """Wait until a chunk is here. Returns False when it does not come in time."""
        try:
            async with asyncio.timeout(timeout_s):
                while index not in self.received:
                    await self._changed.wait()
        except TimeoutError:
            return False
        return True

    def open_reader(self) -> int:
        """Return a new file descriptor for reading the file. The caller must close it."""
        return os.dup(self._handle)

    def close(self) -> None:
        """Close the file."""
        os.close(self._handle)


class ActiveDownloads:
    """The files that are being fetched, by digest."""

    def __init__(self) -> None:
        self._files: dict[str, ActiveDownload] = {}

    def get(self, sha256: str) -> ActiveDownload | None:
        """Return a file that is being fetched, or has just been."""
        return self._files.get(sha256)

    @asynccontextmanager
    async def track_download(self, file: PartialFile, *, lingers: bool) -> AsyncIterator[ActiveDownload]:
        """Make a file's chunks available to other nodes while it is downloaded inside the `async with` block.

        With `lingers`, they stay available for LINGER_S afterwards. Raises StorageError if there is no space for the
        file.
        """
        received = await asyncio.to_thread(file.create_or_resume)
        incoming = ActiveDownload(file, received)
        self._files[file.sha256] = incoming
        try:
            yield incoming
        finally:
            if lingers:
                asyncio.get_running_loop().call_later(LINGER_S, self._remove, incoming)
            else:  # thousands of shards may come one after the other, and each has a file open
                self._remove(incoming)

    def _remove(self, incoming: ActiveDownload) -> None:
        if self._files.get(incoming.file.sha256) is incoming:
            del self._files[incoming.file.sha256]
        incoming.close()


@contextmanager
def _as_storage_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "check the disk")
        raise StorageError(f"cannot be written ({error.strerror}); {advice}", path=path) from error
