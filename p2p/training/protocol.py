"""The messages and files that nodes send each other to share a training run."""

import asyncio
from pathlib import Path
from typing import Annotated

from pydantic import Field

from managers.files.file_ref import BasePeerMessage
from managers.state.records.base import Count, Digest, Name
from p2p.exchange.context import FileExchangeContext
from ringrift_core.blob_digest import hash_file_chunks
from ringrift_core.config.field_types import NetSize
from ringrift_core.config.settings_sections import MACHINES_MAX
from ringrift_core.storage import move_atomic

READY_S = 180.0  # time for a helper to fetch its games and start
ROUND_S = 900.0  # timeout of a round, including both transfers


class HelperRecruitRequest(BasePeerMessage):
    """How a node of 0.3.0 recruits a helper."""

    fence: Count  # the fencing token of the caller's job
    size: NetSize
    machines: Annotated[int, Field(ge=2, le=MACHINES_MAX)]  # how many machines share the run


class RunHelpersRequest(BasePeerMessage):
    """How a node of 0.3.0 requests helpers from the leader."""

    alone_s: Annotated[float, Field(ge=0)]  # how long the rest of the run would take without helpers


class HelperAssignment(BasePeerMessage):
    """The leader's response to that request."""

    machines: Annotated[int, Field(ge=1, le=MACHINES_MAX)] = 1
    nodes: tuple[Name, ...] = ()  # the nodes that may help, the best first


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
