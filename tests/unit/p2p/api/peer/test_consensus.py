"""Watching and proposing over HTTP, through the real guard, with signed calls."""

import asyncio
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace

import msgspec
import pytest

from managers.log.local_consensus import LocalConsensus
from managers.runtime.clock import SteadyClock
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import CommandEnvelope, CommandPayload, HaltAll, Join, RemoveMember, encode
from managers.state.state_machine import StateMachine
from p2p.api.peer.consensus import WAIT_MAX_S, watch_and_propose_handlers
from p2p.consensus.nonvoter.codec import COMPRESSED, decode_response
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, NonVoterTiming
from p2p.consensus.nonvoter.watch_feed import WatchFeed, WatchRequest
from p2p.transport.client.signed_calls import CallRefusedError, SignedClient
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.direct_calls import DirectClient
from tests.support.nodes.in_process_mesh import WALL, InProcessMesh
from tests.support.system.threadless_loop import threadless
from tests.support.system.waiting import DEADLINE_S

TIMING = NonVoterTiming(wait_s=2.0, interval_min_s=0.0, startup_s=DEADLINE_S)


@asynccontextmanager
async def voter(
    *, serves: bool = True, slept_s: float = 0.0
) -> AsyncIterator[tuple[LocalConsensus[ClusterState, CommandResult], SignedClient]]:
    """A voter v of two members, and the calls of the other one, w."""
    mesh, machine = InProcessMesh(), StateMachine()
    mesh.join("v", "w")
    async with LocalConsensus(machine, None) as consensus:
        consensus._set_initial_state(mesh.state, 3)
        feed = WatchFeed(consensus, machine.dump)
        walls = iter([WALL - slept_s])
        clock = SteadyClock(wall=lambda: next(walls, WALL), monotonic=lambda: 0.0)
        local = SimpleNamespace(consensus=consensus, observe_peer_time=clock.catch_up_with_peer, check_clock=None)
        node = SimpleNamespace(local=local, clock=clock)
        handlers = watch_and_propose_handlers(
            node, SimpleNamespace(is_voter=serves, copy_holders=set()), feed, lambda: WALL
        )
        async with mesh.serving("v", handlers), mesh.calls("w") as calls:
            yield consensus, calls


def command(body: CommandPayload, sequence: int, at: float = WALL) -> bytes:
    return encode(CommandEnvelope(client="w/1/X", sequence=sequence, at=at, body=body))


def test_a_worker_follows_and_writes_about_itself_over_http():
    async def run() -> None:
        async with (
            voter() as (consensus, calls),
            NonVoterConsensus(StateMachine(), calls, ("v",), "w", lambda: 0.0, TIMING) as follower,
        ):
            key = consensus.state.members["w"].public_key
            join = Join(node="w", session=2, cores=3, public_key=key)
            assert (await follower.propose(command(join, 1), DEADLINE_S)).accepted
            assert follower.state.members["w"].session == 2
            assert StateMachine().dump(follower.state) == StateMachine().dump(consensus.state)
            halt = await follower.propose(command(HaltAll(by="w", reason="r"), 2), DEADLINE_S)
            assert (halt.accepted, "w is not allowed to send the command halt" in halt.reason) == (False, True)
            assert consensus.state.halt is None

    asyncio.run(run())


def test_a_command_may_be_larger_than_other_bodies():
    async def run() -> None:
        async with voter() as (_, calls):
            body = b'{"x":"' + b"a" * 100_000 + b'"}'
            with pytest.raises(CallRefusedError) as refused:
                await calls.request("v", "POST", "/cluster/propose", body, timeout_s=DEADLINE_S, bytes_max=1 << 20)
            assert refused.value.code == "bad_request"  # read, and no command

    asyncio.run(run())


def test_who_does_not_vote_serves_nobody():
    async def run() -> None:
        async with voter(serves=False) as (_, calls):
            for method, path, body in (("GET", "/cluster/watch", b""), ("POST", "/cluster/propose", b"{}")):
                with pytest.raises(CallRefusedError) as refused:
                    await calls.request("v", method, path, body, timeout_s=DEADLINE_S, bytes_max=1 << 20)
                assert (refused.value.status, refused.value.code) == (409, "not_voter")

    asyncio.run(run())


@pytest.mark.parametrize("query", ["since=x", "since=-1", "wait=1.5", "dump=99999999999999999999"])
def test_numbers_that_are_none_are_refused(query: str):
    async def run() -> None:
        async with voter() as (_, calls):
            with pytest.raises(CallRefusedError, match="use a number"):
                await calls.request("v", "GET", f"/cluster/watch?{query}", timeout_s=DEADLINE_S, bytes_max=1 << 20)

    asyncio.run(run())


def test_a_voter_that_does_not_know_what_the_node_knew_says_so(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("p2p.api.peer.consensus.CATCH_UP_S", 0.01)

    async def run() -> None:
        async with voter() as (consensus, calls):
            body = command(HaltAll(by="w", reason="r"), 1)
            path = f"/cluster/propose?version={consensus.version + 1}"
            with pytest.raises(CallRefusedError) as refused:
                await calls.request("v", "POST", path, body, timeout_s=DEADLINE_S, bytes_max=1 << 20)
            assert (refused.value.status, refused.value.code) == (503, "behind")

    asyncio.run(run())


def test_a_voter_whose_clock_missed_a_sleep_accepts_a_command_with_the_time_of_its_machine():
    async def body() -> None:
        async with voter(slept_s=7200) as (consensus, calls):
            await calls.request(
                "v",
                "POST",
                "/cluster/propose",
                command(RemoveMember(node="w"), 1),
                timeout_s=DEADLINE_S,
                bytes_max=9999,
            )
            assert "w" not in consensus.state.members

    asyncio.run(body())


def test_a_snapshot_is_sent_compressed():
    async def body() -> bytes:
        async with voter() as (_, calls):
            return await calls.request("v", "GET", "/cluster/watch", timeout_s=DEADLINE_S, bytes_max=1 << 20)

    content = asyncio.run(body())
    assert msgspec.msgpack.decode(content)[0] == COMPRESSED
    assert decode_response(content).version == 3


def test_a_compressed_response_that_is_damaged_nested_or_too_large_is_refused():
    sound = zlib.compress(msgspec.msgpack.encode([1, 1, []]))
    nested, large = msgspec.msgpack.encode([COMPRESSED, sound]), msgspec.msgpack.encode([1, 1, [bytes(1000)] * 9000])
    assert decode_response(nested).first == 1
    for content in (b"junk", sound[:-2], zlib.compress(nested), zlib.compress(large)):
        with pytest.raises(ValueError, match="invalid response"):
            decode_response(msgspec.msgpack.encode([COMPRESSED, content]))


class IdleVoter:
    """Its state stays at version 3."""

    is_voter = True

    def __init__(self):
        self.copy_holders = set()
        self.watches = []
        node = SimpleNamespace(local=SimpleNamespace(consensus=self))
        self.client = DirectClient(watch_and_propose_handlers(node, self, self, float))

    async def answer(self, watch):
        self.watches.append(watch)
        return b"{}"

    async def changed(self, _version, _wait_s):
        return 3


@threadless
async def test_a_watch_is_limited_in_time_and_registers_a_node_with_a_copy():
    voter = IdleVoter()
    await voter.client.json("GET /cluster/watch?since=2&wait=9999&copied=2", sender="n1")
    await voter.client.json("GET /cluster/watch?dump=3&offset=70", sender="n2")
    assert voter.watches == [WatchRequest(2, WAIT_MAX_S, None), WatchRequest(0, 0, (3, 70))]
    assert voter.copy_holders == {"n1"}
    for number in ("\u0663", "9" * 19, "9" * 5000):
        await voter.client.error(f"GET /cluster/watch?since={number}")


@threadless
async def test_a_voter_that_is_behind_the_sender_does_not_check_its_command():
    command = StateBuilder().command(RemoveMember(node="n1"), "n1/1/X", 1).model_dump(mode="json")
    assert "is behind" in await IdleVoter().client.error("POST /cluster/propose?version=4", command, 503, sender="n1")
