"""A view token opens what the dashboard shows, at every node, until it is revoked or its time is over."""

import asyncio
import hashlib
import json

import pytest

from managers.state.commands import RemoveMember, SetAdminToken
from p2p.api.routes import ROUTES
from p2p.auth.access_tokens import VIEW_TOKEN_PREFIX, ClusterTokenVerifier, is_valid_view_token, make_view_token
from p2p.auth.principals import Principal
from p2p.transport.server.connection_slots import ConnectionLimits
from tests.support.builders.cluster_state import StateBuilder, single_node
from tests.support.nodes.guarded_node import ADMIN_TOKEN, GUEST, bearer_header, build_credentials, guarded_node
from tests.support.system.threadless_loop import threadless

FAR = {"Via": "1.1 x"}  # as from another machine


def test_the_state_knows_a_token_without_its_secret():
    cluster = StateBuilder()
    record, token = make_view_token(until=cluster.now + 60)
    _, other = make_view_token(until=cluster.now + 60)
    assert not is_valid_view_token(cluster.state, token, cluster.now)
    cluster.do(record)
    assert is_valid_view_token(cluster.state, token, cluster.now + 59)
    assert not is_valid_view_token(cluster.state, token, cluster.now + 61)
    name = token.removeprefix(VIEW_TOKEN_PREFIX).partition(".")[0]
    for wrong in (
        other,
        "",
        VIEW_TOKEN_PREFIX,
        token[:-1],
        f"{token}a",
        f"{VIEW_TOKEN_PREFIX}{name}.",
        f"{VIEW_TOKEN_PREFIX}{name}.\ud800",
        record.digest,
        f"{VIEW_TOKEN_PREFIX}\ud800",
    ):
        assert not is_valid_view_token(cluster.state, wrong, cluster.now), wrong
    assert token not in cluster.state.model_dump_json()
    assert record.name not in cluster.state.members


def test_it_reads_changes_nothing_and_ends_with_its_open_connections():
    cluster = StateBuilder()
    record, token = make_view_token(until=cluster.now + 60)
    cluster.do(record)

    async def run() -> None:
        known = ClusterTokenVerifier(build_credentials(), "a", cluster, lambda: cluster.now)
        async with guarded_node(cluster=known, limits=ConnectionLimits(headers_s=600)) as node:
            begun = await node.request("POST", "/session", body=json.dumps({"token": token}).encode())
            session = {"Cookie": begun.headers["Set-Cookie"].partition(";")[0]}
            for shown in (bearer_header(token), session):
                assert json.loads((await node.request("GET", "/status", FAR | shown)).body) == {"principal": "viewer"}
                assert (await node.request("GET", "/admin/promote", FAR | shown)).code == "not_allowed"
                assert (await node.request("POST", "/admin/halt", FAR | shown, b"{}")).code == "not_allowed"

            reader, writer = await asyncio.open_connection("127.0.0.1", node.port)
            writer.write(f"GET /status HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
            assert (await reader.readline()).startswith(b"HTTP/1.1 200")
            cluster.do(RemoveMember(node=record.name))
            assert (await node.request("GET", "/status", FAR | bearer_header(token))).code == "wrong_token"
            assert (await node.request("GET", "/status", FAR | session)).code == "session_over"
            async with asyncio.timeout(60):
                await reader.read()
            writer.close()

    asyncio.run(run())


def test_its_routes_only_read():
    allowed = [it for it in ROUTES if Principal.VIEWER in it.principals and Principal.ANYBODY not in it.principals]
    assert {it.method for it in allowed} == {"GET"}
    assert not [it.pattern for it in allowed if it.pattern.startswith(("/admin", "/cluster", "/play", "/blobs"))]


@pytest.fixture
def hashed(monkeypatch):
    """The tokens that went through the slow hash, which a fast one replaces."""
    tokens = []

    def scrypt(token, salt, **_costs):
        tokens.append(token.decode())
        return hashlib.sha256(salt + token).digest()

    monkeypatch.setattr(hashlib, "scrypt", scrypt)
    return tokens


async def set_admin_token(cluster, token):
    verifier = ClusterTokenVerifier(build_credentials(token), cluster.node, cluster)
    cluster.do(SetAdminToken(digest=await verifier.hash_own_admin_token(), node=cluster.node, session=1))
    return verifier


@pytest.mark.usefixtures("hashed")
@threadless
async def test_the_clusters_admin_token_works_on_own_nodes_until_it_is_replaced():
    cluster = single_node()
    cluster.join(GUEST)
    await set_admin_token(cluster, ADMIN_TOKEN)
    assert await ClusterTokenVerifier(None, GUEST, cluster).authenticate(ADMIN_TOKEN) is None
    grant = await ClusterTokenVerifier(None, "here", cluster).authenticate(ADMIN_TOKEN)
    assert (grant.principal, grant.is_valid()) == (Principal.ADMIN, True)
    await set_admin_token(cluster, "the-next-admin-token")
    assert not grant.is_valid()


@threadless
async def test_valid_tokens_are_hashed_once_and_wrong_ones_are_not_remembered(hashed):
    wrong = "a-mistyped-admin-token"
    cluster = single_node()
    leader = await set_admin_token(cluster, ADMIN_TOKEN)
    assert await leader.authenticate(wrong) is None
    assert hashed == [ADMIN_TOKEN]
    other = ClusterTokenVerifier(build_credentials("the-token-of-another-node"), "other", cluster)
    for _ in range(2):
        assert [await other.accepts_admin_token(token) for token in (ADMIN_TOKEN, wrong, None)] == [True, False, False]
    assert hashed[1:] == [ADMIN_TOKEN, wrong, wrong]
