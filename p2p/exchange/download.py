"""Download: fetches one file from several holders at once and verifies each chunk as it arrives.

Up to SEATS holders are asked at a time, each for a run of chunks. A holder that is silent, slow, refuses or sends a
wrong chunk is not asked again for this file: the next holder takes its place, and its chunks are requested from the
others. So when this process or a holder dies, at most one unfinished chunk per holder is lost.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass

from p2p.exchange.arriving import ArrivingFile
from p2p.exchange.byte_planes import ENCODING, EncodingError, decode_frames
from p2p.exchange.chunk_queue import ChunkQueue
from p2p.net.node_calls import CallError, ContentEncoding, NodeCalls
from ringrift_core.blob import CHUNK_BYTES
from ringrift_core.errors import RingriftError

BYTE_PLANES = ContentEncoding(ENCODING, decode_frames)
HOLDERS_AT_ONCE = 4  # holders that are asked at once

logger = logging.getLogger(__name__)
Throttle = Callable[[int], Awaitable[None]]  # called with the number of bytes received; returns when more may come


class FetchError(RingriftError):
    """A file cannot be fetched now; the message names it and what was wrong with each holder."""


class WrongChunk(RingriftError):  # noqa: N818 - what came
    """A holder has sent something other than the requested chunk."""


@dataclass(frozen=True, slots=True)
class HolderLimits:
    """Time limits for a holder."""

    silence_s: float = 10.0  # longest pause between two pieces of data
    start_s: float = 10.0  # allowed per run, in addition to the time for its bytes
    least_bytes_s: int = 64 << 10  # slowest speed of a run
    run_chunks: int = 8  # of 1 MiB, in one request

    def run_s(self, size_bytes: int) -> float:
        """Return the time limit for a run of this size."""
        return self.start_s + size_bytes / self.least_bytes_s


async def unpaced(_size: int) -> None:
    """Return at once: no speed limit."""


class Download:
    """Fetches the missing chunks of a file."""

    def __init__(self, calls: NodeCalls, arriving: ArrivingFile, limits: HolderLimits, throttle: Throttle) -> None:
        """`arriving` knows which chunks are here, and learns of each that comes."""
        self._calls = calls
        self._sha256 = arriving.file.sha256
        self._content = arriving.content
        self._arriving = arriving
        self._limits = limits
        self._throttle = throttle
        self._queue = ChunkQueue(0, (), 1)
        self._holders = 1
        self._progress = asyncio.Condition()
        self.failed: dict[str, str] = {}  # holders that are no longer asked, and why

    async def run(self, holders: Sequence[str]) -> bool:
        """Fetch what is missing; False when all holders failed before that. StorageError when the disk fails."""
        run_max = self._limits.run_chunks * CHUNK_BYTES // self._content.chunk_bytes
        self._queue = ChunkQueue(len(self._content.chunks), self._arriving.here, run_max)
        waiting = [*dict.fromkeys(holders)]
        self._holders = min(HOLDERS_AT_ONCE, len(waiting))
        workers = [asyncio.ensure_future(self._use_holders(waiting)) for _ in range(self._holders)]
        done = asyncio.ensure_future(self._finished())
        try:
            rest = {*workers}
            while rest and not self._queue.finished:
                ended, _ = await asyncio.wait({done, *rest}, return_when=asyncio.FIRST_COMPLETED)
                for task in ended - {done}:
                    task.result()
                rest -= ended
        finally:
            for task in (*workers, done):
                task.cancel()
            await asyncio.gather(*workers, done, return_exceptions=True)
        return self._queue.finished

    async def _finished(self) -> None:
        async with self._progress:
            await self._progress.wait_for(lambda: self._queue.finished)

    async def _use_holders(self, waiting: list[str]) -> None:
        """Ask one holder after the other, each until it fails or the file is complete."""
        while waiting and not self._queue.finished:
            holder = waiting.pop(0)
            try:
                await self._download_from(holder)
            except (CallError, EncodingError, WrongChunk) as error:
                self.failed[holder] = str(error)
                logger.warning("blob %s: no longer asking %s: %s", self._sha256[:16], holder, error)
            finally:
                self._queue.release(holder)
                async with self._progress:
                    self._progress.notify_all()

    async def _download_from(self, holder: str) -> None:
        while (run := await self._next(holder)) is not None:
            await self._run(holder, run)
            self._queue.release(holder)

    async def _next(self, holder: str) -> range | None:
        """Wait until there is a run for a holder and return it; None when the file is complete."""
        async with self._progress:
            while not self._queue.finished:
                run = self._queue.take(holder, self._holders)
                if run is not None:
                    return run
                await self._progress.wait()  # until another holder delivers or fails; time limits ensure one of them
        return None

    async def _run(self, holder: str, run: range) -> None:
        """Fetch a run and store each chunk as soon as it is complete."""
        size = self._content.chunk_bytes
        first, stop = run.start * size, min(run.stop * size, self._content.size_bytes)
        limit_s = self._limits.run_s(stop - first)
        path = f"/blobs/{self._sha256}"
        async with self._calls.fetch_range(
            holder, path, first, stop, timeout_s=limit_s, silence_s=self._limits.silence_s, encoding=BYTE_PLANES
        ) as parts:
            count = 0
            async for index in stored_chunks(holder, parts, run.start, self._arriving, self._throttle):
                self._queue.mark_received(index)
                async with self._progress:
                    self._progress.notify_all()
                count += 1
            if count < len(run):
                raise WrongChunk(f"it sent {count} of {len(run)} chunks")


async def stored_chunks(
    sender: str, parts: AsyncIterator[bytes], first: int, arriving: ArrivingFile, throttle: Throttle
) -> AsyncIterator[int]:
    """Verify and store the chunks that come, from number `first` on; yield the number of each.

    WrongChunk when one has not the digest that it should have.
    """
    index = first
    async for chunk in joined_chunks(parts, arriving.content.chunk_bytes, throttle):
        if not await asyncio.to_thread(arriving.file.put, index, chunk):
            raise WrongChunk(f"chunk {index} does not match its digest")
        arriving.note(index)
        arriving.bytes_from[sender] += len(chunk)
        yield index
        index += 1


async def joined_chunks(parts: AsyncIterator[bytes], chunk_bytes: int, throttle: Throttle) -> AsyncIterator[bytes]:
    """Join pieces of data into chunks; the last one may be shorter."""
    buffer = bytearray()
    async for part in parts:
        await throttle(len(part))
        buffer += part
        while len(buffer) >= chunk_bytes:
            yield bytes(buffer[:chunk_bytes])
            del buffer[:chunk_bytes]
    if buffer:
        yield bytes(buffer)
