"""Nodes come in over real HTTP on loopback: founded, joined, refused for want of a token."""

import asyncio
import socket
import time
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, PROTOCOL
from managers.machine.state_manager import StateManager
from managers.state.commands import InitClusterId, Join
from p2p.api.peer.joining import join_handlers, reachability_handlers
from p2p.api.port_security import ListenerSecurity
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import ServerDependencies, serve_on_listeners
from p2p.auth.token_credentials import Credentials, SecretToken
from p2p.doctor.peer_probe import probe_peers
from p2p.membership.addresses.dial_back import DialBackService
from p2p.membership.join.bootstrap import BootstrapResult, FoundOrJoin
from p2p.membership.join.client import KeyProofClient
from p2p.membership.join.stored_membership import load_own_addresses
from p2p.node.joining import JoinContext, join_or_found_cluster
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.system.wall_clock import wall_clock
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.admission import build_admission
from tests.support.nodes.in_process_mesh import node_key
from tests.support.system.ports import free_port
from tests.support.system.waiting import DEADLINE_S

TOKEN = "cluster-token-of-a-test"


def access(token: str | None = TOKEN) -> ListenerSecurity:
    cluster = None if token is None else SecretToken(token, "a test")
    return ListenerSecurity(
        Credentials(SecretToken("admin-token-of-a-test", "a test"), cluster), None, frozenset({"localhost"}), None
    )


def settings(folder: Path, name: str, port: int, *peers: int) -> NodeSettings:
    addresses = tuple(f"127.0.0.1:{it}" for it in peers)
    return NodeSettings(node_id=name, data_dir=folder / name, port=port, peers=addresses, metrics_port=0, health_port=0)


async def entering(node: NodeSettings, said: list[str], token: str | None = TOKEN) -> BootstrapResult:
    key = node_key(node.node_id)

    async def record(session: int) -> Join:
        text, rules = key.text, OWN_VERSIONS.rules
        return Join(node=node.node_id, session=session, cores=1, public_key=text, protocol=PROTOCOL, rules=rules)

    node.data_dir.mkdir(exist_ok=True)
    async with StateManager(node.data_dir / "node.sqlite", time.monotonic) as facts, asyncio.timeout(DEADLINE_S):
        return await join_or_found_cluster(
            JoinContext(node, access(token), facts, key, record, wall_clock), said.append
        )


async def reached(node: NodeSettings) -> tuple[str, ...] | None:
    """Where others have reached a node, as it has kept it."""
    async with StateManager(node.data_dir / "node.sqlite", time.monotonic) as facts:
        return await load_own_addresses(facts)


async def member(stack: AsyncExitStack, node: NodeSettings, cluster_id: str, *, tries: bool = False) -> StateBuilder:
    """A member that lets others in, at its port; one of an earlier version does not try where they are reached."""
    cluster = StateBuilder()
    cluster.do(InitClusterId(cluster_id=cluster_id))
    cluster.do(Join(node=node.node_id, session=1, cores=1, public_key=node_key(node.node_id).text))
    gate = access().build_auth_context(wall_clock, time.monotonic)
    handlers = join_handlers(build_admission(cluster, node.node_id, wall_clock))
    if tries:
        trials = DialBackService(KeyProofClient(), lambda _key: (), time.monotonic)
        handlers = {**handlers, **reachability_handlers(node_key(node.node_id), trials)}
    node.data_dir.mkdir(exist_ok=True)
    answering = ServerDependencies(handlers, access(), gate, RequestMetrics(gate.refusals.counts))
    await stack.enter_async_context(serve_on_listeners(answering, node, lambda _text: None, must_listen=True))
    return cluster


def test_three_nodes_found_one_cluster_and_the_others_are_let_in(tmp_path: Path):
    async def run() -> None:
        ports = [free_port() for _ in range(3)]
        nodes = [settings(tmp_path, name, port, *ports) for name, port in zip("abc", ports, strict=True)]
        said: list[str] = []
        others = [asyncio.ensure_future(entering(node, said)) for node in nodes[1:]]
        first = await entering(nodes[0], said)
        assert first.kind is FoundOrJoin.FOUNDER
        async with AsyncExitStack() as stack:
            cluster = await member(stack, nodes[0], first.cluster_id)
            found = await asyncio.gather(*others)
            for entry in found:
                assert (entry.kind, entry.cluster_id) == (FoundOrJoin.FOLLOWER, first.cluster_id)
                assert [it.node for it in entry.contacts] == ["a"]
            assert sorted(cluster.state.members) == ["a", "b", "c"]
            again = await entering(nodes[1], said)
            assert again.cluster_id == first.cluster_id
            assert again.session > found[0].session > 0

    asyncio.run(run())


@pytest.mark.parametrize(
    ("everywhere", "here", "tries"),
    [("0.0.0.0", "127.0.0.1", True), ("0.0.0.0", "127.0.0.1", False), ("::", "[::1]", True)],
)
def test_a_node_that_listens_everywhere_learns_where_it_is_reached_from_members_that_can_try(
    tmp_path: Path, everywhere: str, here: str, tries: bool
):
    if everywhere == "::" and not has_ipv6():
        pytest.skip("this system has no IPv6 on loopback")

    async def run() -> None:
        async with AsyncExitStack() as stack:
            there = settings(tmp_path, "m", free_port()).model_copy(update={"host": everywhere})
            await member(stack, there, "c" * 32, tries=tries)
            told = {"host": everywhere, "peers": (f"{here}:{there.port}",)}
            node = settings(tmp_path, "n", free_port()).model_copy(update=told)
            assert (await entering(node, [])).kind is FoundOrJoin.FOLLOWER
            assert await reached(node) == ((f"{here}:{node.port}",) if tries else None)

    asyncio.run(run())


def has_ipv6() -> bool:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


def test_nodes_find_themselves_in_the_list_and_each_other_before_there_is_a_cluster(tmp_path: Path):
    async def run() -> None:
        ports = [free_port() for _ in range(3)]
        names = [f"127.0.0.2:{port}" for port in ports]  # nothing says that these are the nodes themselves
        nodes = [
            settings(tmp_path, name, port).model_copy(update={"host": "0.0.0.0", "peers": tuple(names)})
            for name, port in zip("abc", ports, strict=True)
        ]
        others = [asyncio.ensure_future(entering(node, [])) for node in nodes[1:]]
        assert (await entering(nodes[0], [])).kind is FoundOrJoin.FOUNDER
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        assert names[0] in (await reached(nodes[0]) or ())

    asyncio.run(run())


def test_without_the_cluster_token_a_node_says_what_to_set_and_waits(tmp_path: Path):
    async def run() -> None:
        port = free_port()
        async with AsyncExitStack() as stack:
            await member(stack, settings(tmp_path, "m", port), "c" * 32)
            for token, words in (("another-token-of-a-test", "cluster token is different or not set"),):
                said: list[str] = []
                task = asyncio.ensure_future(entering(settings(tmp_path, "n", free_port(), port), said, token))
                while not any(words in text for text in said):
                    await asyncio.sleep(0.02)
                    assert not task.done()
                assert any("RINGRIFT_CLUSTER_AUTH_TOKEN" in text for text in said)
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)

    asyncio.run(run())


def test_the_lobby_answers_health_and_status_and_its_id_is_cleared_by_hand_alone(tmp_path: Path):
    async def run() -> None:
        port = free_port()
        node = settings(tmp_path, "n", port, free_port())
        task = asyncio.ensure_future(entering(node, []))
        async with aiohttp.ClientSession() as session:
            answer = None
            while answer is None:
                try:
                    answer = await session.get(f"http://127.0.0.1:{port}/health")
                except aiohttp.ClientConnectionError:
                    await asyncio.sleep(0.02)
            health = await answer.json()
            assert (answer.status, health["status"], health["node_id"]) == (200, "joining", "n")
            adoption = {"cluster_id": "d" * 32, "proposer": "p"}
            answer = await session.post(
                f"http://127.0.0.1:{port}/cluster/adopt", json=adoption, headers={"Authorization": f"Bearer {TOKEN}"}
            )
            assert (await answer.json())["adopted"] == adoption
            status = await (await session.get(f"http://127.0.0.1:{port}/status")).json()
            assert (status["cluster_id"], "for p to create the cluster" in status["waits_for"]) == ("d" * 32, True)
        (found,) = await asyncio.to_thread(probe_peers, [f"127.0.0.1:{port}"], wall_clock, token=TOKEN)
        assert (found.health, found.cluster, found.trouble) == ("joining", "d" * 32, "")
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    asyncio.run(run())
