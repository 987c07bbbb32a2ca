"""Where a node is reached: what is tried for whom, and what counts as a proof."""

import asyncio

import pytest

from managers.state.ports import BusyError
from p2p.membership.peer_calls import PeerError
from p2p.membership.reach import (
    SITE,
    DialBackRequest,
    KeyProofRequest,
    Proof,
    Reached,
    ReachTrials,
    by_votes,
    candidates,
    proof_of,
    proves,
    reached_by,
)
from tests.mesh_nodes import key_of

NONCE = KeyProofRequest(nonce="ab" * 16)
KEY = key_of("a").text


def form(*addresses: str, port: int = 8770) -> DialBackRequest:
    return DialBackRequest(public_key=KEY, port=port, addresses=addresses)


class Network:
    """Nodes by address; whoever is dialled is written down."""

    def __init__(self, **nodes: str) -> None:
        self.nodes = {address.replace("_", "."): node for address, node in nodes.items()}
        self.dialled: list[str] = []

    async def prove(self, address: str, asked: KeyProofRequest, _public_key: str = "") -> Proof:
        self.dialled.append(address)
        if address not in self.nodes:
            raise PeerError(f"{address} is down")
        return proof_of(key_of(self.nodes[address]), asked)


def trials(network: Network, *known: str) -> ReachTrials:
    return ReachTrials(network, lambda _key: known, lambda: 0.0)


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
    assert candidates(form(*named), caller, known) == tried


def test_a_proof_is_good_for_one_nonce_and_one_key():
    proof = proof_of(key_of("a"), NONCE)
    assert proves(KEY, NONCE, proof)
    assert not proves(KEY, KeyProofRequest(nonce="ac" * 16), proof)
    assert not proves(key_of("b").text, NONCE, proof)
    assert not proves(KEY, NONCE, Proof(signature="no base64url!"))


def test_an_address_counts_where_the_key_of_the_caller_answers():
    async def run() -> None:
        network = Network(**{"10_0_0_7:8770": "a", "gpu-1:8770": "b"})
        found = await trials(network, "gpu-1:8770").reached(form("gpu-1:8770", "10.0.0.7:1"), "10.0.0.7")
        assert found == Reached(addresses=("10.0.0.7:8770",))
        assert sorted(network.dialled) == ["10.0.0.7:1", "10.0.0.7:8770", "gpu-1:8770"]

    asyncio.run(run())


def test_a_caller_that_asks_too_often_is_refused_and_others_are_not():
    async def run() -> None:
        asked = trials(network := Network())
        for _ in range(int(SITE.burst)):
            await asked.reached(form(), "10.0.0.7")
        with pytest.raises(BusyError):
            await asked.reached(form(), "10.0.0.7")
        assert len(network.dialled) == SITE.burst
        await asked.reached(form(), "10.0.0.8")

    asyncio.run(run())


def test_what_most_have_reached_comes_first_and_who_cannot_try_does_not_count():
    async def answer(*addresses: str) -> Reached:
        return Reached(addresses=addresses)

    async def older() -> Reached:
        raise PeerError("it runs another version of RingRift", "not_found")

    async def run() -> None:
        assert await reached_by([answer("x:1"), older(), answer("y:1", "x:1"), answer("y:1"), answer("y:1")]) == (
            "y:1",
            "x:1",
        )
        assert await reached_by([answer(), older()]) == ()
        assert await reached_by([older()]) is None
        assert await reached_by([]) is None

    asyncio.run(run())
    assert by_votes([("x:1", "y:1"), ("y:1", "x:1")]) == ("x:1", "y:1")
