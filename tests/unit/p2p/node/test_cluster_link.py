"""What the consensus of a node tells it."""

from pathlib import Path

from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from p2p.auth.node_key import NodeKey
from p2p.consensus.raft.effects import RaftRole, VoterStatus
from p2p.consensus.voter_replica import RaftConsensus
from p2p.node.cluster_link import ClusterLink, wall_clock
from p2p.node.data_folder import NodeStartupContext
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings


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
