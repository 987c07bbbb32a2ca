"""ParallelDownload: fetches one file from several holders at once and verifies each chunk as it arrives.

Up to HOLDERS_AT_ONCE holders each send a run of chunks. A holder that is silent, slow, refuses or sends a wrong chunk
is dropped for this file: the next holder takes its place, and its chunks are requested from the others. So when this
process or a holder dies, at most one unfinished chunk per holder is lost.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass

from p2p.exchange.transfer.chunk_scheduler import ChunkRequestScheduler
from p2p.exchange.transfer.partial_downloads import ActiveDownload
from p2p.exchange.transfer.weight_compression import ENCODING, InvalidFrameError, decode_frames
from p2p.transport.client.signed_calls import CallError, DownloadEncoding, SignedClient
from ringrift_core.blob_digest import CHUNK_BYTES
from ringrift_core.errors import RingriftError

BYTE_PLANES = DownloadEncoding(ENCODING, decode_frames)
HOLDERS_AT_ONCE = 4

logger = logging.getLogger(__name__)
Throttle = Callable[[int], Awaitable[None]]  # called with the number of bytes received; returns when more may come


class FetchError(RingriftError):
    """A file cannot be fetched now; the message names it and what was wrong with each holder."""


class BadChunkError(RingriftError):
    """A holder has sent something other than the requested chunk."""


@dataclass(frozen=True, slots=True)
class DownloadTimeouts:
    """Time limits for a holder."""

    silence_s: float = 10.0  # longest pause between two pieces of data
    start_s: float = 10.0  # allowed per run, in addition to the time for its bytes
    min_bytes_s: int = 64 << 10  # slowest speed of a run
    run_chunks: int = 8  # size of one request, in chunks of 1 MiB

    def range_timeout_s(self, size_bytes: int) -> float:
        """Return the time limit for a run of this size."""
        return self.start_s + size_bytes / self.min_bytes_s


async def no_throttle(_size: int) -> None:
    """Return at once: no speed limit."""


class ParallelDownload:
    """Fetches the missing chunks of a file."""

    def __init__(
        self, calls: SignedClient, incoming: ActiveDownload, limits: DownloadTimeouts, throttle: Throttle
    ) -> None:
        """Prepare a download. `incoming` tracks which chunks have arrived."""
        self._calls = calls
        self._sha256 = incoming.file.sha256
        self._content = incoming.content
        self._incoming = incoming
        self._limits = limits
        self._throttle = throttle
        self._queue = ChunkRequestScheduler(count=0, have=(), run_max=1)  # replaced by `run`
        self._holders = 1
        self._progress = asyncio.Condition()
        self.failed: dict[str, str] = {}  # holders that were dropped, and why

    async def run(self, holders: Sequence[str]) -> bool:
        """Fetch the missing chunks, and return False if all holders fail first.

        Raises StorageError if the disk fails.
        """
        run_max = self._limits.run_chunks * CHUNK_BYTES // self._content.chunk_bytes
        self._queue = ChunkRequestScheduler(len(self._content.chunks), self._incoming.received, run_max)
        waiting = [*dict.fromkeys(holders)]
        self._holders = min(HOLDERS_AT_ONCE, len(waiting))
        workers = [asyncio.ensure_future(self._run_worker(waiting)) for _ in range(self._holders)]
        completion = asyncio.ensure_future(self._wait_until_complete())

        try:
            running_workers = {*workers}
            while running_workers and not self._queue.is_complete:
                ended, _ = await asyncio.wait({completion, *running_workers}, return_when=asyncio.FIRST_COMPLETED)
                for task in ended - {completion}:
                    task.result()
                running_workers -= ended
        finally:
            for task in (*workers, completion):
                task.cancel()
            await asyncio.gather(*workers, completion, return_exceptions=True)
        return self._queue.is_complete

    async def _wait_until_complete(self) -> None:
        async with self._progress:
            await self._progress.wait_for(lambda: self._queue.is_complete)

    async def _run_worker(self, waiting: list[str]) -> None:
        """Download from one holder after the other, each until it fails or the file is complete."""
        while waiting and not self._queue.is_complete:
            holder = waiting.pop(0)
            try:
                await self._download_from(holder)
            except (CallError, InvalidFrameError, BadChunkError) as error:
                self.failed[holder] = str(error)
                logger.warning("blob %s: no longer asking %s: %s", self._sha256[:16], holder, error)
            finally:
                self._queue.requeue_undelivered(holder)
                async with self._progress:
                    self._progress.notify_all()

    async def _download_from(self, holder: str) -> None:
        while (run := await self._wait_for_chunk_range(holder)) is not None:
            await self._download_range(holder, run)
            self._queue.requeue_undelivered(holder)

    async def _wait_for_chunk_range(self, holder: str) -> range | None:
        """Wait until there is a run for a holder and return it. Returns None when the file is complete."""
        async with self._progress:
            while not self._queue.is_complete:
                run = self._queue.assign_chunks(holder, self._holders)
                if run is not None:
                    return run
                await self._progress.wait()  # until another holder delivers or fails; time limits ensure one of them
        return None

    async def _download_range(self, holder: str, run: range) -> None:
        size = self._content.chunk_bytes
        first = run.start * size
        stop = min(run.stop * size, self._content.size_bytes)
        limit_s = self._limits.range_timeout_s(stop - first)
        path = f"/blobs/{self._sha256}"
        async with self._calls.fetch_range(
            holder, path, first, stop, timeout_s=limit_s, silence_s=self._limits.silence_s, encoding=BYTE_PLANES
        ) as parts:
            count = 0
            async for index in verify_and_store_chunks(holder, parts, run.start, self._incoming, self._throttle):
                self._queue.mark_received(index)
                async with self._progress:
                    self._progress.notify_all()
                count += 1
            if count < len(run):
                raise BadChunkError(f"it sent {count} of {len(run)} chunks")


async def verify_and_store_chunks(
    sender: str, parts: AsyncIterator[bytes], first: int, incoming: ActiveDownload, throttle: Throttle
) -> AsyncIterator[int]:
    """Verify and store the chunks of a stream that starts at index `first`, and yield the index of each.

    Raises BadChunkError if a chunk does not match its digest.
    """
    index = first
    async for chunk in rechunk_stream(parts, incoming.content.chunk_bytes, throttle):
        if not await asyncio.to_thread(incoming.file.write_chunk, index, chunk):
            raise BadChunkError(f"chunk {index} does not match its digest")
        incoming.mark_received(index)
        incoming.bytes_from[sender] += len(chunk)
        yield index
        index += 1


async def rechunk_stream(parts: AsyncIterator[bytes], chunk_bytes: int, throttle: Throttle) -> AsyncIterator[bytes]:
    """Join pieces of data into chunks. The last one may be shorter."""
    buffer = bytearray()
    async for part in parts:
        await throttle(len(part))
        buffer += part
        while len(buffer) >= chunk_bytes:
            yield bytes(buffer[:chunk_bytes])
            del buffer[:chunk_bytes]
    if buffer:
        yield bytes(buffer)
