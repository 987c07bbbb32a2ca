"""FileFetcher: brings one file to this node from any nodes that hold it, verifies it and moves it into place.

    path = await fetcher.fetch(sha256, "net", "hex8_2p", ["node-2", "node-3"])

Only the SHA-256 is trusted. Holders report the digests of a file's chunks; those that report the same list are used
together, the largest such group first. If the complete file has another digest, the list was wrong and the next group
is tried. A net is admitted like one that a person adds; a shard must be named by its manifest; a match or gauntlet
must be readable. Fetches of the same digest run one at a time; an interrupted one continues after a restart.

A slot is held only while holders send: checking a file and waiting in a chain may depend on other transfers.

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
SHARD_FETCHES_MAX = 32  # besides those: shards are small, so round trips limit their rate
HOLDERS_MAX = 8  # queried for the chunk list of a file
LIST_BYTES_MAX = 70 * CHUNKS_MAX + 1000
LIST_S = 30.0  # for a list of chunks: the holder may have to read the file first
# For further chunk lists once one has arrived, and for a manifest before the next holder is queried too.
OTHERS_S = 2.0
SMALL_S = 20.0  # for a file of one chunk
RECEIPTS_MAX = 2048  # of the latest nets; most never become champion
HOLDER_LIMITS = DownloadTimeouts()

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _FetchRequest:
    sha256: str
    kind: FileKind
    game: str
    ref: FileRef | None  # what another node has reported about it
    validate: download_installer.ShardValidator | None  # of a shard that must be read first
    strategy: SyncStrategyName  # of a net

    def __str__(self) -> str:
        return f"{self.kind} {self.sha256[:16]} of {self.game}"


class FileFetcher:
    """Fetches files; any number of callers at once."""

    def __init__(
        self,
        calls: SignedClient,
        catalogue: FileCatalogue,
        admit: download_installer.AdmitNet,
        limits: DownloadTimeouts = HOLDER_LIMITS,
        plans: RelayChainPlanner | None = None,
    ) -> None:
        """`admit` registers a net that has been downloaded. Without `plans`, every file comes from its holders."""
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
        self._locks = WeakValueDictionary[str, asyncio.Lock]()  # by digest, as long as it has callers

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
        """Return the path of a file, fetching it if it is not here; `ref` is what other nodes report about it.

        A shard is kept only if `read` accepts it.
        FetchError when no holder has it or what they send is invalid; StorageError when the disk fails.
        """
        async with self._locks.setdefault(sha256, asyncio.Lock()):
            known = await asyncio.to_thread(download_installer.find_local_file, self._folder, sha256, kind, game)
            if known is not None:
                return known
            wanted = _FetchRequest(sha256, kind, game, ref, read, strategy)
            return await self._download_and_install(wanted, holders, throttle)

    async def _download_and_install(self, wanted: _FetchRequest, holders: Sequence[str], throttle: Throttle) -> Path:
        sha256 = wanted.sha256
        kind = wanted.kind
        game = wanted.game
        if not holders:
            raise FetchError(f"{wanted}: no reachable node has it")
        slots = self._slots
        manifest = None
        if kind == "shard":
            slots = self._shard_slots
            async with slots.acquire(kind):
                manifest = await self._fetch_shard_manifest(wanted, holders)
        problems: dict[str, str] = {}  # what was wrong, by holder
        async for content, group in self._group_holders_by_chunks(wanted, holders, problems):
            folder = self._folder.incoming_nets if kind == "net" else self._folder.incoming
            file = PartialFile(folder, sha256, content)
            async with self.incoming.track_download(file, lingers=kind == "net") as incoming:
                if kind == "net" and self._plans is not None and wanted.strategy != "broadcast":
                    limits = self._limits
                    ephemeral = wanted.strategy == "ephemeral"
                    plans = self._plans
                    chunks = len(content.chunks)
                    parent = partial(plans.request_parent, sha256, group, chunks, is_ephemeral=ephemeral)
                    chain = RelayChainDownload(self._calls, incoming, limits, parent, slots, is_ephemeral=ephemeral)
                    await chain.run()
                download = ParallelDownload(self._calls, incoming, self._limits, self._build_throttle(kind, throttle))
                if not (complete := incoming.received_fraction == 1):
                    async with slots.acquire(kind):
                        complete = await download.run(group)
                problems |= download.failed
                if complete and await asyncio.to_thread(file.verify_or_delete):
                    if kind == "net":
                        self._catalogue.cache_verified_chunks(sha256, content)
                        self._record_download_sources(wanted, incoming)
                    if kind == "shard" and wanted.ref is not None:
                        await asyncio.to_thread(self._catalogue.shards.guests.record_uncounted_copy, wanted.ref)
                    return await self._installer.install(file, sha256, kind, game, manifest, wanted.validate)
            for holder in group if complete else ():
                problems[holder] = "it reports chunk digests that do not match the file"
                logger.warning("blob %s: no longer asking %s: %s", sha256[:16], holder, problems[holder])
        reasons = "; ".join(dict.fromkeys(problems.values()))
        raise FetchError(f"{wanted} cannot be fetched: {reasons}")

    def _record_download_sources(self, wanted: _FetchRequest, incoming: ActiveDownload) -> None:
        bytes_from = dict(incoming.bytes_from.most_common(SENDERS_MAX))
        receipt = NetDownloadReceipt(strategy=wanted.strategy, at=round(wall_time(), 2), bytes_from=bytes_from)
        self.receipts = append_bounded(self.receipts, wanted.sha256, receipt, RECEIPTS_MAX)

    def _build_throttle(self, kind: FileKind, throttle: Throttle) -> Throttle:
        """Return a throttle that also gives way to more urgent files."""

        async def pace(size: int) -> None:
            await throttle(size)
            await self._slots.yield_to_urgent(kind)

        return pace

    async def _group_holders_by_chunks(
        self, wanted: _FetchRequest, holders: Sequence[str], problems: dict[str, str]
    ) -> AsyncIterator[tuple[ChunkDigestList, Sequence[str]]]:
        """Yield the reported chunk lists with their holders: the one that fits `ref` first, then the largest group."""
        sha256 = wanted.sha256
        ref = wanted.ref
        if ref is not None and ref.sha256 == sha256 and ref.size_bytes <= CHUNK_BYTES:
            yield ChunkDigestList(size_bytes=ref.size_bytes, chunks=(sha256,)), holders  # if `ref` has the right size
        queried = holders[:HOLDERS_MAX]
        groups: dict[ChunkDigestList, list[str]] = {}
        for holder, content in (await self._fetch_chunk_lists(wanted, queried, problems)).items():
            groups.setdefault(content, []).append(holder)
        fits = None if ref is None else ref.chunks
        for content in sorted(groups, key=lambda it: (it.digest != fits, -len(groups[it]))):
            yield content, groups[content]

    async def _fetch_chunk_lists(
        self, wanted: _FetchRequest, holders: Sequence[str], problems: dict[str, str]
    ) -> dict[str, ChunkDigestList]:
        """Return the chunk lists that holders report; after the first one, stop when no other comes within OTHERS_S."""
        tasks = {asyncio.ensure_future(self._fetch_chunk_list(wanted, holder, problems)): holder for holder in holders}
        late = set(tasks)
        found = dict[str, ChunkDigestList]()
        try:
            while late:
                done, late = await asyncio.wait(
                    late, timeout=OTHERS_S if found else None, return_when=asyncio.FIRST_COMPLETED
                )
                found |= {tasks[task]: content for task in done if (content := task.result()) is not None}
                if not done:
                    break
        finally:
            for task in late:
                task.cancel()
                problems[tasks[task]] = f"{tasks[task]}: timed out waiting for its chunk list"
            await asyncio.gather(*late, return_exceptions=True)
        return {holder: found[holder] for holder in holders if holder in found}

    async def _fetch_chunk_list(
        self, wanted: _FetchRequest, holder: str, problems: dict[str, str]
    ) -> ChunkDigestList | None:
        """Return the chunk list that a holder reports; None, with the reason in `problems`, if it has no valid one."""
        path = f"/blobs/{wanted.sha256}/chunks"
        if wanted.kind == "net":
            path += f"?bytes={NET_CHUNK_BYTES}"
        try:
            response = await self._calls.request(holder, "GET", path, timeout_s=LIST_S, bytes_max=LIST_BYTES_MAX)
            content = await asyncio.to_thread(ChunkDigestList.model_validate_json, response)
        except CallError as error:
            problems[holder] = str(error)
            if isinstance(error, CallRefusedError) and error.status == HTTPStatus.NOT_FOUND:  # callers guess at holders
                return None
        except ValidationError:
            problems[holder] = f"{holder}: sent no chunk list"
        else:
            if content.chunk_count_fits_size and content.size_bytes <= SIZE_MAX:
                return content
            problems[holder] = f"{holder}: its chunk list does not match the file size"
        logger.warning("blob %s: no longer asking %s: %s", wanted.sha256[:16], holder, problems[holder])
        return None

    async def _fetch_shard_manifest(self, wanted: _FetchRequest, holders: Sequence[str]) -> bytes:
        """Return the manifest of a shard; FetchError when no holder has it or it describes another shard."""
        sha256 = None if wanted.ref is None else wanted.ref.manifest
        if sha256 is None:
            raise FetchError(f"{wanted}: no node lists this shard's manifest")
        waiting = list(holders)
        queried = set[asyncio.Task[bytes]]()
        try:
            while waiting or queried:
                if waiting:
                    queried.add(asyncio.ensure_future(self._fetch_small_blob(waiting.pop(0), sha256)))
                timeout_s = OTHERS_S if waiting else None
                done, queried = await asyncio.wait(queried, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
                for content in (task.result() for task in done):
                    if hashlib.sha256(content).hexdigest() == sha256:
                        download_installer.validate_shard_manifest(content, wanted.sha256, wanted.game)
                        return content
        finally:
            for task in queried:
                task.cancel()
            await asyncio.gather(*queried, return_exceptions=True)
        raise FetchError(f"{wanted}: none of {', '.join(holders)} has this shard's manifest")

    async def _fetch_small_blob(self, holder: str, sha256: str) -> bytes:
        """Return a small file; empty when the holder does not send it."""
        path = f"/blobs/{sha256}"
        try:
            return await self._calls.request(holder, "GET", path, timeout_s=SMALL_S, bytes_max=MANIFEST_BYTES_MAX)
        except CallError:
            return b""
