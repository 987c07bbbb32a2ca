"""RelayChainDownload: fetches a file from a node that may still be fetching it (relay_chain.py).

That node sends each chunk as soon as it has it. If it fails, the plan names another one, which continues with the next
chunk.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence

from p2p.exchange.transfer.bandwidth import TransferSlots
from p2p.exchange.transfer.blob_server import NOT_HERE_YET
from p2p.exchange.transfer.parallel_download import (
    BYTE_PLANES,
    BadChunkError,
    DownloadTimeouts,
    no_throttle,
    verify_and_store_chunks,
)
from p2p.exchange.transfer.partial_downloads import ActiveDownload
from p2p.exchange.transfer.weight_compression import InvalidFrameError
from p2p.transport.client.signed_calls import CallError, CallRefusedError, SignedClient

WAIT_S = 5  # how long to wait for a parent that lacks the next chunk, before requesting a parent again
# The ephemeral strategy has shorter limits, so that a vanished parent is replaced within five seconds.
EPHEMERAL_WAIT_S = 1
EPHEMERAL_SILENCE_S = 3.0
STARVED_S = 30.0  # after this long without a new chunk, the file is fetched from its holders instead

logger = logging.getLogger(__name__)
# Takes the nodes that have failed, and returns the node to fetch from
RequestParent = Callable[[Sequence[str]], Awaitable[str | None]]


class RelayChainDownload:
    """Fetches the missing chunks of a file."""

    def __init__(
        self,
        calls: SignedClient,
        incoming: ActiveDownload,
        limits: DownloadTimeouts,
        request_parent: RequestParent,
        slots: TransferSlots,
        *,
        is_ephemeral: bool,
    ) -> None:
        """Prepare a download. It occupies no slot, but slows less urgent transfers while the parent is sending."""
        self._slots = slots
        self._calls = calls
        self._sha256 = incoming.file.sha256
        self._incoming = incoming
        self._limits = limits
        self._request_parent = request_parent
        self._wait_s = EPHEMERAL_WAIT_S if is_ephemeral else WAIT_S
        self._silence_s = EPHEMERAL_SILENCE_S if is_ephemeral else WAIT_S + limits.silence_s
        self._response_s = EPHEMERAL_SILENCE_S if is_ephemeral else None  # for all addresses and relays together
        self._chunk_at = 0.0

    async def run(self) -> None:
        """Fetch what is missing, until the plan ends or chunks stop arriving. Raises StorageError if the disk fails."""
        lost: list[str] = []
        self._chunk_at = self._now()
        while self._now() - self._chunk_at < STARVED_S:
            chunk_range = self._next_missing_chunks()
            if chunk_range is None:
                break
            parent = await self._request_parent(lost)
            if parent is None:
                break
            try:
                await self._fetch_from_parent(parent, chunk_range)
            except (CallError, InvalidFrameError, BadChunkError, TimeoutError) as error:
                if not (isinstance(error, CallRefusedError) and error.code == NOT_HERE_YET):
                    reason = str(error) or "it has not responded"
                    logger.info("blob %s: switching from %s to another node: %s", self._sha256[:16], parent, reason)
                    lost.append(parent)

    def _next_missing_chunks(self) -> range | None:
        """Return the first run of consecutive missing chunks, or None if all chunks are here."""
        received = self._incoming.received
        count = len(self._incoming.content.chunks)
        first = next((index for index in range(count) if index not in received), None)
        if first is None:
            return None
        return range(first, next((index for index in range(first, count) if index in received), count))

    async def _fetch_from_parent(self, parent: str, run: range) -> None:
        """Request a range of chunks, and store each as it arrives. The parent may end its response early."""
        chunk_list = self._incoming.content
        first = run.start * chunk_list.chunk_bytes
        stop = min(run.stop * chunk_list.chunk_bytes, chunk_list.size_bytes)
        async with (
            asyncio.timeout(self._response_s) as deadline,
            self._calls.fetch_range(
                parent,
                f"/blobs/{self._sha256}",
                first,
                stop,
                timeout_s=self._limits.range_timeout_s(stop - first),
                silence_s=self._silence_s,
                wait_s=self._wait_s,
                encoding=BYTE_PLANES,
            ) as parts,
        ):
            deadline.reschedule(None)
            with self._slots.hold_back_less_urgent("net"):
                async for _ in verify_and_store_chunks(parent, parts, run.start, self._incoming, no_throttle):
                    self._chunk_at = self._now()

    def _now(self) -> float:
        return asyncio.get_running_loop().time()
