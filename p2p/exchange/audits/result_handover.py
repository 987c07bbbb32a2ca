"""GuestResultHandover: what HANDOVER copies from audited guests, and what they must hand over before they leave."""

from itertools import takewhile

from managers.audit.trust import node_that_trained_net
from managers.files.file_ref import FileKind, FileRef
from managers.state.cluster_state import ClusterState
from p2p.exchange.audits.guest_replicator import GuestReplicator
from p2p.exchange.audits.shard_source import GuestShardSource
from p2p.exchange.context import FileExchangeContext, current_leader
from p2p.exchange.replication.placement import LiveNodes, holder_names
from p2p.transport.client.signed_calls import CallError

RESULTS_S = 300.0  # how long after an audited guest's job the leader looks for its results
RESULTS: tuple[FileKind, ...] = ("match", "gauntlet")


class GuestResultHandover:
    """Reads the manifests of only the few guests that have just made a result or a net."""

    def __init__(self, files: FileExchangeContext, guest_shards: GuestShardSource, replicator: GuestReplicator) -> None:
        self._guest_shards = guest_shards
        self._replicator = replicator
        self._files = files
        self._node = files.node

    async def find_uncopied_results(self, alive: LiveNodes) -> list[tuple[FileRef, list[str]]]:
        """Return the matches and gauntlets of audited guests that this node lacks, if it leads."""
        state = self._node.state
        if current_leader(state) != alive.me:
            return []
        guests = alive.audited & _recent_gauntlet_nodes(state)
        if not guests:
            return []
        await self._files.peers.refresh(guests)
        local_digests = {ref.sha256 for ref in (await self._files.catalogue.current_snapshot()).refs}
        uncopied = []
        for kind in RESULTS:
            for holdings in self._files.peers.holders_by_digest(kind, among=guests).values():
                _, ref = holdings[0]
                if ref.sha256 not in local_digests:
                    uncopied.append((ref, holder_names(holdings)))
        return uncopied

    async def list_unreplicated(self, guest: str) -> tuple[FileRef, ...] | None:
        """Return the files that an audited guest must still hand over, or None if it does not respond.

        This usually takes one request, because a whole fleet may drain at once.
        """
        if guest in self._files.withdrawn:
            return ()
        try:
            if guest == self._node.name:
                shards = await self._replicator.flush_before_leaving()
            else:
                shards = await self._guest_shards.fetch_shard_listing(guest, "/cluster/handover", "POST")
        except CallError:
            return None

        state = self._node.state
        peers = self._files.peers
        needed = (
            (learner.game, net)
            for learner in state.learners.values()
            for net in (learner.current, learner.champion)
            if net
        )
        nets = {net for game, net in needed if node_that_trained_net(state, game, net) == guest}
        kinds = RESULTS if guest in _recent_gauntlet_nodes(state) else ()
        leader = current_leader(state)
        if leader is None or not (nets or kinds):
            return tuple(shards)

        # The guest has made a needed net or a recent result, which the leader must have before the guest leaves.
        await peers.refresh([guest, leader])
        local_files = {ref.sha256: ref for ref in (await self._files.catalogue.current_snapshot()).refs}
        guest_files = local_files if guest == self._node.name else peers.files_on_node(guest)
        leader_files = local_files if leader == self._node.name else peers.files_on_node(leader)
        needed_refs = (ref for ref in guest_files.values() if ref.kind in kinds or ref.sha256 in nets)
        return (*shards, *(ref for ref in needed_refs if ref.sha256 not in leader_files))


def _recent_gauntlet_nodes(state: ClusterState) -> set[str]:
    """Return the nodes that have finished a gauntlet, a canary or a rating within RESULTS_S."""
    recent = takewhile(lambda job: state.now - (job.ended_at or 0) < RESULTS_S, reversed(state.jobs.finished.values()))
    return {job.node for job in recent if job.kind in {"gauntlet", "canary", "rating"} and job.node is not None}
