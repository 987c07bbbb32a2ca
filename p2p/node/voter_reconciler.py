"""Makes a node a voter or a non-voter, as the replicated state demands; on the leader also adjusts the Raft group.

The state lists who should vote. Each poll compares that list with the Raft group and makes one change. A single-node
cluster founds a Raft group from its state; any other new voter starts with an empty log and is added by the leader; a
node that should no longer vote becomes a non-voter.
"""

import asyncio
import logging
import shutil
from collections.abc import Mapping

from managers.deciders.voter_policy import next_single_voter_change
from managers.local_node import LocalNode
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.records.members import LEADER
from p2p.auth.node_key import decode_base64url
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.consensus.raft.effects import VoterStatus
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.addresses.advertised import member_raft_addresses
from p2p.membership.repair.stopped_node import NON_VOTER_FACT
from p2p.membership.voters.demotion_detector import DemotionDetector
from p2p.node.cluster_link import ClusterLink
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.storage import fsync_folder

logger = logging.getLogger(__name__)


class VoterReconciler:
    """Keeps a node's consensus, and the Raft group that it leads, in line with the state; call `reconcile` often."""

    def __init__(self, local: LocalNode, link: ClusterLink, removal: DemotionDetector) -> None:
        self._local = local
        self._node = local.name
        self._folder = local.folder
        self._link = link
        self._consensus = link.consensus
        self._demotion = removal
        self._sent_peers: tuple[RaftPeer, ...] = ()
        self._last_problem = ""

    async def reconcile(self) -> None:
        """Compare the voters in the state with the running consensus, and make at most one change."""
        state = self._consensus.state
        engine = self._consensus.engine
        should_vote = self._node in state.voters
        if isinstance(engine, RaftConsensus):
            self._update_raft_peers(engine, state)
            status = engine.voter_status
            has_left_group = not should_vote and status is not None and self._node not in status.voters
            if has_left_group or await self._was_removed(status, state):
                await self._become_non_voter()
            elif self._local.is_leader:
                await self._change_raft_membership(engine, state)
        elif state.voters and isinstance(engine, LocalConsensus):
            # A single node founds the group even if it is not among the voters.
            await self._bootstrap_raft_group()
        elif should_vote:
            await self._join_raft_group()

    async def _was_removed(self, status: VoterStatus | None, state: ClusterState) -> bool:
        """Whether the group removed this voter while it was disconnected."""
        removed = await self._demotion.check_demoted(state, leaderless=status is not None and status.leader is None)
        self._consensus.problem_hint = self._demotion.message
        return removed

    def _update_raft_peers(self, engine: RaftConsensus[ClusterState, CommandResult], state: ClusterState) -> None:
        """Give the Raft process the addresses and keys of the other voters, and of those that are to be added."""
        raft_voters = () if engine.voter_status is None else engine.voter_status.voters
        leader = state.roles.get(LEADER)  # the leader may add this node to the group, and then leave the group itself
        leaders = () if leader is None else (leader.node,)
        nodes = {*raft_voters, *state.voters, *leaders} - {self._node}
        peers = build_raft_peers(state, nodes, self._link.changed_addresses())
        if peers != self._sent_peers:
            engine.set_peers(peers)
            self._sent_peers = peers

    async def _change_raft_membership(
        self, engine: RaftConsensus[ClusterState, CommandResult], state: ClusterState
    ) -> None:
        """Add or remove one voter; later polls change the next ones."""
        if engine.voter_status is None:
            return
        current_voters = {*engine.voter_status.voters}
        connected = {self._node, *engine.connected_peers}
        next_voters = next_single_voter_change(current_voters, {*state.voters}, connected, self._node)
        try:
            for node in next_voters - current_voters:
                await engine.add_voter(node)
                logger.info("voters: adding %s", node)
            for node in current_voters - next_voters:
                await self._remove_voter(engine, node)
            better_leader = self._local.status.better_leader
            if next_voters == current_voters and better_leader in connected & current_voters:
                await engine.transfer_leadership(better_leader)
                logger.info(
                    "voters: transferring leadership to %s, because this node is a spot instance", better_leader
                )
            self._last_problem = ""
        except (RulesError, StorageError) as error:
            # Raft refuses a change while another is pending, or before a new leader's first entry.
            if str(error) != self._last_problem:
                logger.info("voters: %s; retrying", error)
            self._last_problem = str(error)

    async def _remove_voter(self, engine: RaftConsensus[ClusterState, CommandResult], node: str) -> None:
        if node != self._node:
            await engine.remove_voter(node)
            logger.info("voters: removing %s", node)
        else:
            await engine.transfer_leadership()  # a leader does not remove itself; the next leader does

    async def _bootstrap_raft_group(self) -> None:
        await asyncio.to_thread(delete_raft_log, self._folder)
        await self._consensus.switch_engine(self._link.create_founding_voter, self._delete_single_node_log)
        self._sent_peers = ()
        logger.info("voters: this single-node cluster is switching to Raft")

    async def _join_raft_group(self) -> None:
        await asyncio.to_thread(delete_raft_log, self._folder)
        await self._consensus.switch_engine(self._link.create_joining_voter, self._delete_single_node_log)
        self._sent_peers = ()
        logger.info("voters: this node is starting with an empty log and waiting for the leader to add it")

    async def _become_non_voter(self) -> None:
        async def record_demotion() -> None:
            await self._link.basics.store.save_state({NON_VOTER_FACT: True})  # for the next start
            await asyncio.to_thread(delete_raft_log, self._folder)

        await self._consensus.switch_engine(self._link.create_non_voter, record_demotion)
        self._consensus.problem_hint = ""
        logger.info("voters: this node is no longer a voter; it now gets the cluster state from the voters")

    async def _delete_single_node_log(self) -> None:
        """Delete the single-node log, because a start from it would give the same cluster id a second state."""
        await asyncio.to_thread(delete_single_node_log, self._folder)


def build_raft_peers(state: ClusterState, nodes: set[str], moved_addresses: Mapping[str, str]) -> tuple[RaftPeer, ...]:
    """Return the addresses and keys of members for the Raft process. One without an address can only dial this node.

    `moved_addresses` takes precedence over the addresses in member records.
    """
    peers = []
    for member in (state.members[node] for node in sorted(nodes) if node in state.members):
        if member.public_key:
            addresses = member_raft_addresses(member, moved_addresses.get(member.node))
            peers.append(RaftPeer(member.node, addresses, decode_base64url(member.public_key)))
    return tuple(peers)


def delete_raft_log(folder: NodeFolder) -> None:
    """Delete the log of a Raft group that this node does not belong to."""
    if folder.group.exists():
        trash = folder.group.with_name("group.gone")
        shutil.rmtree(trash, ignore_errors=True)
        folder.group.rename(trash)  # atomic, even if deleting is interrupted
        fsync_folder(folder.log)
        shutil.rmtree(trash, ignore_errors=True)


def delete_single_node_log(folder: NodeFolder) -> None:
    """Delete the log of a single-node cluster.

    The newest files go first, so that a partly deleted log never looks complete.
    """
    if not folder.log.exists():
        return
    for path in sorted((path for path in folder.log.iterdir() if path.is_file()), reverse=True):
        path.unlink(missing_ok=True)
    fsync_folder(folder.log)
