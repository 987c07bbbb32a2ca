"""What the consensus of a node tells it."""

import socket
import ssl
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.state.commands import Drain, Join
from managers.state.proposer import Proposer
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import NodeKey
from p2p.consensus.raft.effects import RaftRole, VoterStatus
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.join.bootstrap import CONTACTS_MAX, NodeContact
from p2p.node.cluster_link import ClusterLink
from p2p.node.data_folder import NodeStartupContext
from p2p.transport.tls.key_pins import KeyPin
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.system.wall_clock import wall_clock
from tests.support.nodes.in_process_mesh import InProcessMesh, node_key
from tests.support.nodes.scripted_parts import MemoryStore
from tests.support.system.threadless_loop import threadless


def test_a_voter_tells_its_node_when_it_may_lead_which_no_change_of_the_state_does(tmp_path: Path):
    moved = list[str]()
    folder = NodeFolder(tmp_path)
    settings = Settings(node=NodeSettings(node_id="a", data_dir=tmp_path, port=0))
    basics = NodeStartupContext(settings, folder, StateManager(folder.node_state, wall_clock), NodeKey(bytes(32)))
    link = ClusterLink(basics, ClusterLink.create_resumed_voter, "c")
    link.add_voter_status_listener(lambda: moved.append("moved"))
    voter = link.consensus.engine
    assert isinstance(voter, RaftConsensus)
    voter._notify_status(VoterStatus(RaftRole.LEADER, "a", 3, quorum=True, voters=("a", "b", "c"), applied_version=7))
    voter._notify_status(None)
    assert moved == ["moved", "moved"]


GUEST = "guest.00aabbcc"
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def build_link(*members, **context):
    settings = Settings(node=NodeSettings(node_id="a", peers=("seed:1",)))
    basics = NodeStartupContext(settings, NodeFolder(Path("unused")), MemoryStore(), node_key("a"), **context)
    link = ClusterLink(basics, lambda _: LocalConsensus(StateMachine(), None))
    if members:
        mesh = InProcessMesh()
        mesh.join(*members)
        link.consensus = SimpleNamespace(state=mesh.state, engine=link.consensus.engine)
    return link


@pytest.mark.parametrize(
    ("tls", "pins", "pinned"),
    [(None, {}, []), (TLS, None, [GUEST]), (TLS, {"b": "outdated", "new": node_key("new").text}, [GUEST, "b", "new"])],
)
def test_tls_pins_the_keys_of_guests_and_of_all_nodes_if_the_token_had_keys(tls, pins, pinned):
    link = build_link("b", GUEST, tls=tls, pins=pins)
    expected = {node: KeyPin(node_key(node).text) for node in pinned}
    for node in (GUEST, "b", "new", "unknown"):
        assert link.find_tls_pin(node) == expected.get(node)
    assert link.find_pin_by_key(node_key(GUEST).text) == expected.get(GUEST)


def test_the_freshest_addresses_of_a_node_come_first():
    link = build_link("a", "b", "c", "d")
    gossiped = {"a": (), "b": ("gossiped:1",), "c": ("c:8770",), "d": ("moved:1",)}
    link.create_gossip(1).get_addresses = gossiped.get
    link.finder = SimpleNamespace(new_addresses={"b": "found:1"})
    link.learn_addresses(NodeContact(node="b", address=address) for address in ("older:1", "newer:1"))
    assert link.addresses_of("b") == ("found:1", "gossiped:1", "b:8770", "newer:1", "older:1")
    assert link.changed_addresses() == {"b": "found:1", "d": "moved:1"}
    assert link.addresses_for_key(node_key("b").text) == ("seed:1", "b:8770")


def test_only_the_latest_contacts_are_remembered():
    link = build_link()
    link.learn_addresses(NodeContact(node=f"n{number}", address="host:1") for number in range(CONTACTS_MAX + 1))
    assert (link.addresses_of("n0"), link.addresses_of("n1")) == ((), ("host:1",))


def test_a_node_without_raft_closes_raft_connections():
    with socket.socket() as connection:
        build_link().accept_raft_connection(connection)
        assert connection.fileno() == -1


@threadless
async def test_only_a_join_makes_both_clients_forget_the_failures_of_a_node():
    link = build_link()
    forgiven = []
    link.calls.reset_breaker = link.file_calls.reset_breaker = forgiven.append
    async with link.consensus:
        proposer = Proposer(link.consensus, "test", lambda: 1.0)
        await proposer.propose(Join(node="b", session=1, cores=1))
        await proposer.propose(Drain(node="b"))
    assert forgiven == ["b", "b"]
