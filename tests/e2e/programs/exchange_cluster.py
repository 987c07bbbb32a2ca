"""Nodes on loopback that share a state and exchange their files."""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from managers.machine.node_folder import NodeFolder
from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import ReportSelfplayCount
from p2p.api.peer.distributed_training import checkpoint_copy_handlers
from p2p.api.peer.exchange import chain_parent_handlers, guest_audit_handlers, shard_copy_handlers
from p2p.exchange.audits.shard_acceptance import SelfplayJobMatcher
from p2p.exchange.context import current_leader
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.transport.server.json_io import Handlers
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import FileExchangeSettings
from ringrift_core.registry import ModelRegistry
from ringrift_core.storage import make_folder
from tests.support.nodes.file_holder import (
    GAME,
    NOON,
    advancing_clock,
    build_model_version,
    fake_net_admitter,
    random_content,
    write_fake_shard,
)
from tests.support.nodes.in_process_mesh import InProcessMesh

NAMES = ("n1", "n2", "n3")
Test = Callable[["ExchangeCluster"], Awaitable[None]]


@dataclass
class ExchangeNode:
    """One node's folder, settings and exchange."""

    settings: Settings
    champions: dict[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.folder = NodeFolder(self.settings.node.data_dir)

    def serve(self, exchange: PeerFileExchange) -> None:
        self.exchange = exchange
        self.counter = exchange.game_counter

    @property
    def handlers(self) -> Handlers:
        exchange = self.exchange
        return {
            **exchange.handlers, **chain_parent_handlers(exchange.plans), **guest_audit_handlers(exchange),
            **shard_copy_handlers(exchange.shards), **checkpoint_copy_handlers(exchange.runs),
        }  # fmt: skip

    def make(self, number: int, *, rows: int = 10, chunks: float = 0.1) -> str:
        """A shard of its own, of two games; its stem."""
        manifest = write_fake_shard(
            self.folder.shards(GAME), random_content(chunks, seed=number), hour=number, rows=rows
        )
        return manifest.stem

    def put_net(self, content: bytes) -> str:
        """Any bytes as a net of the registry; their digest."""
        sha256 = hashlib.sha256(content).hexdigest()
        make_folder(self.folder.net(sha256).parent)
        self.folder.net(sha256).write_bytes(content)
        with ModelRegistry(self.folder.models)._index.write_transaction() as rows:
            rows.add_version(build_model_version(sha256, len(content)), "a test")
        return sha256

    def shards(self) -> set[str]:
        """The stems of all shards here."""
        return {path.stem for path in self.folder.root.glob(f"data/*/{GAME}/*.json")}


class ExchangeCluster:
    """Nodes that share a state."""

    def __init__(self, root: Path, exchange: FileExchangeSettings) -> None:
        self.mesh = InProcessMesh()
        self.root = root
        self.settings = exchange
        self.silent: set[str] = set()
        self.nodes: dict[str, ExchangeNode] = {}
        self.reading = False
        self.elapsed_s = 0.0

    def __getitem__(self, name: str) -> ExchangeNode:
        return self.nodes[name]

    def join(self, name: str) -> ExchangeNode:
        """A member with an empty folder."""
        self.mesh.join(name)
        settings = NodeSettings(node_id=name, data_dir=self.root / name)
        node = self.nodes[name] = ExchangeNode(Settings(games=(GAME,), node=settings, exchange=self.settings))
        return node

    @asynccontextmanager
    async def running(self, *names: str) -> AsyncIterator[None]:
        async with AsyncExitStack() as stack:
            for name in names:
                calls = await stack.enter_async_context(self.mesh.calls(name))
                self[name].serve(
                    PeerFileExchange(
                        StubLocalNode(self, self[name]), calls, fake_net_admitter(self[name].folder), advancing_clock()
                    )
                )
                stack.push_async_callback(self[name].exchange.reader.close)
                await stack.enter_async_context(self.mesh.serving(name, self[name].handlers))
            yield

    async def look(self, *names: str) -> int:
        """One look of each; how many shards came."""
        return sum([await self[name].exchange.shards.fetch_missing() for name in names or self.nodes])

    def count(self, name: str) -> int | None:
        """The games that a node would tell to the state now; None when nothing new."""
        bodies = self[name].counter.decide_count_updates(self.mesh.state).commands
        told = [body.count.games for body in bodies if isinstance(body, ReportSelfplayCount)]
        return told[0] if told else None


class StubLocalNode:
    """What the exchange of a node reads of its LocalNode."""

    def __init__(self, world: ExchangeCluster, node: ExchangeNode) -> None:
        self.world, self.node = world, node
        self.name, self.settings, self.folder = node.settings.node.node_id, node.settings, node.folder
        self.live_settings = LiveSettings(node.settings, self)
        self.clock = lambda: NOON.timestamp() + world.elapsed_s
        self.conditions = ConditionRegistry(self.clock)
        self.duties, self.is_write_blocked = DutyRegistry(self.conditions, self.clock, self.name), lambda: False
        self.membership = SimpleNamespace(peer_files_digest=lambda _node: "")
        self.machine = SimpleNamespace(unschedulable=None, gpus=tuple)
        self.events = SimpleNamespace(publish_games_copied=lambda _game, _games: None)

    @property
    def state(self) -> Any:
        return self.world.mesh.state

    async def write(self, body: Any) -> Any:
        return self.world.mesh.cluster.submit(body, client=f"{self.name}/1/ADMIN")

    @property
    def is_leader(self) -> bool:
        return current_leader(self.state) == self.name

    @property
    def silent_nodes(self) -> set[str]:
        return self.world.silent

    @property
    def installer(self) -> Any:
        return SimpleNamespace(installed=self.node.champions)

    @property
    def jobs(self) -> Any:
        training = SimpleNamespace(game=GAME, queued_at=0.0)
        return SimpleNamespace(training_jobs=[training] if self.world.reading else [])


def only_replay(monkeypatch) -> None:
    """For tests with random games, which match neither a job nor a search."""

    async def nobody(*_arguments: object) -> str:
        return ""

    monkeypatch.setattr(PeerFileExchange, "fetch_shard_player_net", nobody)
    monkeypatch.setattr(SelfplayJobMatcher, "mismatch_reason", lambda *_: "")


def run(tmp_path: Path, test: Test, names: tuple[str, ...] = NAMES, **exchange: float | str) -> None:
    async def inside() -> None:
        world = ExchangeCluster(tmp_path, FileExchangeSettings(**exchange))
        for name in names:
            world.join(name)
        async with world.running(*names):
            await test(world)

    asyncio.run(inside())
