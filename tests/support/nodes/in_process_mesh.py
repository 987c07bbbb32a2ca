"""Nodes that call each other over loopback: real keys, the real auth middleware, one state in memory."""

import hashlib
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import cache

from aiohttp import web
from aiohttp.test_utils import TestServer

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.state.cluster_state import ClusterState
from managers.state.commands import InitClusterId
from p2p.api.auth_middleware import AuthDependencies
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.auth.browser_sessions import BrowserSessions
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import NodeKey
from p2p.auth.request_signatures import RequestVerifier
from p2p.auth.token_credentials import Credentials
from p2p.transport.client.signed_calls import CallerIdentity, SignedClient
from p2p.transport.server.json_io import Handlers
from p2p.transport.server.refusal_log import RefusalLog
from tests.support.builders.cluster_state import StateBuilder

CLUSTER = "c" * 32
WALL = 1_700_000_000.0


@cache
def node_key(name: str) -> NodeKey:
    """The key of a node of the tests."""
    return NodeKey(hashlib.sha256(name.encode()).digest())


@dataclass
class InProcessMesh:
    """What the nodes have in common, and where they answer."""

    cluster: StateBuilder = field(default_factory=StateBuilder)
    addresses: dict[str, tuple[str, ...]] = field(default_factory=dict)
    ahead_s: dict[str, float] = field(default_factory=dict)  # of a node's clock
    epoch: int = 0

    def __post_init__(self) -> None:
        self.cluster.do(InitClusterId(cluster_id=CLUSTER))

    @property
    def state(self) -> ClusterState:
        """The state that they share."""
        return self.cluster.state

    def join(self, *names: str, spot: bool = False) -> None:
        """New members."""
        for name in names:
            fields = {"public_key": node_key(name).text, "spot": spot, "addresses": (f"{name}:8770",)}
            self.cluster.join(name, cores=1, raft_address="", **fields)

    def wall(self, name: str) -> float:
        """Unix seconds by the clock of a node."""
        return WALL + self.ahead_s.get(name, 0.0)

    def gate(self, name: str) -> AuthDependencies:
        """The real gate of a node."""
        keys = MemberKeys(lambda: self.state, name)
        return AuthDependencies(
            credentials=Credentials(None, None),
            sessions=BrowserSessions(),
            refusals=RefusalLog(time.monotonic),
            names=frozenset({name}),
            wall=lambda: self.wall(name),
            monotonic=time.monotonic,
            verifier=RequestVerifier(CLUSTER, name, keys, since=0.0),
            epoch=lambda: self.epoch,
        )

    @asynccontextmanager
    async def serving(self, name: str, handlers: Handlers) -> AsyncIterator[TestServer]:
        """A member that answers until the block ends, and is known by its address for good."""
        metrics = RequestMetrics({})
        async with self.serving_app(name, build_node_app(handlers, self.gate(name), metrics)) as server:
            yield server

    @asynccontextmanager
    async def serving_app(self, name: str, app: web.Application) -> AsyncIterator[TestServer]:
        """A server of one's own in the place of a member."""
        server = TestServer(app)
        async with server:
            self.addresses[name] = (f"127.0.0.1:{server.port}",)
            yield server

    @asynccontextmanager
    async def calls(self, name: str, breaker: CircuitBreaker | None = None) -> AsyncIterator[SignedClient]:
        """The calls of a member."""
        caller = CallerIdentity(name, lambda: CLUSTER, node_key(name), lambda: self.epoch, lambda: self.wall(name))
        async with SignedClient(
            caller, lambda node: self.addresses.get(node, ()), breaker or CircuitBreaker()
        ) as calls:
            yield calls
