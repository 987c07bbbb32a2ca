"""PartialFile: a file that arrives chunk by chunk, in any order; received chunks survive a restart.

No record of progress is kept: opening the file checks which chunks have the right digest. For threads other than the
event loop's. Every failure of the disk is a StorageError that says what to do.
"""

import hashlib
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from p2p.exchange.refs import ChunkList
from ringrift_core.errors import StorageError
from ringrift_core.storage import ADVICE, FLUSHED_BYTES, fsync_file, make_folder, move_atomic

SUFFIX = ".part"
FREE_SPACE_FACTOR = 2  # this many times the size must be free before a download begins


class PartialFile:
    """The file `<folder>/<sha256>.part`."""

    def __init__(self, folder: Path, sha256: str, content: ChunkList) -> None:
        self.path = folder / f"{sha256}{SUFFIX}"
        self.sha256 = sha256
        self.content = content
        self._unflushed = 0  # bytes, about: several threads write

    def create_or_resume(self) -> frozenset[int]:
        """Create the file if necessary and return the chunks that it has; StorageError when there is no room for it."""
        make_folder(self.path.parent)
        with _as_storage_errors(self.path):
            known = self.path.stat().st_size if self.path.exists() else 0
            self._require_free_space(known)
            with self.path.open("ab") as file:
                file.truncate(self.content.size_bytes)
            with self.path.open("rb") as file:
                read = iter(lambda: file.read(self.content.chunk_bytes), b"") if known else iter(())
                return frozenset(index for index, chunk in enumerate(read) if self._is_valid_chunk(index, chunk))

    def write_chunk(self, index: int, chunk: bytes) -> bool:
        """Write a chunk; False, and nothing is written, when its digest is wrong."""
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
        """Return whether the complete file has the digest in its name; if not, it is removed."""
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

    def _require_free_space(self, known: int) -> None:
        free, needed = shutil.disk_usage(self.path.parent).free, FREE_SPACE_FACTOR * self.content.size_bytes - known
        if free < needed:
            raise StorageError(
                f"{self.path.parent}: {free >> 20} MiB free, but {needed >> 20} are needed for a file of "
                f"{self.content.size_bytes >> 20} MiB from another node: free some space"
            )


@contextmanager
def _as_storage_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        advice = ADVICE.get(error.errno or 0, "check the disk")
        raise StorageError(f"{path}: cannot be written ({error.strerror}); {advice}") from error
