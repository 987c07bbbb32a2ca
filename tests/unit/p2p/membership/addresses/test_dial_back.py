"""Where a node is reached: what is tried for whom, and what counts as a proof."""

import asyncio
import inspect

import pytest

from managers.state.ports import BusyError
from p2p.membership.addresses.dial_back import (
    PEER_RATE,
    DialBackRequest,
    DialBackResponse,
    DialBackService,
    KeyProof,
    KeyProofRequest,
    is_valid_proof,
    list_dial_back_addresses,
    merge_dial_back_results,
    rank_by_frequency,
    sign_key_proof,
)
from p2p.membership.join.client import PeerError
from tests.support.nodes.in_process_mesh import node_key

NONCE = KeyProofRequest(nonce="ab" * 16)
KEY = node_key("a").text


def form(*addresses: str, port: int = 8770) -> DialBackRequest:
    return DialBackRequest(public_key=KEY, port=port, addresses=addresses)


class Network:
    """Nodes by address; whoever is dialled is written down."""

    def __init__(self, **nodes: str) -> None:
        self.nodes = {address.replace("_", "."): node for address, node in nodes.items()}
        self.dialled: list[str] = []

    async def request_key_proof(self, address: str, asked: KeyProofRequest, _public_key: str = "") -> KeyProof:
        self.dialled.append(address)
        if address not in self.nodes:
            raise PeerError(f"{address} is down")
        return sign_key_proof(node_key(self.nodes[address]), asked)


def trials(network: Network, *known: str) -> DialBackService:
    return DialBackService(network, lambda _key: known, lambda: 0.0)


@pytest.mark.parametrize(
    ("caller", "named", "known", "tried"),
    [
        ("10.0.0.7", (), (), ("10.0.0.7:8770",)),
        ("2001:db8::7", (), (), ("[2001:db8::7]:8770",)),
        ("10.0.0.7", ("gpu-1:8770", "10.0.0.7:33526"), ("gpu-1:8770",),
         ("gpu-1:8770", "10.0.0.7:33526", "10.0.0.7:8770")),
        ("10.0.0.7", ("10.0.0.8:8770", "169.254.169.254:80", "gpu-1:8770"), (), ("10.0.0.7:8770",)),
        ("2001:db8::7", ("[2001:DB8:0::7]:1",), (), ("[2001:DB8:0::7]:1", "[2001:db8::7]:8770")),
        ("127.0.0.1", ("127.0.0.2:8770", "[::1]:5", "10.0.0.1:5"), (), ("127.0.0.2:8770", "[::1]:5", "127.0.0.1:8770")),
        ("10.0.0.7", ("127.0.0.1:8770",), (), ("10.0.0.7:8770",)),
        ("socket", ("gpu-1:8770",), (), ()),
    ],
)  # fmt: skip
def test_nobody_is_sent_elsewhere_than_to_the_caller_and_to_known_addresses(
    caller: str, named: tuple[str, ...], known: tuple[str, ...], tried: tuple[str, ...]
):
    assert list_dial_back_addresses(form(*named), caller, known) == tried


def test_a_proof_is_good_for_one_nonce_and_one_key():
    proof = sign_key_proof(node_key("a"), NONCE)
    assert is_valid_proof(KEY, NONCE, proof)
    assert not is_valid_proof(KEY, KeyProofRequest(nonce="ac" * 16), proof)
    assert not is_valid_proof(node_key("b").text, NONCE, proof)
    assert not is_valid_proof(KEY, NONCE, KeyProof(signature="no base64url!"))


def test_an_address_counts_where_the_key_of_the_caller_answers():
    async def run() -> None:
        network = Network(**{"10_0_0_7:8770": "a", "gpu-1:8770": "b"})
        found = await trials(network, "gpu-1:8770").dial_back(form("gpu-1:8770", "10.0.0.7:1"), "10.0.0.7")
        assert found == DialBackResponse(addresses=("10.0.0.7:8770",))
        assert sorted(network.dialled) == ["10.0.0.7:1", "10.0.0.7:8770", "gpu-1:8770"]

    asyncio.run(run())


def test_a_caller_that_asks_too_often_is_refused_and_others_are_not():
    async def run() -> None:
        asked = trials(network := Network())
        for _ in range(int(PEER_RATE.burst)):
            await asked.dial_back(form(), "10.0.0.7")
        with pytest.raises(BusyError):
            await asked.dial_back(form(), "10.0.0.7")
        assert len(network.dialled) == PEER_RATE.burst
        await asked.dial_back(form(), "10.0.0.8")

    asyncio.run(run())


def test_what_most_have_reached_comes_first_and_who_cannot_try_does_not_count():
    async def answer(*addresses: str) -> DialBackResponse:
        return DialBackResponse(addresses=addresses)

    async def older() -> DialBackResponse:
        raise PeerError("it runs another version of RingRift", "not_found")

    async def run() -> None:
        assert await merge_dial_back_results(
            [answer("x:1"), older(), answer("y:1", "x:1"), answer("y:1"), answer("y:1")]
        ) == (
            "y:1",
            "x:1",
        )
        assert await merge_dial_back_results([answer(), older()]) == ()
        assert await merge_dial_back_results([older()]) is None
        assert await merge_dial_back_results([]) is None

    asyncio.run(run())
    assert rank_by_frequency([("x:1", "y:1"), ("y:1", "x:1")]) == ("x:1", "y:1")


def test_a_check_that_is_cancelled_as_it_starts_leaves_no_request_unawaited():
    async def run() -> None:
        request = asyncio.sleep(60)
        check = asyncio.create_task(merge_dial_back_results([request]))
        asyncio.get_running_loop().call_soon(check.cancel)
        with pytest.raises(asyncio.CancelledError):
            await check
        assert inspect.getcoroutinestate(request) == inspect.CORO_CLOSED

    asyncio.run(run())
