"""Control traffic never waits for file traffic: at the caller, at the server, and at relays."""

import asyncio
import secrets
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from managers.state.commands import InitClusterId, Join
from managers.state.ports import BusyError
from managers.state.records.members import CLOCK_SESSION_MIN
from p2p.api.routes import ROUTES
from p2p.auth.lanes import CONTROL_ROUTES, Lane
from p2p.auth.member_keys import MemberKeys
from p2p.auth.request_signatures import (
    NonceCacheLimits,
    Recipient,
    RequestVerifier,
    SignedRequestParts,
    VerifiedSender,
    sign_request,
)
from p2p.node.cluster_link import FAILURES
from p2p.transport import relay_client
from p2p.transport.client.signed_calls import CONNECTIONS_PER_NODE_MAX, CallTimeoutError, UnreachableError
from p2p.transport.relay_server import STREAMS_PER_NODE_MAX, find_rented_relays
from p2p.transport.server.connection_slots import ConnectionLimits, ConnectionSlot, ConnectionSlots
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from tests.support.nodes.in_process_mesh import CLUSTER, WALL, InProcessMesh, node_key
from tests.support.nodes.unstarted_node import unstarted_node
from tests.unit.p2p.transport.test_relay_server import HANDLERS, WAIT_S, RelayNetwork, pair, park, until, working

HIDDEN, RENTED, INVITED = "guest.aaaaaaaa", "guest.bbbbbbbb", "guest.00cccccc"


def test_a_node_sends_commands_while_its_file_calls_hang_and_after_they_have_failed(tmp_path: Path):
    async def run() -> None:
        hanging, release = [], asyncio.Event()

        async def handle(request: web.Request) -> web.Response:
            if request.match_info["route"] == "shards":
                hanging.append(request)
                await release.wait()
            return web.Response(body=b"ok")

        def post(calls, route: str, timeout_s: float):
            return calls.request("owner", "POST", f"/cluster/{route}", timeout_s=timeout_s, bytes_max=10)

        app = web.Application()
        app.router.add_post("/cluster/{route}", handle)
        async with TestServer(app) as server, unstarted_node(Settings(node=NodeSettings(data_dir=tmp_path))) as node:
            owner = Join(node="owner", session=1, cores=1, addresses=(f"127.0.0.1:{server.port}",))
            for body in (InitClusterId(cluster_id=CLUSTER), owner):
                await node.local.proposer("test").propose(body)
            files, control = node.exchange.calls, node.link.calls
            offers = asyncio.gather(*(post(files, "shards", 3 * WAIT_S) for _ in range(CONNECTIONS_PER_NODE_MAX)))
            try:
                await until(lambda: len(hanging) == CONNECTIONS_PER_NODE_MAX)
                assert await post(control, "propose", WAIT_S) == b"ok"
                for _ in range(FAILURES):
                    with pytest.raises(CallTimeoutError):
                        await post(files, "shards", 0.01)
                with pytest.raises(UnreachableError, match="temporarily skipped"):
                    await post(files, "shards", WAIT_S)
                assert await post(control, "propose", WAIT_S) == b"ok"
            finally:
                release.set()
                await offers

    asyncio.run(run())


@pytest.mark.parametrize("target", ["/blobs/1", "/manifest?kind=net", "/cluster/shards", "/cluster/relay/l?lane=file"])
def test_file_calls_do_not_use_up_the_allowance_for_control_calls(target: str):
    mesh = InProcessMesh()
    mesh.join("a", "b")
    verifier = RequestVerifier(
        CLUSTER, "a", MemberKeys(lambda: mesh.state, "a"), since=0.0, limits=NonceCacheLimits(each=3)
    )

    def is_accepted(path: str) -> bool:
        call = SignedRequestParts.of("GET", path, b"")
        header = sign_request(
            call, "b", Recipient("a", CLUSTER, 0), node_key("b"), now=WALL, nonce=secrets.token_bytes(12)
        )
        return isinstance(verifier.check(call, header, now=WALL, epoch=0), VerifiedSender)

    assert [is_accepted(target) for _ in range(4)] == [True, True, True, False]
    assert all(map(is_accepted, ("/cluster/heartbeat", "/cluster/propose", "/cluster/watch?since=1")))


def test_all_control_routes_exist():
    assert {f"/cluster/{name}" for name in CONTROL_ROUTES} <= {route.pattern for route in ROUTES}


def test_file_connections_do_not_displace_an_idle_control_connection():
    places = ConnectionSlots(ConnectionLimits(per_member=1))
    control, first, second = ConnectionSlot("x"), ConnectionSlot("x"), ConnectionSlot("x")
    for place in (control, first, second):
        places.acquire(place)
    assert places.move_to_member_slots("a", control, Lane.CONTROL) is None
    assert places.move_to_member_slots("a", first, Lane.FILE) is None
    assert places.move_to_member_slots("a", second, Lane.FILE) is first


def test_a_relay_that_is_full_of_file_streams_still_relays_control_traffic():
    async def run() -> None:
        async with working() as relay:
            with ExitStack() as sockets:
                for _ in range(STREAMS_PER_NODE_MAX):
                    sockets.enter_context(await park(relay, "l"))
                    caller, served = pair()
                    sockets.enter_context(caller)
                    relay.splice_connections("l", await relay.claim_connection("l", Lane.FILE), served, Lane.FILE)
                sockets.enter_context(await park(relay, "l"))
                with pytest.raises(BusyError):
                    await relay.claim_connection("l", Lane.FILE)
                (await relay.claim_connection("l", Lane.CONTROL)).close()

    asyncio.run(run())


def test_files_of_a_guest_without_an_address_bypass_the_owner(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(relay_client, "RANK_CHECK_S", 0.05)
    monkeypatch.setattr(relay_client, "POLL_S", 0.05)

    async def run() -> None:
        net = RelayNetwork()
        net.join(RENTED, INVITED)
        net.cluster.do(
            Join(node=HIDDEN, origin="rented", session=CLOCK_SESSION_MIN, cores=1, public_key=node_key(HIDDEN).text)
        )
        assert find_rented_relays(HIDDEN, net.state) == [RENTED]
        assert find_rented_relays("l", net.state) == []
        async with AsyncExitStack() as stack:
            names = ("a", RENTED, INVITED, HIDDEN)
            owner, rented, caller, _ = [await stack.enter_async_context(net.node(name, HANDLERS)) for name in names]
            await until(lambda: owner.parked(HIDDEN) and rented.parked(HIDDEN))
            for lane in Lane:
                stack.enter_context(await caller.relays.dial(HIDDEN, lane))
            assert owner.relays.relay._nodes[HIDDEN].streams == {Lane.CONTROL: 1}
            assert rented.relays.relay._nodes[HIDDEN].streams == {Lane.FILE: 1}
            monkeypatch.setattr(relay_client, "TRIED_MAX", 0)  # as if new members outranked it
            await until(lambda: not rented.parked(HIDDEN))

    asyncio.run(run())
