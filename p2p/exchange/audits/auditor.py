"""Auditor: checks a sample of a guest's games for the leader, on a GPU if this node has one.

It only reports what it finds. Whatever may be this node's or the network's fault is an error, never a verdict.
"""

import asyncio
import hashlib
import secrets
from collections.abc import Sequence
from itertools import accumulate
from math import ceil
from pathlib import Path
from time import monotonic

from managers.audit.schedule import AuditRequest, AuditResult
from managers.files.file_ref import FileRef
from managers.files.shard_table import remove_shard
from p2p.exchange.audits.shard_acceptance import JOB_LAG_S, SHARD_BYTES_MAX
from p2p.exchange.audits.shard_source import GuestShardSource
from p2p.exchange.context import FileExchangeContext
from p2p.exchange.shard_reader import RESPONSE_S, ShardReaderProcess
from p2p.exchange.transfer.download_installer import validate_shard_manifest
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.transport.client.signed_calls import CallError
from ringrift_core.audit.cheat_detection import LAST_SAMPLES, AuditCounts, CheatingTest, CusumChart
from ringrift_core.audit.reader_messages import ShardCheckRequest
from ringrift_core.errors import StorageError
from ringrift_core.selfplay.shard_manifest import ARRAYS_SUFFIX, MANIFEST_BYTES_MAX, MANIFEST_SUFFIX, ShardManifest
from ringrift_core.storage import make_folder, write_atomic

DOWNLOAD_S = 120.0
AUDIT_S = RESPONSE_S  # timeout of a whole audit, however slow a search turns out to be
SHARDS_MAX = 64  # most shards that one audit reads
# A screening spreads its games over as many shards as fit in SCREENED_BYTES, which are two of a GPU's.
SCREENED_BYTES = 3_500_000
SCREENED_SHARDS_MIN = 2
SCREENED_SHARDS_MAX = 8


class Auditor:
    """Carries out one audit at a time."""

    def __init__(self, files: FileExchangeContext, shards: GuestShardSource, reader: ShardReaderProcess) -> None:
        self._reader = reader
        self._files = files
        self._node = files.node
        self._shards = shards
        self._lock = asyncio.Lock()

    async def audit(self, request: AuditRequest) -> AuditResult:
        """Check the games that a request names."""
        if self._lock.locked():
            return AuditResult(error=f"{self._node.name} is busy with another audit")
        async with self._lock:
            try:
                async with asyncio.timeout(AUDIT_S):
                    return await self._audit_shard_sample(request)
            except TimeoutError:
                return AuditResult(error=f"{self._node.name} did not finish the audit within {AUDIT_S:g} s")
            except (CallError, StorageError) as error:
                return AuditResult(error=str(error))

    async def _audit_shard_sample(self, request: AuditRequest) -> AuditResult:
        """Audit a guest's shards until enough games are checked, the time is up, or a fault is found."""
        listed_refs = await self._shards.fetch_shard_listing(
            request.guest, f"/cluster/shards?after={int(request.after)}"
        )
        refs = [ref for ref in listed_refs if ref.own and ref.rows]
        games_left = min(request.games_max, ceil(request.share * sum(ref.games for ref in refs)))

        compared = AuditCounts()
        error = ""
        deadline = monotonic() + request.time_limit_s
        read_games = 0
        auditable = 0
        ordered = _sort_shards_for_audit(refs, request)[:SHARDS_MAX]
        spread = 1 if request.is_confirmation else _count_screened_shards(ordered)
        for number, ref in enumerate(ordered):
            if games_left <= 0 or monotonic() >= deadline or _is_conclusive(compared, request):
                break
            games = ceil(games_left / max(1, spread - number))
            try:
                result = await self._audit_shard(request.guest, ref, games, deadline)
            except (CallError, FetchError) as failure:
                result = AuditResult(error=str(failure))
            if result.invalid:
                return result
            compared += result.compared
            error = result.error or error
            read_games += result.games
            auditable += result.auditable
            games_left -= ceil(result.compared.rows / LAST_SAMPLES)
        return AuditResult(compared=compared, games=read_games, auditable=auditable, error=error)

    async def _audit_shard(self, guest: str, ref: FileRef, games: int, deadline: float) -> AuditResult:
        """Download one shard and audit at most `games` of its games. The download is deleted afterwards."""
        manifest_bytes = await self._download_blob(guest, ref.manifest or "", MANIFEST_BYTES_MAX)
        validate_shard_manifest(manifest_bytes, ref.sha256, ref.game)
        manifest = ShardManifest.parse(manifest_bytes)
        if problem := self._shards.find_manifest_mismatch(ref, manifest):
            # Soon after a new net or job, this node's state may be behind, or the guest may have been cut off. So a
            # mismatch is the guest's fault only if the shard was made well after one of the guest's jobs started, and
            # before the time of this node's state.
            jobs = self._node.state.jobs.on(guest)
            is_settled = any(job.started_at is not None and job.started_at + JOB_LAG_S < ref.at for job in jobs)
            is_settled &= ref.at < self._node.state.now
            return AuditResult(invalid=problem, shard=ref.sha256) if is_settled else AuditResult(error=problem)

        player = await self._files.fetch_shard_player_net(manifest)
        path = self._node.folder.audited_shards / f"{ref.stem}{ARRAYS_SUFFIX}"
        arrays = await self._download_blob(guest, ref.sha256, SHARD_BYTES_MAX)
        try:
            await asyncio.to_thread(_store_shard, path, arrays, manifest_bytes)
            left_s = deadline - monotonic()
            query = ShardCheckRequest(
                shard=path, replay=True, player=player, share=1.0, games_max=games, limit_s=left_s
            )
            response = await self._reader.query(query)
        finally:
            await asyncio.to_thread(remove_shard, path)

        if response.is_false:
            return AuditResult(invalid=response.problem, shard=ref.sha256)
        is_skipped = response.auditable and not response.compared.rows
        error = f"{self._node.name} cannot load the net of its games" if is_skipped else ""
        return AuditResult(compared=response.compared, games=response.games, auditable=response.auditable, error=error)

    async def _download_blob(self, guest: str, sha256: str, bytes_max: int) -> bytes:
        path = f"/blobs/{sha256}"
        content = await self._files.calls.request(guest, "GET", path, timeout_s=DOWNLOAD_S, bytes_max=bytes_max)
        if (await asyncio.to_thread(hashlib.sha256, content)).hexdigest() != sha256:
            raise FetchError(f"{guest} sent a file that does not match its digest")
        return content


def _sort_shards_for_audit(refs: Sequence[FileRef], request: AuditRequest) -> list[FileRef]:
    """Order shards for an audit: one of the newest, because a fault may be recent, then at random by their samples.

    A confirmation instead takes the suspected shard and then the newest ones.
    """
    if request.is_confirmation:
        return sorted(refs, key=lambda ref: (ref.sha256 != request.shard, ref.newest_first_key))
    shuffled = sorted(refs, key=lambda ref: secrets.SystemRandom().expovariate(ref.rows))
    newest = max(shuffled, key=lambda ref: ref.at, default=None)
    return sorted(shuffled, key=lambda ref: ref is not newest)


def _count_screened_shards(ordered: Sequence[FileRef]) -> int:
    fitting = sum(size_bytes <= SCREENED_BYTES for size_bytes in accumulate(ref.size_bytes for ref in ordered))
    return min(len(ordered), SCREENED_SHARDS_MAX, max(SCREENED_SHARDS_MIN, fitting))


def _is_conclusive(compared: AuditCounts, request: AuditRequest) -> bool:
    """Whether an audit has found a fault. A screening must end then, or earlier, honest games would outweigh it."""
    if request.is_confirmation:
        return bool(CheatingTest().find_violation(compared))
    return CusumChart().with_sample(compared).is_alarming


def _store_shard(path: Path, arrays: bytes, manifest: bytes) -> None:
    make_folder(path.parent)
    write_atomic(path, arrays)
    write_atomic(path.with_suffix(MANIFEST_SUFFIX), manifest)
