"""One node's real file exchange among scripted peers, on virtual time and without sockets, threads or processes."""

import asyncio
import hashlib
import shutil
from collections import defaultdict
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import cache
from subprocess import CompletedProcess
from types import SimpleNamespace

import numpy as np
import pytest

from managers.audit.schedule import AuditSchedule
from managers.files.file_ref import FileRef
from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import ReportSelfplayCount, TakeRole
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER
from p2p.exchange.audits import audit_dispatcher
from p2p.exchange.audits.shard_acceptance import HEURISTIC_V1_DIGEST
from p2p.exchange.context import current_leader
from p2p.exchange.manifests import NET_CHUNK_BYTES, ChunkDigestList, ManifestPage, compute_root_digest
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from ringrift_core.audit.reader_messages import ShardCheckResponse
from ringrift_core.blob_digest import BlobRef
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.selfplay.shard_manifest import (
    MergedSourceShard,
    ShardCounts,
    ShardHeader,
    ShardManifest,
    ShardPlayer,
)
from tests.support.builders.cluster_state import GAME, OTHER_GAME, START, StateBuilder
from tests.support.builders.settings import build_settings
from tests.support.nodes.file_holder import advancing_clock, fake_net_admitter
from tests.support.system.threadless_loop import HUNG_S, InlineExecutor, ThreadlessLoop

RENTED, RENTED_2, RENTED_3 = "guest.10000001", "guest.10000002", "guest.10000003"  # audited afterwards
INVITED, INVITED_2 = "guest.00000001", "guest.00000002"  # verified before their games are stored
SHARD_BYTES = 100


def sha256(content):
    return hashlib.sha256(content).hexdigest()


@dataclass(frozen=True)
class FakeFile:
    """A file as its producer lists it."""

    ref: FileRef
    content: bytes
    manifest: bytes = b""

    @property
    def sha256(self):
        return self.ref.sha256

    def listed(self, **changes):
        """The same file under a changed reference."""
        return FakeFile(self.ref.model_copy(update=changes), self.content, self.manifest)


def fake_file(kind, content, game=GAME):
    """A net or a result. A result's content must begin with its game and a space."""
    blob = BlobRef.from_bytes(content)
    ref = FileRef(kind=kind, game=game, sha256=blob.sha256, size_bytes=len(content), chunks=blob.chunks, at=1, own=True)
    return FakeFile(ref, content)


@cache
def fake_shard(age_s, *, rows=10, parts=(), game=GAME, player=HEURISTIC_V1_DIGEST, sims=16):
    """A shard of two games, or merged from `parts`, made so long before START. By default it matches `selfplay()`."""
    content = f"{age_s} {rows} {len(parts)} {game} {sims} {player[:8]}".encode().ljust(SHARD_BYTES)
    at = int(START - age_s)
    players = (ShardPlayer("player", player),)
    header = ShardHeader(ConfigKey.parse(game), True, players, {"sims": sims}, 1, "a", datetime.fromtimestamp(at, UTC))
    sources = tuple(MergedSourceShard(part.ref.stem, 2, rows, 0) for part in parts)
    size = max(1, len(parts))
    counts = ShardCounts(2 * size, 60, 40, rows * size)
    manifest = ShardManifest(BlobRef.from_bytes(content), header, RULES_DIGEST, counts, sources).to_json()
    shard = FakeFile(fake_file("shard", content, game).ref, content, manifest)
    stems = tuple(source.stem for source in sources)
    return shard.listed(at=at, rows=counts.samples, games=counts.games, manifest=sha256(manifest), parts=stems)


def digests(*files):
    return {file.sha256 for file in files}


def refusal(status=409, code="conflict", **details):
    return CallRefusedError("peer", status, code, "refused", details)


@dataclass
class ScriptedPeer:
    """Another node. `routes` has a response, an error or a function of the body for each "METHOD /path"."""

    refs: dict = field(default_factory=dict)
    blobs: dict = field(default_factory=dict)
    routes: dict = field(default_factory=dict)
    manifest_fields: dict = field(default_factory=dict)
    requests: list = field(default_factory=list)  # routes and bodies
    ranges: list = field(default_factory=list)
    range_limits: dict = field(default_factory=dict)  # of the latest range
    delay_s: float = 0.0
    chunk_delay_s: float = 0.0
    is_down: bool = False

    def hold(self, *files):
        for file in files:
            self.refs[file.sha256] = file.ref
            self.blobs[file.sha256] = file.content
            self.blobs[sha256(file.manifest)] = file.manifest

    def bodies(self, route):
        return [body for requested, body in self.requests if requested == route]

    def take_offered_shards(self):
        """The digests that were offered since the last call."""
        offered = [FileRef.model_validate_json(body).sha256 for body in self.bodies("POST /cluster/shards")]
        self.requests.clear()
        return offered

    async def respond(self, route, body=b""):
        self.requests.append((route, body))
        if self.delay_s:
            await asyncio.sleep(self.delay_s)
        if self.is_down:
            raise UnreachableError("peer", "is down")
        response = self.routes[route] if route in self.routes else self._serve_files(route)
        if callable(response):
            response = response(body)
        if isinstance(response, Exception):
            raise response
        return response if isinstance(response, bytes) else response.model_dump_json().encode()

    def _serve_files(self, route):
        match route.split("/"):
            case ["GET ", "manifest"] | ["GET ", "cluster", "shards"]:
                refs = tuple(self.refs.values())
                return ManifestPage(root=compute_root_digest(refs), total=len(refs), refs=refs, **self.manifest_fields)
            case ["POST ", "cluster", "shards"]:
                return b"{}"
            case ["GET ", "blobs", digest] if digest in self.blobs:
                return self.blobs[digest]
            case ["GET ", "blobs", digest, "chunks"] if digest in self.blobs:
                return chunk_list(self.blobs[digest])
        return refusal(404, "not_found")


def split_chunks(content):
    return [content[start : start + NET_CHUNK_BYTES] for start in range(0, len(content), NET_CHUNK_BYTES)]


def chunk_list(content):
    chunks = tuple(map(sha256, split_chunks(content)))
    return ChunkDigestList(size_bytes=len(content), chunks=chunks, chunk_bytes=NET_CHUNK_BYTES)


class ScriptedCalls:
    """Stands for a SignedClient."""

    def __init__(self, peers):
        self._peers = peers

    async def request(self, node, method, path, body=b"", *, timeout_s, bytes_max):
        try:
            async with asyncio.timeout(timeout_s):
                response = await self._peers[node].respond(f"{method} {path.partition('?')[0]}", body)
        except TimeoutError:
            raise UnreachableError(node, "timed out") from None
        assert len(response) <= bytes_max
        return response

    @asynccontextmanager
    async def fetch_range(self, node, path, first, stop, **limits):
        peer = self._peers[node]
        peer.range_limits = limits
        content = await peer.respond(f"GET {path}")
        peer.ranges.append((first, stop))

        async def stream():
            for chunk in split_chunks(content[first:stop]):
                await asyncio.sleep(peer.chunk_delay_s)
                yield chunk

        yield stream()


class ExchangeNode:
    """Stands for a LocalNode, with its exchange in `files`."""

    def __init__(self, root, loop, name, cluster, settings):
        self.loop = loop
        self.name = name
        self.session = 1
        self.cluster = cluster
        self.settings = settings
        self.live_settings = LiveSettings(settings, cluster)
        self.folder = NodeFolder(root)
        self.silent_nodes = {}
        self.has_quorum = True
        self.free_bytes = 100 * 10**9
        self.gpus = []
        self.gossiped_digests = defaultdict(str)
        self.copied_games = []
        self.checks = []  # the queries to the shard reader
        self.check_response = ShardCheckResponse(games=2, rows=10, auditable=10)
        self.check_s = 0.0
        self.commands = []  # of child processes
        self.child_result = CompletedProcess((), 0, "1", "")
        self.conditions = ConditionRegistry(self.clock)
        self.duties = DutyRegistry(self.conditions, self.clock, name)
        self.membership = SimpleNamespace(peer_files_digest=self.gossiped_digests.__getitem__)
        self.machine = SimpleNamespace(gpus=lambda: self.gpus)
        self.installer = SimpleNamespace(installed={})
        self.events = SimpleNamespace(publish_games_copied=lambda *event: self.copied_games.append(event))
        host = SimpleNamespace(trusted_network="", published_hosts=())
        allocator = SimpleNamespace(devices=lambda: self.gpus)
        self.jobs = SimpleNamespace(training_jobs=[], running={}, host=host, gpus=allocator)
        self.peers = defaultdict(ScriptedPeer)
        self.files = PeerFileExchange(
            self, ScriptedCalls(self.peers), fake_net_admitter(self.folder), advancing_clock()
        )
        self.files.table.list_shards_blocking()  # the first scan announces all shards that it finds

    @property
    def state(self):
        return self.cluster.state

    @property
    def is_leader(self):
        return current_leader(self.state) == self.name

    def clock(self):
        return START + self.loop.time()

    def is_write_blocked(self):
        return not self.has_quorum

    async def write(self, body):
        return self.cluster.submit(body)

    def proposer(self, _name):
        return SimpleNamespace(propose=self.write)

    async def check_shard(self, query):
        assert query.shard.exists()
        assert query.shard.with_suffix(".json").exists()
        self.checks.append(query)
        await asyncio.sleep(self.check_s)
        if isinstance(self.check_response, Exception):
            raise self.check_response
        return self.check_response

    async def run_child(self, command, _timeout_s, **_options):
        self.commands.append(command)
        if isinstance(self.child_result, Exception):
            raise self.child_result
        return self.child_result

    # ---- for tests ----

    def run(self, work):
        async def run_with_deadline():
            async with asyncio.timeout(HUNG_S):
                return await work

        try:
            return self.loop.run_until_complete(run_with_deadline())
        finally:
            self.cluster.now = self.clock()

    def advance(self, seconds):
        self.run(asyncio.sleep(seconds))

    def start(self, work):
        """Run a coroutine until it waits, and return its task."""
        task = self.loop.create_task(work)
        self.advance(0.001)
        return task

    def start_service(self, part):
        return self.start(part.service.run(lambda: None))

    def elect(self, leader):
        self.cluster.do(TakeRole(role=LEADER, node=leader, session=1, lease_s=86_400, term=self.state.seq))

    def grow_to_large_cluster(self):
        """Add silent members until the cluster counts as large."""
        for number in range(len(self.state.members), 13):
            self.cluster.join(f"silent-{number}")
            self.silent_nodes[f"silent-{number}"] = "silent"

    def start_job(self, task, node=None):
        name = self.cluster.enqueue(task)
        self.cluster.start_job(name, node or self.name)
        return self.cluster.job(name)

    def count_games(self, node, newest_at, rows=10):
        count = SelfplayCount(games=2, rows=rows, newest_at=newest_at)
        self.cluster.do(ReportSelfplayCount(game=GAME, node=node, count=count))

    def withdraw(self, guest):
        self.run(self.files.withdrawn.withdraw(guest, "false games"))

    def store(self, *shards, own=True, guest=None):
        for shard in shards:
            ref = shard.ref
            folder = self.folder.shards(ref.game) if own else self.folder.fetched_shards(ref.game)
            write_file(folder / f"{ref.stem}.npz", shard.content)
            (folder / f"{ref.stem}.json").write_bytes(shard.manifest)
            if guest:
                self.files.table.guests.record_producer(ref.game, ref.stem, guest)

    def stored_shards(self):
        return digests(*self.files.table.list_shards_blocking())

    def duty(self, name):
        self.conditions.refresh()
        return next(status for status in self.duties.statuses if status.name == name)


def write_file(path, content):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def _read_fake_result(path):
    return SimpleNamespace(config_key=path.read_text().split()[0])


@pytest.fixture
def build_node(tmp_path, monkeypatch):
    """Build the first of the given members, once per test. Other keywords are sections of its settings."""
    for module in ("managers.files.shard_table", "p2p.exchange.file_catalogue"):
        monkeypatch.setattr(f"{module}.ThreadPoolExecutor", InlineExecutor)
        monkeypatch.setattr(f"{module}.CONFIG_KEYS", (GAME, OTHER_GAME))
    monkeypatch.setattr("managers.files.scanned_folder.SCAN_S", float("inf"))  # tests outrun the times of folders
    monkeypatch.setattr(audit_dispatcher, "AuditSchedule", lambda _rng: AuditSchedule(np.random.default_rng(1)))
    monkeypatch.setattr("os.fsync", lambda _handle: None)
    for reader in ("read_match", "read_gauntlet"):
        monkeypatch.setattr(f"p2p.exchange.transfer.download_installer.{reader}", _read_fake_result)

    def build(*members, leader=None, **sections):
        cluster = StateBuilder(members[0])
        for member in members:
            cluster.join(member)
        node = ExchangeNode(tmp_path, loop, members[0], cluster, build_settings(**sections))
        if leader:
            node.elect(leader)
        monkeypatch.setattr(ShardReaderProcess, "query", node.check_shard)
        monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=node.free_bytes))
        for module in ("exchange.retention.shard_merger", "training.run_restorer"):
            monkeypatch.setattr(f"p2p.{module}.run_child_async", node.run_child)
        return node

    with asyncio.Runner(loop_factory=ThreadlessLoop) as runner:
        loop = runner.get_loop()
        for module in ("exchange.audits.auditor", "exchange.replication.model_sync", "training.helper_team"):
            monkeypatch.setattr(f"p2p.{module}.monotonic", loop.time)
        yield build
        for task in asyncio.all_tasks(loop):
            task.cancel()
        loop.run_until_complete(asyncio.sleep(60))  # closes the files of downloaded nets
