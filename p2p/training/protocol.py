"""The messages and files that nodes send each other to share a training run."""

import asyncio
from pathlib import Path

from managers.files.file_ref import BasePeerMessage
from managers.state.records.base import Digest
from p2p.exchange.context import FileExchangeContext
from ringrift_core.blob_digest import hash_file_chunks
from ringrift_core.storage import move_atomic

READY_S = 180.0  # time for a helper to fetch its games and start
ROUND_S = 900.0  # timeout of a round, including both transfers


class WeightsRef(BasePeerMessage):
    """A file of weights, or of changes to them, that the sender serves as a blob."""

    sha256: Digest


async def publish_weights_blob(files: FileExchangeContext, path: Path) -> WeightsRef:
    """Let other nodes download a file. Raises StorageError if it cannot be read."""
    blob, _ = await asyncio.to_thread(hash_file_chunks, path)
    files.catalogue.add_unlisted_file(blob.sha256, path)
    return WeightsRef(sha256=blob.sha256)


async def fetch_weights(files: FileExchangeContext, ref: WeightsRef, game: str, node: str, target: Path) -> None:
    """Download a file from a node to `target`. Raises FetchError, or StorageError if it cannot be stored."""
    path = await files.fetcher.fetch(ref.sha256, "weights", game, [node])
    await asyncio.to_thread(_move_or_discard, path, target)


def _move_or_discard(path: Path, target: Path) -> None:
    try:
        move_atomic(path, target)
    finally:
        path.unlink(missing_ok=True)  # if the job has ended, its folder may be gone
