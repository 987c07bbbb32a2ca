"""Voters whose machines have new addresses are found in the list of peers, by their keys."""

import asyncio

from managers.state.commands import Join
from p2p.membership.addresses.dial_back import KeyProof, KeyProofRequest, sign_key_proof
from p2p.membership.addresses.moved_voters import MovedVoterFinder
from p2p.membership.join.client import PeerError
from p2p.node.voter_reconciler import build_raft_peers
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.in_process_mesh import node_key

PEERS = ("x:8770", "y:8770", "b:8770", "down:8770")
THERE = {"x:8770": "b", "y:8770": "stranger", "b:8770": "b"}


class Network:
    def __init__(self) -> None:
        self.dialled: list[str] = []

    async def request_key_proof(self, address: str, asked: KeyProofRequest) -> KeyProof:
        self.dialled.append(address)
        if address not in THERE:
            raise PeerError(f"{address} is down")
        return sign_key_proof(node_key(THERE[address]), asked)


def joined(cluster: StateBuilder, name: str, session: int, host: str) -> None:
    key = node_key(name).text
    cluster.do(
        Join(
            node=name,
            session=session,
            cores=1,
            public_key=key,
            addresses=(f"{host}:8770",),
            raft_address=f"{host}:8770",
        )
    )


def test_a_voter_is_found_by_its_key_and_counts_as_there_until_its_record_names_other_addresses():
    cluster, network = StateBuilder(), Network()
    joined(cluster, "a", 1, "a")
    joined(cluster, "b", 1, "b")
    finder = MovedVoterFinder(PEERS, network, cluster)
    asyncio.run(finder.locate_voters(()))
    assert network.dialled == []
    asyncio.run(finder.locate_voters(("b",)))
    assert sorted(network.dialled) == ["down:8770", "x:8770", "y:8770"], "where its record says it is not"
    assert finder.new_addresses == {"b": "x:8770"}
    assert [it.addresses[0] for it in build_raft_peers(cluster.state, {"b"}, finder.new_addresses)] == ["x:8770"]
    joined(cluster, "b", 2, "b")
    assert finder.new_addresses == {"b": "x:8770"}, "a new life begins with the old addresses"
    joined(cluster, "b", 3, "z")
    assert finder.new_addresses == {}
    assert [it.addresses for it in build_raft_peers(cluster.state, {"b"}, finder.new_addresses)] == [("z:8770",)]
