"""Names files by digests of their content and of their chunks, so that each chunk can be verified on arrival."""

import hashlib
from dataclasses import dataclass
from pathlib import Path

from ringrift_core.errors import StorageError
from ringrift_core.storage import UnreadableError

CHUNK_BYTES = 1 << 20  # unit of transfer: a failed transfer repeats one chunk


@dataclass(frozen=True, slots=True)
class BlobRef:
    """Identifies the content of a file: its digest, its size, and a digest over the digests of its chunks (in hex)."""

    sha256: str
    size_bytes: int
    chunks: str  # SHA-256 over the 32-byte digests of the chunks of 1 MiB, in order

    @staticmethod
    def from_bytes(content: bytes) -> "BlobRef":
        """Compute the reference of some bytes."""
        chunks_hash = hashlib.sha256()
        for start in range(0, len(content), CHUNK_BYTES):
            chunks_hash.update(hashlib.sha256(content[start : start + CHUNK_BYTES]).digest())
        return BlobRef(hashlib.sha256(content).hexdigest(), len(content), chunks_hash.hexdigest())


def hash_file_chunks(path: Path, chunk_bytes: int = CHUNK_BYTES) -> tuple[BlobRef, tuple[str, ...]]:
    """Compute the reference of a file and the digests (hex) of its chunks, reading one chunk at a time.

    `BlobRef.chunks` is valid only with the default chunk size. StorageError when the file cannot be read.
    """
    file_hash = hashlib.sha256()
    chunks_hash = hashlib.sha256()
    size = 0
    chunk_digests = []
    try:
        with path.open("rb") as file:
            while chunk := file.read(chunk_bytes):
                digest = hashlib.sha256(chunk)
                file_hash.update(chunk)
                chunks_hash.update(digest.digest())
                size += len(chunk)
                chunk_digests.append(digest.hexdigest())
    except (FileNotFoundError, IsADirectoryError) as error:
        raise StorageError(f"cannot be read: {error.strerror}", path=path) from error
    except OSError as error:
        raise UnreadableError(f"cannot be read: {error.strerror}", path=path) from error
    return BlobRef(file_hash.hexdigest(), size, chunks_hash.hexdigest()), tuple(chunk_digests)
