"""A member is called only where it has proven its key, and nobody can point a cluster at a stranger's machine."""

import asyncio
import socket
from functools import partial
from random import Random
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.state.records.members import CLOCK_SESSION_MIN, Member
from p2p.api.peer.joining import reachability_handlers
from p2p.auth import address_verifier
from p2p.auth.address_verifier import PAUSE_MAX_S, TRIES_MAX, AddressVerifier
from p2p.membership.addresses.dial_back import DialBackService, is_member_at_address
from p2p.membership.join.client import KeyProofClient, KeyProofRequest, PeerError
from p2p.transport.client.signed_calls import CallerIdentity, SignedClient, UnreachableError
from tests.support.builders.cluster_state import origin_from_name
from tests.support.nodes.in_process_mesh import CLUSTER, WALL, InProcessMesh, node_key
from tests.support.system.threadless_loop import threadless
from tests.support.system.waiting import DEADLINE_S

GUEST = "guest.0123abcd"
HOUR_S = 3600


class World:
    """A member's addresses in virtual time, and each question that was sent."""

    def __init__(self, node: str = "b", others: int = 2) -> None:
        self.now, self.session, self.node = 0.0, CLOCK_SESSION_MIN, node
        self.right: set[str] = set()
        self.asked: list[tuple[float, str]] = []
        self.others = {f"n{number}": self.member(f"n{number}") for number in range(others)}
        self.proofs = AddressVerifier(self.request_key_proof, self, lambda: self.now, Random(1))

    @property
    def state(self) -> SimpleNamespace:
        return SimpleNamespace(members={**self.others, self.node: self.member(self.node)})

    def member(self, node: str) -> Member:
        return Member(
            node=node,
            session=self.session,
            cores=1,
            gpus=0,
            memory_bytes=0,
            joined_at=0.0,
            origin=origin_from_name(node),
            public_key=node_key(node).text,
        )

    async def request_key_proof(self, _member: Member, address: str) -> bool:
        self.asked.append((self.now, address))
        return address in self.right

    def call(self, *addresses: str) -> list[bool]:
        async def inside() -> list[bool]:
            return [await self.proofs.verify_address(self.node, address) for address in addresses]

        return asyncio.run(inside())


def test_an_address_is_proven_once_in_each_session():
    world = World()
    world.right = {"b:1"}
    assert [world.call("b:1") for _ in range(3)] == [[True]] * 3
    assert len(world.asked) == 1
    world.session += 1
    assert world.call("b:1", "b:1") == [True, True]
    assert len(world.asked) == 2


def test_a_wrong_address_is_tried_a_few_times_and_then_seldom():
    world = World()
    for second in range(HOUR_S):
        world.now = float(second)
        assert world.call("stranger:80") == [False]
    times = [at for at, _ in world.asked]
    assert len([at for at in times if at < 60]) <= TRIES_MAX
    assert len(times) <= TRIES_MAX + HOUR_S / (PAUSE_MAX_S / 2)


def test_new_sessions_and_addresses_do_not_make_a_node_try_more_often():
    """Also when the member answers at one address of its own."""
    world = World()
    world.right = {"b:1"}
    for second in range(HOUR_S):
        world.now, world.session = float(second), world.session + 1
        world.call("b:1", f"stranger:{second}")
    assert len([it for it in world.asked if it[1] != "b:1"]) <= TRIES_MAX + HOUR_S / PAUSE_MAX_S


def test_in_a_large_cluster_a_guest_is_tried_by_one_node_after_the_other():
    begun = []
    for seed in range(20):
        world = World(GUEST, others=1000)
        world.proofs._rng = Random(seed)
        while not world.asked:
            world.call("stranger:80")
            world.now += 0.5
        begun.append(world.asked[0][0])
    assert max(begun) - min(begun) > 10


def test_a_node_that_restarts_is_found_at_once_where_it_was():
    world = World()
    world.right = {"b:1"}
    world.call("b:1")
    world.right, world.session = set(), world.session + 1
    assert world.call(*["b:1"] * 3) == [False] * 3
    world.right = {"b:1"}
    assert world.call("b:1") == [True]


def test_a_stranger_gets_nothing_but_the_question_and_the_member_its_call():
    async def test() -> None:
        mesh, seen = InProcessMesh(), list[tuple[str, str | None]]()
        mesh.join("a", "b", GUEST)

        async def stranger(request: web.Request) -> web.Response:
            seen.append((request.path, request.headers.get("Authorization")))
            return web.json_response({"signature": "A" * 86})

        async def jobs(_request: web.Request) -> web.Response:
            return web.Response(body=b"jobs")

        app, dialling = web.Application(), KeyProofClient()
        app.router.add_route("*", "/{path:.*}", stranger)
        known = reachability_handlers(node_key("b"), DialBackService(dialling, lambda _: (), lambda: 0.0))
        proofs = AddressVerifier(partial(is_member_at_address, dialling), mesh, lambda: 0.0, Random(1))
        caller = CallerIdentity("a", lambda: CLUSTER, node_key("a"), lambda: 0, lambda: WALL)
        async with TestServer(app) as server, mesh.serving("b", {"GET /jobs": jobs, **known}):
            there = f"127.0.0.1:{server.port}"
            addresses = {"b": (there, *mesh.addresses["b"]), GUEST: (there, *mesh.addresses["b"])}
            async with SignedClient(
                caller, addresses.__getitem__, CircuitBreaker(), verify_address=proofs.verify_address
            ) as calls:
                assert await calls.request("b", "GET", "/jobs", timeout_s=DEADLINE_S, bytes_max=100) == b"jobs"
                with pytest.raises(UnreachableError, match="did not prove its identity"):
                    await calls.request(GUEST, "GET", "/jobs", timeout_s=DEADLINE_S, bytes_max=100)
        assert seen == [("/cluster/proof", None)] * 2

    asyncio.run(test())


def test_a_configured_peer_is_found_soon_after_its_name_resolves():
    world = World()
    world.proofs = AddressVerifier(world.request_key_proof, world, lambda: world.now, Random(1), peers=("b:1",))
    for tick in range(600):
        world.now = tick / 10
        assert world.call("b:1", "old-address:1") == [False, False]
    addresses = [address for _, address in world.asked]
    assert addresses.count("b:1") <= 60
    assert addresses.count("old-address:1") <= TRIES_MAX
    world.now, world.right = world.now + 5, {"b:1"}
    assert world.call("b:1") == [True]


def test_a_proof_that_gets_no_response_keeps_the_connection_error():
    dialling = KeyProofClient()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(PeerError):
            asyncio.run(dialling.request_key_proof(address, KeyProofRequest.model_construct(nonce="0" * 32)))
    assert "Connection refused" in dialling.last_proof_failure(address).message


class ScriptedProofs:
    """A verifier in a cluster of 100, whose longest pause is 320 s. Its random factors are 0.5."""

    def __init__(self, *, is_guest=False, peers=()):
        self.member = SimpleNamespace(node="n", public_key="key", session=1, is_guest=is_guest)
        self.state = SimpleNamespace(members={"n": self.member, **dict.fromkeys(range(99))})
        self.now = 1000.0
        self.is_there = False
        self.tries = 0
        rng = SimpleNamespace(random=lambda: 0.5, uniform=lambda *_: 0.5)
        self.verifier = address_verifier.AddressVerifier(self.prove, self, lambda: self.now, rng, peers)

    async def prove(self, _member, _address):
        self.tries += 1
        return self.is_there

    async def count_tries(self, addresses, after_s=0):
        self.now += after_s
        self.tries = 0
        for address in addresses:
            await self.verifier.verify_address("n", address)
        return self.tries


@threadless
async def test_the_pause_doubles_after_each_failure_and_a_new_session_ends_it():
    proofs = ScriptedProofs()
    assert [await proofs.count_tries("a", after_s=0.5) for _ in range(8)] == [1, 1, 0, 1, 0, 0, 0, 1]
    proofs.member.session += 1
    assert await proofs.count_tries("aa") == 1


@threadless
async def test_only_failures_use_up_the_budget_which_regains_one_try_per_longest_pause():
    proofs = ScriptedProofs(peers=["p"])
    proofs.is_there = True
    assert await proofs.count_tries("abcdefghij") == 10
    proofs.is_there = False
    assert await proofs.count_tries("0123456789") == address_verifier.TRIES_MAX
    assert await proofs.count_tries("p") == 1
    assert await proofs.count_tries("xyz", after_s=300) == 0
    assert await proofs.count_tries("xyz", after_s=30) == 1


@threadless
async def test_a_guests_first_try_is_delayed_and_naming_a_configured_peer_gains_it_nothing():
    addresses = "0123456789"
    proofs = ScriptedProofs(is_guest=True, peers=list(addresses))
    assert [await proofs.count_tries(addresses, after_s=0.5) for _ in range(3)] == [0, 0, address_verifier.TRIES_MAX]


@threadless
async def test_a_proven_address_gets_a_limited_number_of_tries_without_pauses():
    proofs = ScriptedProofs()
    await proofs.count_tries("a")
    proofs.is_there = True
    await proofs.count_tries("a", after_s=1)
    proofs.is_there = False
    proofs.member.session += 1
    assert await proofs.count_tries("a" * 20) == address_verifier.TRIES_MAX


@threadless
async def test_the_least_recently_used_proof_is_forgotten(monkeypatch):
    monkeypatch.setattr(address_verifier, "ADDRESSES_MAX", 2)
    proofs = ScriptedProofs()
    proofs.is_there = True
    assert [await proofs.count_tries(address) for address in "abacab"] == [1, 1, 0, 1, 0, 1]
