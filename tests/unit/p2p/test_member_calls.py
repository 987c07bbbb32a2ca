"""Whose signed calls a node takes: those of other members, by the keys in the replicated state."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from aiohttp.test_utils import TestClient, TestServer

from managers.state.commands import CommandPayload, InitClusterId, Join, RemoveMember, SetVoters, TakeRole
from managers.state.records.members import LEADER
from p2p.api.port_security import load_listener_security
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import NodeKey
from p2p.auth.principals import Principal
from p2p.auth.request_signatures import ENVELOPE_HEADER, NONCE_BYTES, Recipient, SignedRequestParts, sign_request
from p2p.node.http_server import NodeHttpServer
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.system.wall_clock import wall_clock
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.fake_facade import Client
from tests.support.nodes.unstarted_node import unstarted_node
from tests.unit.p2p.node.test_node import FakeDisplay

CLUSTER = "c" * 32
FAR = {"X-Forwarded-For": "203.0.113.9"}  # as one from outside, who has to show something
OWN_KEY, OTHER_KEY = NodeKey(b"o" * 32), NodeKey(b"n" * 32)
BEGINNING = (
    InitClusterId(cluster_id=CLUSTER),
    Join(node="here", session=1, cores=1, public_key=OWN_KEY.text),
    Join(node="other", session=1, cores=1, public_key=OTHER_KEY.text),
    Join(node="old", session=1, cores=1),  # of a version without keys
)


@asynccontextmanager
async def node(folder: Path, *bodies: CommandPayload) -> AsyncIterator[Client]:
    """A node called here, over a state made by commands, answering on loopback."""
    settings = Settings(node=NodeSettings(data_dir=folder, node_id="here"))
    async with unstarted_node(settings) as found:
        for body in (*BEGINNING, *bodies):
            assert (await found.pipeline.node.proposer("test").propose(body)).accepted
        shell = NodeHttpServer(found, load_listener_security(settings.node, {}), FakeDisplay(), {})
        try:
            gate = shell.create_auth_context()
            app = build_node_app(shell.build_handlers(gate, RequestMetrics({})), gate, RequestMetrics({}))
            async with TestClient(TestServer(app)) as client:
                yield client
        finally:
            shell.board.close()


def signed(
    method: str,
    target: str,
    *,
    sender: str = "other",
    key: NodeKey = OTHER_KEY,
    cluster: str = CLUSTER,
    epoch: int = 0,
) -> dict[str, str]:
    """The headers of a call without a body, from outside."""
    call, address = SignedRequestParts.of(method, target, b""), Recipient("here", cluster, epoch)
    envelope = sign_request(call, sender, address, key, now=wall_clock(), nonce=secrets.token_bytes(NONCE_BYTES))
    return FAR | {ENVELOPE_HEADER: envelope}


def test_a_member_asks_with_its_key_and_may_order_nothing(tmp_path: Path):
    async def run() -> None:
        async with node(tmp_path) as client:
            assert (await client.get("/status", headers=FAR)).status == 401
            answer = await client.get("/status", headers=signed("GET", "/status"))
            assert (answer.status, (await answer.json())["cluster_id"]) == (200, CLUSTER)
            refused = await client.post("/admin/halt", headers=signed("POST", "/admin/halt"))
            assert (refused.status, (await refused.json())["error"]) == (
                403,
                {"code": "not_allowed", "message": "worker may not POST /admin/halt", "details": {}},
            )

    asyncio.run(run())


@pytest.mark.parametrize(
    ("wrong", "bodies", "status", "code"),
    [
        ({"sender": "here", "key": OWN_KEY}, (), 401, "unknown_sender"),  # a node never calls itself
        ({"sender": "old"}, (), 401, "unknown_sender"),
        ({"sender": "stranger"}, (), 401, "unknown_sender"),
        ({}, (RemoveMember(node="other"),), 401, "unknown_sender"),
        ({"key": OWN_KEY}, (), 401, "bad_signature"),
        ({"cluster": "d" * 32}, (), 401, "other_cluster"),
    ],
)
def test_everybody_else_is_refused(
    tmp_path: Path, wrong: dict[str, Any], bodies: tuple[CommandPayload, ...], status: int, code: str
):
    async def run() -> None:
        async with node(tmp_path, *bodies) as client:
            answer = await client.get("/status", headers=signed("GET", "/status", **wrong))
            assert (answer.status, (await answer.json())["error"]["code"]) == (status, code)

    asyncio.run(run())


def test_who_is_behind_may_ask_but_give_no_orders(tmp_path: Path):
    async def run() -> None:
        async with node(tmp_path, TakeRole(role=LEADER, node="here", session=1, lease_s=9.0)) as client:
            assert (await client.get("/status", headers=signed("GET", "/status", epoch=4))).status == 200
            refused = await client.post("/admin/halt", headers=signed("POST", "/admin/halt", epoch=4))
            assert (refused.status, (await refused.json())["error"]["code"]) == (409, "old_epoch")

    asyncio.run(run())


def test_a_key_counts_as_soon_as_it_stands_in_the_state():
    cluster = StateBuilder()
    keys = MemberKeys(lambda: cluster.state, "here")
    assert keys.known("other") is None
    cluster.do(Join(node="other", session=1, cores=1, public_key=OTHER_KEY.text))
    assert keys.known("other") == (OTHER_KEY.public, Principal.WORKER, False)


def test_a_voter_is_who_stands_among_the_voters_or_leads_where_there_are_none():
    cluster = StateBuilder()
    keys = MemberKeys(lambda: cluster.state, "here")

    def principals() -> list[Principal]:
        return [known.principal for name in ("a", "b") if (known := keys.known(name)) is not None]

    for name, key in (("a", OWN_KEY), ("b", OTHER_KEY)):
        cluster.do(Join(node=name, session=1, cores=1, public_key=key.text, raft_address=f"{name}:8771"))
    assert principals() == [Principal.WORKER, Principal.WORKER]
    cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60.0))
    assert principals() == [Principal.VOTER, Principal.WORKER]
    cluster.do(SetVoters(voters=("b",)))
    assert principals() == [Principal.WORKER, Principal.VOTER]
