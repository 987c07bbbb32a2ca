"""Nodes that hold files for tests of the exchange: dummy shards with valid names, and faulty holders."""

import asyncio
import random
import shutil
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path

from aiohttp import web

from managers.files.file_ref import FileRef
from managers.files.shard_table import ShardTable
from managers.machine.node_folder import NodeFolder
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.blob_server import blob_handlers
from p2p.exchange.transfer.download_installer import AdmitNet
from p2p.exchange.transfer.fetcher import FileFetcher
from p2p.exchange.transfer.parallel_download import DownloadTimeouts
from p2p.exchange.transfer.partial_downloads import ActiveDownloads
from p2p.transport.client.signed_calls import SignedClient
from p2p.transport.server.error_responses import Handler
from ringrift_core.blob_digest import CHUNK_BYTES, BlobRef, hash_file_chunks
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.registry.checkpoint_import import AdmittedNet
from ringrift_core.registry.record_types import ModelVersion, Stage
from ringrift_core.selfplay.shard_manifest import (
    ARRAYS_SUFFIX,
    MANIFEST_SUFFIX,
    ShardCounts,
    ShardHeader,
    ShardManifest,
    ShardPlayer,
)
from ringrift_core.storage import make_folder
from tests.support.system.waiting import DEADLINE_S, until

GAME = "hex8_2p"
NOON = datetime(2026, 1, 31, 12, 0, 0, tzinfo=UTC)
PATIENT_LIMITS = DownloadTimeouts(silence_s=DEADLINE_S, start_s=DEADLINE_S, run_chunks=2)
RangeFault = Callable[[web.Request, int, bytes], Awaitable[web.StreamResponse]]  # of a range: its start, its bytes


def random_content(chunks: float, seed: int = 1) -> bytes:
    """Bytes that nobody can guess, of so many chunks."""
    return random.Random(seed).randbytes(int(chunks * CHUNK_BYTES))


def write_fake_shard(
    folder: Path, content: bytes, *, hour: float = 0, rows: int = 10, game: str = GAME
) -> ShardManifest:
    """A shard whose arrays are any bytes; its manifest names them."""
    key = ConfigKey.parse(game)
    head = ShardHeader(
        config_key=key,
        swap=key.players == 2,
        players=(ShardPlayer("net", "ab" * 32),),
        search={"simulations": 8},
        seed=1,
        host="here",
        created_at=NOON + timedelta(hours=hour),
    )
    return write_shard_files(folder, content, head, ShardCounts(2, 60, 40, rows))


def write_shard_files(folder: Path, content: bytes, header: ShardHeader, counts: ShardCounts) -> ShardManifest:
    """Store any bytes as the arrays of a shard with this manifest."""
    manifest = ShardManifest(BlobRef.from_bytes(content), header, RULES_DIGEST, counts)
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{manifest.stem}{ARRAYS_SUFFIX}").write_bytes(content)
    (folder / f"{manifest.stem}{MANIFEST_SUFFIX}").write_bytes(manifest.to_json())
    return manifest


@dataclass
class FileHolder:
    """A node's folder and what it answers of it."""

    root: Path
    champions: dict[str, str] = field(default_factory=dict)
    asked: list[tuple[str, str | None]] = field(default_factory=list)  # paths and ranges, in order
    fault: RangeFault | None = None
    delay_s: float = 0.0  # before it answers anything
    incoming: ActiveDownloads = field(default_factory=ActiveDownloads)  # of its fetcher, if it has one
    substitutes: dict[str, str] = field(default_factory=dict)  # digests, and those of the files that stand for them

    def __post_init__(self) -> None:
        self.folder = NodeFolder(self.root)
        self.catalogue = build_catalogue(self.folder, advancing_clock())

    def handlers(self) -> dict[str, Handler]:
        """The real handlers; what a mischief does is done to blobs only."""
        made = dict(blob_handlers(self.catalogue, lambda: self.champions, dict, self.incoming, UploadSpeedMeter()))
        if self.substitutes:
            made |= self._substitute_handlers()
        blob = made["GET /blobs/{sha256}"]

        async def noted(request: web.Request) -> web.StreamResponse:
            requested = request.headers.get("Range")
            self.asked.append((request.match_info["sha256"], requested))
            if self.fault is None or requested is None:
                return await blob(request)
            first, last = map(int, requested.removeprefix("bytes=").split("-"))
            path = self.catalogue.find_path(request.match_info["sha256"])
            assert path is not None
            return await self.fault(request, first, path.read_bytes()[first : last + 1])

        made["GET /blobs/{sha256}"] = noted
        return {name: self._delay_handler(handler) for name, handler in made.items()} if self.delay_s else made

    def _delay_handler(self, handler: Handler) -> Handler:
        async def late(request: web.Request) -> web.StreamResponse:
            await asyncio.sleep(self.delay_s)
            return await handler(request)

        return late

    def _substitute_handlers(self) -> dict[str, Handler]:
        """Handlers that give other files under the names of some."""

        def path_of(request: web.Request) -> Path:
            requested = request.match_info["sha256"]
            return self.catalogue.find_path(self.substitutes.get(requested, requested))

        async def chunks(request: web.Request) -> web.StreamResponse:
            blob, digests = hash_file_chunks(path_of(request))
            return web.json_response({"size_bytes": blob.size_bytes, "chunks": digests})

        async def blob(request: web.Request) -> web.StreamResponse:
            content, requested = path_of(request).read_bytes(), request.headers.get("Range")
            if requested is None:
                return web.Response(body=content)
            first, last = map(int, requested.removeprefix("bytes=").split("-"))
            part = content[first : last + 1]
            where = f"bytes {first}-{first + len(part) - 1}/{len(content)}"
            return web.Response(status=206, body=part, headers={"Content-Range": where})

        return {"GET /blobs/{sha256}": blob, "GET /blobs/{sha256}/chunks": chunks}

    def ref(self, sha256: str) -> FileRef:
        """What it says of a file."""
        return next(ref for ref in self.catalogue.scan_if_stale().refs if ref.sha256 == sha256)


def advancing_clock() -> Callable[[], float]:
    """A clock that moves on with every look, so that each look is one."""
    state = [0.0]

    def tick() -> float:
        state[0] += 10.0
        return state[0]

    return tick


def build_catalogue(folder: NodeFolder, monotonic: Callable[[], float]) -> FileCatalogue:
    """A catalogue with a table of shards of its own."""
    return FileCatalogue(folder, ShardTable(folder, monotonic), monotonic)


def build_fetcher(calls: SignedClient, root: Path, patience: DownloadTimeouts = PATIENT_LIMITS) -> FileFetcher:
    """A fetcher into a folder."""
    folder = NodeFolder(root)
    return FileFetcher(calls, build_catalogue(folder, advancing_clock()), fake_net_admitter(folder), patience)


def fake_net_admitter(folder: NodeFolder) -> AdmitNet:
    """Takes nets without reading them."""

    async def admit(path: str, _key: ConfigKey) -> AdmittedNet:
        target = folder.net(Path(path).stem)
        make_folder(target.parent)
        await asyncio.to_thread(shutil.copy, path, target)
        return AdmittedNet(
            sha256=target.stem,
            size_bytes=1,
            arch="nano",
            version=1,
            parent=None,
            evaluations=0,
            samples_total=0,
            rules_digest="",
        )

    return admit


def corrupt_byte(at: int) -> RangeFault:
    """One byte is another one, in every answer that holds it."""

    async def lie(_request: web.Request, first: int, body: bytes) -> web.StreamResponse:
        if first <= at < first + len(body):
            body = body[: at - first] + bytes([body[at - first] ^ 1]) + body[at - first + 1 :]
        return web.Response(status=206, body=body)

    return lie


def shorten_silence_limit(monkeypatch, silent_holder: str) -> None:
    """Give up quickly on one holder that never responds, while the others keep limits that no slow host trips."""
    fetch_range = SignedClient.fetch_range

    def fetch_impatiently(client, holder, *arguments, silence_s, **options):
        if holder == silent_holder:
            silence_s /= 1000
        return fetch_range(client, holder, *arguments, silence_s=silence_s, **options)

    monkeypatch.setattr(SignedClient, "fetch_range", fetch_impatiently)


def respond_when(condition: Callable[[], bool]) -> RangeFault:
    """The right bytes, once a condition holds."""

    async def wait(_request: web.Request, _first: int, body: bytes) -> web.StreamResponse:
        await until(condition)
        return web.Response(status=206, body=body)

    return wait


def disconnect_after(after_bytes: int) -> RangeFault:
    """So many bytes, then the connection is gone."""

    async def cut(request: web.Request, _first: int, body: bytes) -> web.StreamResponse:
        response = await _start_response(request, body, after_bytes)
        assert request.transport is not None
        request.transport.abort()
        return response

    return cut


def stall_after(after_bytes: int) -> RangeFault:
    """So many bytes, then nothing."""

    async def stop(request: web.Request, _first: int, body: bytes) -> web.StreamResponse:
        response = await _start_response(request, body, after_bytes)
        await asyncio.sleep(30)
        return response

    return stop


async def _start_response(request: web.Request, body: bytes, count: int) -> web.StreamResponse:
    response = web.StreamResponse(status=206)
    response.content_length = len(body)
    await response.prepare(request)
    await response.write(body[:count])
    await asyncio.sleep(0.05)  # until it is on its way
    return response


def build_model_version(sha256: str, size_bytes: int) -> ModelVersion:
    """A row of a registry's index."""
    return ModelVersion(
        key=ConfigKey.parse(GAME), version=1, sha256=sha256, size_bytes=size_bytes, stage=Stage.DEVELOPMENT,
        arch="nano", rules_digest=RULES_DIGEST, label=1, trained_at="2026-01-01T00:00:00+00:00", elo=None, parent=None,
        data={}, train={}, gauntlet={}, registered_at=NOON,
    )  # fmt: skip
