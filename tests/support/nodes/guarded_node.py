"""A node with only the auth middleware: dummy handlers on a real port, and raw requests to it."""

import asyncio
import hashlib
import json
import secrets
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field

from aiohttp import web

from p2p.api.auth_middleware import PRINCIPAL, SENDER, AuthDependencies, auth_middleware
from p2p.api.port_security import list_allowed_hosts
from p2p.api.public.login_sessions import login_session_handlers
from p2p.api.schemas.requests import EmptyBody
from p2p.api.server import build_route_defs
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.browser_sessions import BrowserSessions
from p2p.auth.node_key import NodeKey
from p2p.auth.principals import Principal
from p2p.auth.request_signatures import (
    ENVELOPE_HEADER,
    NONCE_BYTES,
    MemberIdentity,
    Recipient,
    RequestVerifier,
    SignedRequestParts,
    sign_request,
)
from p2p.auth.token_credentials import Credentials, SecretToken
from p2p.transport.server.connection_acceptor import ConnectionAcceptor, ConnectionHandler, create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import error_middleware, parse_request_body
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.config.node_section import NodeSettings
from tests.support.system.waiting import DEADLINE_S

ADMIN_TOKEN = "admin-token-of-a-test"
CLUSTER_TOKEN = "cluster-token-of-a-test"
CLUSTER, NODE, WORKER, VOTER = "c-1", "node-1", "worker-7", "voter-2"
GUEST = "guest.aa000001"
WALL, EPOCH = 1_700_000_000.0, 5
BODY_BYTES_MAX = 4096
LIMITS = ConnectionLimits(total=8, per_site=4)
SHORT_LIMITS = ConnectionLimits(total=8, per_site=4, headers_s=1.0)  # for what waits for the limit


def node_key(name: str) -> NodeKey:
    """The key of a node of the tests."""
    return NodeKey(hashlib.sha256(name.encode()).digest())


class FakeMembers:
    """Who is known."""

    def known(self, node_id: str) -> MemberIdentity | None:
        principal = {WORKER: Principal.WORKER, GUEST: Principal.WORKER, VOTER: Principal.VOTER}.get(node_id)
        return None if principal is None else MemberIdentity(node_key(node_id).public, principal, node_id == GUEST)


@dataclass(frozen=True, slots=True)
class RawResponse:
    """What came back; status 0: the connection was closed without an answer."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def code(self) -> str:
        return str(json.loads(self.body)["error"]["code"])


@dataclass
class GuardedNode:
    """The node, its clocks, and what reached its handlers."""

    credentials: Credentials
    wall_s: float = WALL
    monotonic_s: float = 1000.0
    body_s: float = DEADLINE_S
    port: int = 0
    cluster: ClusterTokenVerifier = field(default_factory=ClusterTokenVerifier)
    public_url: str | None = None
    reached: list[tuple[str, str, Principal, str | None]] = field(default_factory=list)

    def gate(self) -> AuthDependencies:
        return AuthDependencies(
            credentials=self.credentials,
            sessions=BrowserSessions(),
            refusals=RefusalLog(lambda: self.monotonic_s),
            names=list_allowed_hosts(NodeSettings(node_id="node.example", public_url=self.public_url)),
            wall=lambda: self.wall_s,
            monotonic=lambda: self.monotonic_s,
            verifier=RequestVerifier(CLUSTER, NODE, FakeMembers(), since=WALL - 3600),
            epoch=lambda: EPOCH,
            body_s=self.body_s,
            cluster=self.cluster,
            public_url=self.public_url,
        )

    async def handle(self, request: web.Request) -> web.Response:
        if request.method == "POST":
            await parse_request_body(request, EmptyBody)
        self.reached.append((request.method, request.path, request[PRINCIPAL], request.get(SENDER)))
        return web.json_response({"principal": request[PRINCIPAL]})

    def app(self, gate: AuthDependencies) -> web.Application:
        app = web.Application(middlewares=[error_middleware, auth_middleware(gate)], client_max_size=BODY_BYTES_MAX)
        get_paths = ("/health", "/health/", "/status", "/jobs/{number}", "/admin/promote", "/secrets")
        get_paths += ("/costs", "/summary", "/config", "/cluster/rental")
        app.add_routes([web.get(path, self.handle) for path in get_paths])
        post_paths = ("/admin/halt", "/admin/promote", "/admin/{anything}", "/secrets")
        app.add_routes([web.post(path, self.handle) for path in post_paths])
        app.add_routes(build_route_defs(login_session_handlers(gate, secrets.token_bytes)))
        return app

    def signed_header(
        self,
        method: str,
        target: str,
        body: bytes = b"",
        *,
        sender: str = WORKER,
        key: NodeKey | None = None,
        audience: str = NODE,
        cluster: str = CLUSTER,
        epoch: int = EPOCH,
        late_s: float = 0.0,
    ) -> dict[str, str]:
        """The header of a call that is sealed now."""
        call, address = SignedRequestParts.of(method, target, body), Recipient(audience, cluster, epoch)
        nonce = secrets.token_bytes(NONCE_BYTES)
        return {
            ENVELOPE_HEADER: sign_request(
                call, sender, address, key or node_key(sender), now=self.wall_s - late_s, nonce=nonce
            )
        }

    async def request(
        self,
        method: str,
        target: str,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        *,
        host: str | None = None,
    ) -> RawResponse:
        """Send one request and read its answer."""
        fields = {"Host": host or f"localhost:{self.port}", **(headers or {})}
        if body:
            fields.setdefault("Content-Length", str(len(body)))
        lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items())]
        return await self.send("\r\n".join([*lines, "Connection: close", "", ""]).encode("latin-1") + body)

    async def send(self, *parts: bytes, gap_s: float = 0.05) -> RawResponse:
        """Send bytes, part by part until something comes back, and read what comes until the end."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        content = bytearray()
        try:
            async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as tasks:
                reading = tasks.create_task(_read_to_end(reader, content))
                for number, part in enumerate(parts):
                    if number:
                        await asyncio.wait([reading], timeout=gap_s)
                    if content or reading.done():
                        break
                    writer.write(part)
        finally:
            writer.close()
        return _parse_response(bytes(content))


def build_credentials(admin: str | None = ADMIN_TOKEN, cluster: str | None = CLUSTER_TOKEN) -> Credentials:
    """The tokens of a node."""
    return Credentials(*(None if text is None else SecretToken(text, "a test") for text in (admin, cluster)))


@asynccontextmanager
async def guarded_node(
    credentials: Credentials | None = None,
    limits: ConnectionLimits = LIMITS,
    tls: ssl.SSLContext | None = None,
    take_voter: ConnectionHandler | None = None,
    cluster: ClusterTokenVerifier | None = None,
    public_url: str | None = None,
) -> AsyncIterator[GuardedNode]:
    """A node that answers on loopback until the block ends."""
    node = GuardedNode(
        build_credentials() if credentials is None else credentials, body_s=limits.headers_s, public_url=public_url
    )
    node.cluster = cluster or node.cluster
    gate = node.gate()
    runner = create_limited_runner(node.app(gate), limits, gate.refusals)
    await runner.setup()
    listener = socket.create_server(("127.0.0.1", 0))
    node.port = listener.getsockname()[1]
    try:
        async with ConnectionAcceptor(runner, listener, limits, gate.refusals, tls, take_voter):
            yield node
    finally:
        await runner.cleanup()


def bearer_header(token: str) -> dict[str, str]:
    """The header that shows a token."""
    return {"Authorization": f"Bearer {token}"}


async def _read_to_end(reader: asyncio.StreamReader, content: bytearray) -> None:
    with suppress(ConnectionError):
        while part := await reader.read(1 << 16):
            content += part


def _parse_response(content: bytes) -> RawResponse:
    header_block, _, body = content.partition(b"\r\n\r\n")
    if not header_block:
        return RawResponse(0, {}, b"")
    status, *lines = header_block.decode("latin-1").split("\r\n")
    headers = {name.title(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
    return RawResponse(int(status.split()[1]), headers, body)
