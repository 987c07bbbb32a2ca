"""Orders go to the leader with the user's own credential, once, and with no other authority."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest
from aiohttp import ClientResponse, web
from aiohttp.test_utils import TestClient, TestServer

from managers.runtime import cancellation as patience
from p2p.api import leader_forwarder
from p2p.api.auth_middleware import GRANT, PEER, PRINCIPAL
from p2p.api.leader_forwarder import FORWARDED_BY, LeaderForwarder, add_leader_forwarding
from p2p.api.port_security import ListenerSecurity
from p2p.api.request_metrics import RequestMetrics
from p2p.api.routes import ROUTES
from p2p.api.server import build_node_app
from p2p.auth.principals import Principal
from p2p.auth.token_credentials import AccessGrant, Credentials, SecretToken
from p2p.transport.client.unix_socket import request_json
from p2p.transport.request_source import ConnectionLocality
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers
from p2p.transport.socket_path import make_socket_path, write_socket_record
from tests.support.nodes.direct_calls import FakeRequest
from tests.support.nodes.guarded_node import bearer_header
from tests.support.system.threadless_loop import threadless

ADMIN = "admin-token-of-a-test"
CLUSTER = "cluster-token-of-a-test"


class LeaderInfo(NamedTuple):
    """What the forwarder reads of the leader's member record."""

    node: str
    addresses: tuple[str, ...]


@dataclass
class Node:
    """A node that leads, or thinks that another one does."""

    name: str
    is_leader: bool
    leader: LeaderInfo | None = None
    trouble: str = ""
    cluster_write_problem: str = ""
    silent: bool = False  # it answers nothing
    doubted: list[str] = field(default_factory=list)  # leaders that may have vanished
    asked: asyncio.Event = field(default_factory=asyncio.Event)
    done: list[tuple[str, str, str | None]] = field(default_factory=list)  # order, principal, handed on by

    @property
    def consensus(self) -> SimpleNamespace:
        return SimpleNamespace(write_problem=self.trouble)

    def on_leader_unresponsive(self, leader: str) -> None:
        self.doubted.append(leader)

    async def handle(self, request: web.Request) -> web.Response:
        self.done.append((request.path, request[PRINCIPAL].value, request.headers.get(FORWARDED_BY)))
        self.asked.set()
        if self.silent:
            await asyncio.sleep(patience.PATIENCE_S + 60)
        return web.json_response({"by": self.name, "body": (await request.read()).decode()}, status=202)


@asynccontextmanager
async def serving(
    node: Node, credentials: Credentials, socket: Path | None = None
) -> AsyncIterator[TestClient[web.Request, web.Application]]:
    """A client of a node, which listens at a socket too."""
    gate = ListenerSecurity(credentials, None, frozenset(), None).build_auth_context(time.monotonic, time.monotonic)
    names = ("POST /admin/halt", "GET /admin/promote/{number}", "POST /admin/daemons/{name}/{action}", "GET /nodes")
    handlers: Handlers = dict.fromkeys(names, node.handle)
    async with LeaderForwarder(node, node, credentials=credentials) as forwarder:
        app = build_node_app(add_leader_forwarding(handlers, forwarder), gate, RequestMetrics({}))
        async with TestClient(TestServer(app)) as client:
            if socket is not None:
                assert client.server.runner is not None
                await web.UnixSite(client.server.runner, socket).start()
            yield client


def tokens() -> Credentials:
    return Credentials(SecretToken(ADMIN, "a test"), SecretToken(CLUSTER, "a test"))


async def told(answer: ClientResponse) -> tuple[int, str, str]:
    error = (await answer.json())["error"]
    return answer.status, error["code"], error["message"]


@asynccontextmanager
async def pair(
    credentials: Credentials,
    *,
    second_leads: bool = True,
    host: str = "127.0.0.1",
    folder: Path | None = None,
    of_first: Credentials | None = None,
) -> AsyncIterator[tuple[Node, Node, TestClient[web.Request, web.Application]]]:
    """A follower, which has a folder and other credentials where those are said, a leader, a client of the follower."""
    first, second = Node("f", is_leader=False), Node("l", is_leader=second_leads)
    socket = None if folder is None else make_socket_path(folder)
    if folder is not None and socket is not None:
        write_socket_record(folder, socket)
    async with serving(second, credentials) as at_leader, serving(first, of_first or credentials, socket) as client:
        first.leader = LeaderInfo("l", (f"{host}:{at_leader.port}",))
        second.leader = LeaderInfo("f", (f"127.0.0.1:{client.port}",))
        yield first, second, client


def test_an_order_with_a_token_is_done_by_the_leader_and_the_answer_comes_back_as_it_is():
    async def run() -> None:
        async with pair(tokens()) as (first, second, client):
            answer = await client.post("/admin/halt", headers=bearer_header(ADMIN), json={"reason": "r"})
            assert (answer.status, await answer.json()) == (202, {"by": "l", "body": '{"reason": "r"}'})
            assert (await client.get("/admin/promote/3", headers=bearer_header(CLUSTER))).status == 202
            assert second.done == [("/admin/halt", "admin", "f"), ("/admin/promote/3", "observer", "f")]
            assert first.done == []

    asyncio.run(run())


def test_what_is_about_one_node_is_done_there():
    async def run() -> None:
        async with pair(tokens()) as (first, second, client):
            assert (await client.post("/admin/daemons/X/stop", headers=bearer_header(ADMIN))).status == 202
            assert (await client.get("/nodes", headers=bearer_header(ADMIN))).status == 202
            assert (len(first.done), second.done) == (2, [])

    asyncio.run(run())


def test_a_request_is_handed_on_once_though_both_take_the_other_for_the_leader():
    async def run() -> None:
        async with pair(tokens(), second_leads=False) as (first, second, client):
            status, code, message = await told(await client.post("/admin/halt", headers=bearer_header(ADMIN)))
            assert (status, code, "already forwarded once" in message) == (409, "not_leader", True)
            assert (first.done, second.done) == ([], [])

    asyncio.run(run())


@pytest.mark.parametrize("host", ["127.0.0.1", "10.255.255.1"])
def test_without_a_token_an_order_reaches_only_a_leader_of_this_machine(host: str):
    async def run() -> None:
        async with pair(Credentials(None, None), host=host) as (_, second, client):
            answer = await client.post("/admin/halt")
            if host == "127.0.0.1":
                assert (answer.status, second.done) == (202, [("/admin/halt", "admin", "f")])
            else:
                status, code, message = await told(answer)
                assert (status, code, "l is the leader, at 10.255.255.1:" in message) == (409, "not_leader", True)
                assert (await answer.json())["error"]["details"]["leader"] == "l"

    asyncio.run(run())


@pytest.mark.parametrize("headers", [{"Cookie": "a=b"}, {"X-Forwarded-For": "203.0.113.9"}])
def test_neither_a_cookie_nor_a_proxied_connection_is_a_credential_that_travels(headers: Mapping[str, str]):
    async def run() -> None:
        async with pair(Credentials(None, None)) as (_, second, client):
            assert (await client.post("/admin/halt", headers=headers)).status in {401, 409}
            assert second.done == []

    asyncio.run(run())


def test_a_leader_that_is_unknown_or_gone_is_said():
    async def run() -> None:
        async with pair(tokens()) as (first, _, client):
            first.leader = None
            assert (await told(await client.post("/admin/halt", headers=bearer_header(ADMIN))))[:2] == (
                503,
                "no_leader",
            )
            first.leader = LeaderInfo("l", ("127.0.0.1:1",))
            status, code, message = await told(await client.post("/admin/halt", headers=bearer_header(ADMIN)))
            assert (status, code, "l at 127.0.0.1:1" in message) == (503, "leader_unreachable", True)

    asyncio.run(run())


@pytest.mark.parametrize("credentials", [tokens(), Credentials(None, None)], ids=["with tokens", "without"])
def test_whoever_may_open_the_socket_of_a_node_orders_through_it_and_asks(credentials: Credentials, tmp_path: Path):
    async def run() -> None:
        async with pair(credentials, folder=tmp_path) as (_, second, _client):
            assert (await request_json(tmp_path, "POST", "/admin/halt", {"reason": "r"}))["by"] == "l"
            assert (await request_json(tmp_path, "GET", "/admin/promote/3"))["by"] == "l"
            assert [it[1] for it in second.done] == ["admin", "observer" if credentials.admin is None else "admin"]

    asyncio.run(run())


def test_an_observer_of_this_machine_is_one_at_the_leader_and_no_more():
    async def run() -> None:
        async with pair(tokens()) as (_, second, client):
            assert (await client.get("/admin/promote/3")).status == 202
            assert (await client.post("/admin/halt")).status == 401
            assert second.done == [("/admin/promote/3", "observer", "f")]

    asyncio.run(run())


def test_at_a_node_without_an_admin_token_the_users_own_one_counts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """The key of such a node gives no orders: the leader hears the user's token, or refuses."""
    monkeypatch.delenv("RINGRIFT_ADMIN_TOKEN", raising=False)

    async def run() -> None:
        worker = Credentials(None, SecretToken(CLUSTER, "a test"))
        async with pair(tokens(), folder=tmp_path, of_first=worker) as (_, second, client):
            with pytest.raises(RequestError, match=r"l is the leader, at .*; f has no token for the leader"):
                await request_json(tmp_path, "POST", "/admin/halt")
            monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", "x" * 24)
            with pytest.raises(RequestError, match="invalid token: this node does not accept it"):
                await request_json(tmp_path, "POST", "/admin/halt")
            assert second.done == []
            monkeypatch.setenv("RINGRIFT_ADMIN_TOKEN", ADMIN)
            assert (await request_json(tmp_path, "POST", "/admin/halt"))["by"] == "l"
            assert (await client.post("/admin/halt", headers=bearer_header(ADMIN))).status == 202
            assert {it[1] for it in second.done} == {"admin"}

    asyncio.run(run())


def test_a_refusal_is_told_with_its_values_and_what_to_do(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delenv("RINGRIFT_ADMIN_TOKEN", raising=False)

    async def run() -> None:
        async with pair(Credentials(None, None), host="10.255.255.1", folder=tmp_path) as (first, _, _client):
            with pytest.raises(RequestError) as refusal:
                await request_json(tmp_path, "POST", "/admin/halt")
            assert first.leader is not None
            assert str(refusal.value) == (
                f"l is the leader, at {first.leader.addresses[0]}; f has no token for the leader: set "
                "RINGRIFT_ADMIN_TOKEN to the cluster's admin token (over HTTP: Authorization: Bearer TOKEN)"
            )

    asyncio.run(run())


async def halted(client: TestClient[web.Request, web.Application]) -> tuple[int, str, str]:
    return await told(await client.post("/admin/halt", headers=bearer_header(ADMIN)))


def test_whoever_cannot_ask_the_leader_says_why_nothing_can_be_written():
    async def run() -> None:
        async with pair(tokens()) as (first, _, client):
            first.trouble, first.leader = "missing: b, c", None
            assert await halted(client) == (
                503,
                "no_leader",
                "the cluster has no known leader right now: missing: b, c; try again",
            )
            first.leader = LeaderInfo("l", ("127.0.0.1:1",))
            assert (await halted(client))[2].endswith("missing: b, c")

    asyncio.run(run())


def test_nobody_is_sent_to_a_leader_that_cannot_be_there():
    async def run() -> None:
        async with pair(Credentials(None, None), host="10.255.255.1") as (first, _, client):
            first.trouble = "missing: b, c"
            text = "the leader cannot be reached right now: missing: b, c; try again"
            assert await told(await client.post("/admin/halt")) == (503, "no_leader", text)

    asyncio.run(run())


@pytest.mark.parametrize("why", ["missing: b, c", "n is now the leader"])
def test_a_leader_that_answers_nothing_is_given_up_when_it_is_known_to_lead_no_more(why: str, monkeypatch):
    monkeypatch.setattr(patience, "PATIENCE_S", 0.05)
    monkeypatch.setattr(leader_forwarder, "SUSPECT_LEADER_S", 0.01)

    async def run() -> None:
        async with pair(tokens()) as (first, second, client):
            second.silent, first.trouble = True, "its own disk is full, which says nothing of the leader"
            asked = asyncio.create_task(halted(client))
            await second.asked.wait()
            if "leads" in why:
                first.leader = LeaderInfo("n", ("127.0.0.1:1",))
            else:
                first.cluster_write_problem = why
            status, code, message = await asked
            assert (status, code) == (503, "leader_unreachable")
            assert f"l did not respond ({why}); the request may or may not have been carried out" in message
            assert first.doubted == ["l"]

    asyncio.run(run())


def test_all_orders_but_those_about_one_node_are_handed_on():
    orders = [it for it in ROUTES if it.method == "POST" and it.pattern.startswith("/admin/")]
    kept = [it.pattern for it in orders if not it.forwarded]
    assert kept == [
        "/admin/uploads",
        "/admin/uploads/{id}",
        "/admin/uploads/{id}/complete",
        "/admin/rollback/{game}/baseline",
        "/admin/jobs/cleanup",
        "/admin/export",
        "/admin/sync",
        "/admin/notify/test",
        "/admin/budget",
        "/admin/daemons/{name}/{action}",
    ]
    assert not any(it.forwarded for it in ROUTES if not it.pattern.startswith("/admin/"))


class TokenlessNode:
    """A forwarder without sockets. Its leader responds with `status` and the token that it got."""

    name = "here"
    write_problem = cluster_write_problem = ""
    is_leader = False
    status = 200

    def __init__(self, monkeypatch):
        monkeypatch.setattr(leader_forwarder, "HttpClient", lambda _tls: self)
        self.consensus = self
        self.leader = SimpleNamespace(node="peer", addresses=["127.0.0.1:8770"])
        self.suspected = []
        self.on_leader_unresponsive = self.suspected.append

    async def accepts_admin_token(self, token):
        return token is not None

    async def request(self, *_, headers, **_limits):
        return self.status, "text/plain", headers.get("Authorization", "").encode()

    async def handle(self, locality=ConnectionLocality.LOOPBACK, cookies=(), grant=None):
        # The header is a web server's password, which must not go to the leader in place of a token.
        request = FakeRequest("POST", "/admin/halt", cookies=cookies, headers={"Authorization": "Basic YTpi"})
        request.update({PEER: SimpleNamespace(kind=locality), GRANT: grant})
        forwarder = leader_forwarder.LeaderForwarder(self, self, cluster=self)
        return await forwarder.wrap_handler(None)(request)


@threadless
async def test_a_sessions_token_goes_to_the_leader(monkeypatch):
    node = TokenlessNode(monkeypatch)
    grant = AccessGrant(Principal.ADMIN, token=SecretToken("the-token-of-a-session", "a test"))
    assert (await node.handle(grant=grant)).body == b"Bearer the-token-of-a-session"
    await asyncio.sleep(2 * leader_forwarder.SUSPECT_LEADER_S)
    assert node.suspected == []


@pytest.mark.parametrize(
    ("changes", "caller", "code"),
    [
        ({"is_leader": True}, {}, "no_credential"),
        ({"name": "peer"}, {}, "no_leader"),
        ({"leader": SimpleNamespace(node="peer", addresses=[])}, {}, "no_leader"),
        ({}, {"locality": ConnectionLocality.OUTSIDE}, "not_leader"),
        ({}, {"cookies": {"session": "a"}}, "not_leader"),
        ({}, {}, "busy"),
    ],
)
@threadless
async def test_a_request_that_cannot_go_to_the_leader_gets_the_first_reason(monkeypatch, changes, caller, code):
    monkeypatch.setattr(leader_forwarder, "CONCURRENT_MAX", 0)
    node = TokenlessNode(monkeypatch)
    vars(node).update(changes)
    with pytest.raises(RequestError) as refusal:
        await node.handle(**caller)
    assert refusal.value.code == code
