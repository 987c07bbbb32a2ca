"""FileFetcher: brings one file to this node from any nodes that hold it, verifies it and moves it into place.

    path = await fetcher.fetch(sha256, "net", "hex8_2p", ["node-2", "node-3"])

Only the SHA-256 is trusted. Holders report the digests of a file's chunks; those that report the same list are used
together, the largest such group first. If the complete file has another digest, the list was wrong and the next group
is tried. A net is checked like one that a user adds, a shard must match its manifest, and a match or gauntlet must be
readable. Fetches of the same digest run one at a time; an interrupted one continues after a restart.

A transfer slot is held only while holders are sending, because checking a file or waiting in a relay chain may depend
on other transfers.

Many nodes need a new net at the same time, so a net comes from others that fetch it too (relay_chain.py). What
is missing after that, a broadcast net and any other file come from the holders.
"""

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from weakref import WeakValueDictionary

from pydantic import ValidationError

from managers.cluster.download_reports import SENDERS_MAX, NetDownloadReceipt
from managers.files.file_ref import SIZE_MAX, FileKind, FileRef
from managers.machine.slowdowns import wall_time
from managers.state.records.base import append_bounded
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.exchange.manifests import CHUNKS_MAX, NET_CHUNK_BYTES, ChunkDigestList
from p2p.exchange.transfer import download_installer
from p2p.exchange.transfer.bandwidth import TransferSlots
from p2p.exchange.transfer.chain_download import RelayChainDownload
from p2p.exchange.transfer.chain_planner import RelayChainPlanner
from p2p.exchange.transfer.parallel_download import (
    DownloadTimeouts,
    FetchError,
    ParallelDownload,
    Throttle,
    no_throttle,
)
from p2p.exchange.transfer.partial_downloads import ActiveDownload, ActiveDownloads, PartialFile
from p2p.transport.client.signed_calls import CallError, CallRefusedError, SignedClient
from ringrift_core.blob_digest import CHUNK_BYTES
from ringrift_core.config.settings_sections import SyncStrategyName
from ringrift_core.selfplay.shard_manifest import MANIFEST_BYTES_MAX

FETCHES_MAX = 4
SHARD_FETCHES_MAX = 32  # shards have their own slots; they are small, so round trips limit their rate
HOLDERS_MAX = 8  # how many holders are asked for the chunk list of a file
LIST_BYTES_MAX = 70 * CHUNKS_MAX + 1000
LIST_S = 30.0  # timeout for a chunk list; the holder may have to read the file first
# How long to wait for further chunk lists once one has arrived, and for a manifest before asking the next holder too.
OTHERS_S = 2.0
SMALL_S = 20.0  # timeout for a file of one chunk
RECEIPTS_MAX = 2048  # receipts are kept for this many of the latest nets; most never become champion
HOLDER_LIMITS = DownloadTimeouts()

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _FetchRequest:
    sha256: str
    kind: FileKind
    game: str
    ref: FileRef | None  # what another node has reported about it
    validate: download_installer.ShardValidator | None  # checks a shard before it is installed
    strategy: SyncStrategyName  # applies only to nets

    def __str__(self) -> str:
        return f"{self.kind} {self.sha256[:16]} of {self.game}"


class FileFetcher:
    """Fetches files from other nodes. It can be called concurrently."""

    def __init__(
        self,
        calls: SignedClient,
        catalogue: FileCatalogue,
        admit: download_installer.AdmitNet,
        limits: DownloadTimeouts = HOLDER_LIMITS,
        plans: RelayChainPlanner | None = None,
    ) -> None:
        """Create a fetcher.

        `admit` registers a net that has been downloaded. Without `plans`, every file comes from its holders.
        """
        self._calls = calls
        self._catalogue = catalogue
        self._folder = catalogue.folder
        self._installer = download_installer.DownloadInstaller(catalogue.folder, admit)
        self._limits = limits
        self._plans = plans
        self.incoming = ActiveDownloads()
        self.receipts: dict[str, NetDownloadReceipt] = {}  # by digest
        self._slots = TransferSlots(FETCHES_MAX)
        self._shard_slots = TransferSlots(SHARD_FETCHES_MAX)
        self._locks = WeakValueDictionary[str, asyncio.Lock]()  # by digest; a lock exists only while callers use it

    async def fetch(
        self,
        sha256: str,
        kind: FileKind,
        game: str,
        holders: Sequence[str],
        ref: FileRef | None = None,
        throttle: Throttle = no_throttle,
        read: download_installer.ShardValidator | None = None,
        *,
        strategy: SyncStrategyName = "hybrid",
    ) -> Path:
        """Return the path of a file, fetching it if it is not here.

        `ref` is what other nodes report about it. A shard is kept only if `read` accepts it. Raises FetchError when no
        holder has it or what they send is invalid, and StorageError when the disk fails.
        """
        async with self._locks.setdefault(sha256, asyncio.Lock()):
            local_path = await asyncio.to_thread(download_installer.find_local_file, self._folder, sha256, kind, game)
            if local_path is not None:
                return local_path
            request = _FetchRequest(sha256, kind, game, ref, read, strategy)
            return await self._download_and_install(request, holders, throttle)

    async def _download_and_install(self, request: _FetchRequest, holders: Sequence[str], throttle: Throttle) -> Path:
        sha256 = request.sha256
        kind = request.kind
        game = request.game
        if not holders:
            raise FetchError(f"{request}: no reachable node has it")

        slots = self._slots
        manifest = None
        if kind == "shard":
            slots = self._shard_slots
            async with slots.acquire(kind):
                manifest = await self._fetch_shard_manifest(request, holders)

        # Holders may disagree about the file's chunks. Try one group after another until the whole digest matches.
        problems: dict[str, str] = {}  # what was wrong, by holder
        async for chunk_list, group in self._group_holders_by_chunks(request, holders, problems):
            folder = self._folder.incoming_nets if kind == "net" else self._folder.incoming
            file = PartialFile(folder, sha256, chunk_list)
            async with self.incoming.track_download(file, lingers=kind == "net") as incoming:
                if kind == "net" and request.strategy != "broadcast":
                    await self._download_through_chain(request, incoming, group)
                download = ParallelDownload(self._calls, incoming, self._limits, self._build_throttle(kind, throttle))
                complete = incoming.received_fraction == 1
                if not complete:
                    async with slots.acquire(kind):
                        complete = await download.run(group)
                problems |= download.failed

                if complete and await asyncio.to_thread(file.verify_or_delete):
                    if kind == "net":
                        self._catalogue.cache_verified_chunks(sha256, chunk_list)
                        self._record_download_sources(request, incoming)
                    if kind == "shard" and request.ref is not None:
                        await asyncio.to_thread(self._catalogue.shards.guests.record_uncounted_copy, request.ref)
                    return await self._installer.install(file, sha256, kind, game, manifest, request.validate)
            for holder in group if complete else ():
                problems[holder] = "it reports chunk digests that do not match the file"
                logger.warning("blob %s: no longer asking %s: %s", sha256[:16], holder, problems[holder])

        reasons = "; ".join(dict.fromkeys(problems.values()))
        raise FetchError(f"{request} cannot be fetched: {reasons}")

    async def _download_through_chain(
        self, request: _FetchRequest, incoming: ActiveDownload, sources: Sequence[str]
    ) -> None:
        """Get as many chunks of a net as possible from other nodes that are fetching it too."""
        if self._plans is None:
            return
        is_ephemeral = request.strategy == "ephemeral"
        chunks = len(incoming.content.chunks)
        request_parent = partial(self._plans.request_parent, request.sha256, sources, chunks, is_ephemeral=is_ephemeral)
        chain = RelayChainDownload(
            self._calls, incoming, self._limits, request_parent, self._slots, is_ephemeral=is_ephemeral
        )
        await chain.run()

    def _record_download_sources(self, request: _FetchRequest, incoming: ActiveDownload) -> None:
        bytes_from = dict(incoming.bytes_from.most_common(SENDERS_MAX))
        receipt = NetDownloadReceipt(strategy=request.strategy, at=round(wall_time(), 2), bytes_from=bytes_from)
        self.receipts = append_bounded(self.receipts, request.sha256, receipt, RECEIPTS_MAX)

    def _build_throttle(self, kind: FileKind, throttle: Throttle) -> Throttle:
        """Return a throttle that also gives way to more urgent files."""

        async def pace(size: int) -> None:
            await throttle(size)
            await self._slots.yield_to_urgent(kind)

        return pace

    async def _group_holders_by_chunks(
        self, request: _FetchRequest, holders: Sequence[str], problems: dict[str, str]
    ) -> AsyncIterator[tuple[ChunkDigestList, Sequence[str]]]:
        """Yield the reported chunk lists with their holders: the one that fits `ref` first, then the largest group."""
        sha256 = request.sha256
        ref = request.ref
        if ref is not None and ref.sha256 == sha256 and ref.size_bytes <= CHUNK_BYTES:
            # A file of one chunk needs no list, unless `ref` turns out to have the wrong size.
            yield ChunkDigestList(size_bytes=ref.size_bytes, chunks=(sha256,)), holders

        queried = holders[:HOLDERS_MAX]
        groups: dict[ChunkDigestList, list[str]] = {}
        for holder, content in (await self._fetch_chunk_lists(request, queried, problems)).items():
            groups.setdefault(content, []).append(holder)
        expected_digest = None if ref is None else ref.chunks
        for content in sorted(
            groups, key=lambda chunk_list: (chunk_list.digest != expected_digest, -len(groups[chunk_list]))
        ):
            yield content, groups[content]

    async def _fetch_chunk_lists(
        self, request: _FetchRequest, holders: Sequence[str], problems: dict[str, str]
    ) -> dict[str, ChunkDigestList]:
        """Return the chunk lists that holders report. After the first one, stop when no other comes within OTHERS_S."""
        tasks = {asyncio.ensure_future(self._fetch_chunk_list(request, holder, problems)): holder for holder in holders}
        pending = set(tasks)
        chunk_lists = dict[str, ChunkDigestList]()
        try:
            while pending:
                done, pending = await asyncio.wait(
                    pending, timeout=OTHERS_S if chunk_lists else None, return_when=asyncio.FIRST_COMPLETED
                )
                for task in done:
                    if (content := task.result()) is not None:
                        chunk_lists[tasks[task]] = content
                if not done:
                    break
        finally:
            for task in pending:
                task.cancel()
                problems[tasks[task]] = f"{tasks[task]}: timed out waiting for its chunk list"
            await asyncio.gather(*pending, return_exceptions=True)
        return {holder: chunk_lists[holder] for holder in holders if holder in chunk_lists}

    async def _fetch_chunk_list(
        self, request: _FetchRequest, holder: str, problems: dict[str, str]
    ) -> ChunkDigestList | None:
        """Return a holder's chunk list. If it sends no valid one, add the reason to `problems` and return None."""
        path = f"/blobs/{request.sha256}/chunks"
        if request.kind == "net":
            path += f"?bytes={NET_CHUNK_BYTES}"
        try:
            response = await self._calls.request(holder, "GET", path, timeout_s=LIST_S, bytes_max=LIST_BYTES_MAX)
            content = await asyncio.to_thread(ChunkDigestList.model_validate_json, response)
        except CallError as error:
            problems[holder] = str(error)
            # No warning, because callers also try nodes that only might have the file.
            if isinstance(error, CallRefusedError) and error.status == HTTPStatus.NOT_FOUND:
                return None
        except ValidationError:
            problems[holder] = f"{holder}: sent no chunk list"
        else:
            if content.chunk_count_fits_size and content.size_bytes <= SIZE_MAX:
                return content
            problems[holder] = f"{holder}: its chunk list does not match the file size"
        logger.warning("blob %s: no longer asking %s: %s", request.sha256[:16], holder, problems[holder])
        return None

    async def _fetch_shard_manifest(self, request: _FetchRequest, holders: Sequence[str]) -> bytes:
        """Return the manifest of a shard. Raises FetchError if no holder has it or it describes another shard."""
        sha256 = None if request.ref is None else request.ref.manifest
        if sha256 is None:
            raise FetchError(f"{request}: no node lists this shard's manifest")
        untried_holders = list(holders)
        pending_requests = set[asyncio.Task[bytes]]()

        # Start a request to the next holder whenever one fails, or none has finished within OTHERS_S.
        try:
            while untried_holders or pending_requests:
                if untried_holders:
                    pending_requests.add(asyncio.ensure_future(self._fetch_small_blob(untried_holders.pop(0), sha256)))
                timeout_s = OTHERS_S if untried_holders else None
                done, pending_requests = await asyncio.wait(
                    pending_requests, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED
                )
                for content in (task.result() for task in done):
                    if hashlib.sha256(content).hexdigest() == sha256:
                        download_installer.validate_shard_manifest(content, request.sha256, request.game)
                        return content
        finally:
            for task in pending_requests:
                task.cancel()
            await asyncio.gather(*pending_requests, return_exceptions=True)
        raise FetchError(f"{request}: none of {', '.join(holders)} has this shard's manifest")

    async def _fetch_small_blob(self, holder: str, sha256: str) -> bytes:
        """Return a small file, or an empty result when the holder does not send it."""
        path = f"/blobs/{sha256}"
        try:
            return await self._calls.request(holder, "GET", path, timeout_s=SMALL_S, bytes_max=MANIFEST_BYTES_MAX)
        except CallError:
            return b""
