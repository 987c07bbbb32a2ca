"""FileExchangeContext: what all file services share: this node's files, those of the others, and ways to fetch one."""

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable

from managers.audit.trust import node_that_trained_net
from managers.deciders.sync_strategy import choose_net_strategy
from managers.files.file_ref import FileRef
from managers.files.shard_table import ShardTable
from managers.local_node import LocalNode
from managers.state.cluster_state import ClusterState, is_large_cluster
from managers.state.records.members import LEADER
from p2p.exchange.audits.audit_policy import AuditPolicy
from p2p.exchange.audits.blocklist import GuestGameBlocklist
from p2p.exchange.audits.shard_acceptance import BUILT_IN_PLAYERS, SelfplayJobMatcher
from p2p.exchange.file_catalogue import FileCatalogue
from p2p.exchange.peer_manifests import PeerManifestCache
from p2p.exchange.replication.placement import LiveNodes
from p2p.exchange.transfer.bandwidth import MBIT_BYTES, BandwidthLimiter, UploadSpeedMeter
from p2p.exchange.transfer.chain_planner import RelayChainPlanner
from p2p.exchange.transfer.download_installer import AdmitNet, find_local_file
from p2p.exchange.transfer.fetcher import FileFetcher
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.transport.client.signed_calls import CallError, SignedClient
from ringrift_core.config.settings_sections import SyncStrategyName
from ringrift_core.selfplay.shard_manifest import ShardManifest

PLAYERS_MAX = 3  # how many rented machines with a job of the game are tried as sources of its net
RESPONSE_BYTES_MAX = 1000
BROADCAST_WAIT_S = 30.0  # how long to wait for a leader that is being elected, or is still fetching the net itself
BROADCAST_RETRY_S = 1.0

logger = logging.getLogger(__name__)


class FileExchangeContext:
    """The files of a cluster, as one node sees them. It starts nothing."""

    def __init__(self, node: LocalNode, calls: SignedClient, admit: AdmitNet, monotonic: Callable[[], float]) -> None:
        """Create the parts that the file services share. `admit` registers a net that has been downloaded."""
        self.node = node
        self.calls = calls
        self.table = ShardTable(node.folder, monotonic, lambda job: job in node.state.jobs.finished)
        self.withdrawn = GuestGameBlocklist(node)
        self.policy = AuditPolicy(node, self.withdrawn)
        self.catalogue = FileCatalogue(
            node.folder, self.table, monotonic, lambda: not self.policy.is_audited_guest(node.name)
        )
        self._requested: SelfplayJobMatcher | None = None
        self.peers = PeerManifestCache(
            calls,
            self.live_peers,
            self._is_guest,
            node.membership.peer_files_digest,
            lambda: champion_digests(node.state),
        )
        self.speed = UploadSpeedMeter()
        self.plans = RelayChainPlanner(node.name, calls, lambda: node.state, self.speed)
        self.fetcher = FileFetcher(calls, self.catalogue, admit, plans=self.plans)
        self.throttle = BandwidthLimiter(node.settings.exchange.bandwidth_mbit * MBIT_BYTES)  # limits background copies

    def _is_guest(self, node: str) -> bool:
        return self.node.state.is_guest(node)

    def live_nodes(self) -> LiveNodes:
        """Return this node and all members that are alive."""
        node = self.node
        members = node.state.members
        silent = node.silent_nodes
        others = (member.node for member in members.values() if member.node not in silent)
        nodes = frozenset(others) | {node.name}
        is_large = is_large_cluster(node.state)
        on_ring = nodes if is_large else ()
        live_members = [members[name] for name in nodes if name in members]
        return LiveNodes(
            node.name,
            nodes,
            spot=frozenset(member.node for member in live_members if member.spot or member.is_guest),
            draining=frozenset(member.node for member in live_members if member.draining),
            guests=frozenset(filter(node.state.is_known_guest, nodes)),
            on_ring=frozenset(on_ring),
            audited=frozenset(filter(self.policy.is_audited_guest, nodes)),
        )

    def live_peers(self) -> frozenset[str]:
        """Return the other members that are alive."""
        return self.live_nodes().nodes - {self.node.name}

    async def fetch_net(self, game: str, sha256: str, holder: str | None = None) -> None:
        """Fetch a net unless this node has it. Raises FetchError if no node sends it.

        With the broadcast strategy, the leader is tried first. Otherwise the order is: `holder`, by default the net's
        trainer; the leader, which has the submitted and current nets; the nodes that list the net; and in a small
        cluster, all others. A net that a rented machine has trained is requested from rented machines first, to spare
        the owner's uplink.
        """
        if await asyncio.to_thread(find_local_file, self.node.folder, sha256, "net", game) is not None:
            return
        if await self._try_fetch_from_leader(game, sha256):
            return

        strategy: SyncStrategyName = "ephemeral" if self.choose_sync_strategy(game, sha256) == "ephemeral" else "hybrid"
        state = self.node.state
        others = self.live_peers()
        producer = holder or node_that_trained_net(state, game, sha256)
        likely_holders = [producer, current_leader(state), *self.peers.holders(sha256)]
        is_rented = state.is_rented(likely_holders[0] or self.node.name)
        rented_sources = choose_rented_net_sources(state, game, likely_holders, others) if is_rented else []
        if rented_sources:
            try:
                await self.fetcher.fetch(sha256, "net", game, rented_sources, strategy=strategy)
            except FetchError as error:
                logger.info("trying all nodes, because no rented machine has sent the net: %s", error)
            else:
                return

        candidates = dict.fromkeys([*likely_holders, *(() if is_large_cluster(state) else sorted(others))])
        holders = [node for node in candidates if node is not None and node in others]
        await self.fetcher.fetch(sha256, "net", game, holders, strategy=strategy)

    def choose_sync_strategy(self, game: str, sha256: str) -> SyncStrategyName:
        """Return the strategy by which this node fetches a net."""
        return choose_net_strategy(self.node.live_settings.current, self.node.state, self.node.name, game, sha256)

    async def _try_fetch_from_leader(self, game: str, sha256: str) -> bool:
        """Fetch a net from the leader alone. Returns False if it is not broadcast, or the leader does not send it."""
        clock = asyncio.get_running_loop().time
        deadline = clock() + BROADCAST_WAIT_S
        while self.choose_sync_strategy(game, sha256) == "broadcast":
            holders = list(self.live_peers() & {current_leader(self.node.state)})
            try:
                await self.fetcher.fetch(sha256, "net", game, holders, strategy="broadcast")
            except FetchError as error:
                if not holders or clock() >= deadline:
                    logger.warning("falling back to hybrid sync, because the leader has not sent the net: %s", error)
                    break
                await asyncio.sleep(BROADCAST_RETRY_S)
            else:
                return True
        return False

    async def purge_withdrawn_shards(self) -> list[FileRef]:
        """Delete the copies of shards that withdrawn guests have made, and return all other shards that are here."""
        local_refs = await self.table.list_shards()
        withdrawn_refs = [ref for ref in local_refs if ref.guest in self.withdrawn]
        freed_bytes = await asyncio.to_thread(self.table.delete, withdrawn_refs) if withdrawn_refs else 0
        if freed_bytes:
            logger.warning("deleting %d shards from guest nodes whose games were withdrawn", len(withdrawn_refs))
        return [ref for ref in local_refs if ref.guest not in self.withdrawn]

    def requested_selfplay(self) -> SelfplayJobMatcher:
        """Return a matcher that checks shards against the selfplay jobs in the current state."""
        if self._requested is None or self._requested.state is not self.node.state:
            self._requested = SelfplayJobMatcher(self.node.state)
        return self._requested

    async def fetch_shard_player_net(self, manifest: ShardManifest) -> str:
        """Return the player of a shard: a built-in player's name, or the path of a net, which is fetched if needed.

        Raises FetchError if no node has the net.
        """
        sha256 = manifest.header.players[0].sha256
        if sha256 in BUILT_IN_PLAYERS:
            return BUILT_IN_PLAYERS[sha256]
        await self.fetch_net(str(manifest.header.config_key), sha256)
        return str(self.node.folder.net(sha256))

    async def offer_file(self, what: str, nodes: Iterable[str], path: str, body: bytes, timeout_s: float) -> bool:
        """Offer a file to one node after the other, and return whether one has downloaded it."""
        for node in nodes:
            try:
                await self.calls.request(node, "POST", path, body, timeout_s=timeout_s, bytes_max=RESPONSE_BYTES_MAX)
            except CallError as error:
                logger.info("%s did not copy %s: %s", node, what, error)
            else:
                return True
        return False


def champion_digests(state: ClusterState) -> dict[str, str]:
    """Return the digests of the present champions, by configuration. Pure."""
    return {learner.game: learner.champion for learner in state.learners.values() if learner.champion is not None}


def current_leader(state: ClusterState) -> str | None:
    """Return the node that leads, as the state says. Pure."""
    leadership = state.roles.get(LEADER)
    return None if leadership is None else leadership.node


def choose_rented_net_sources(
    state: ClusterState, game: str, likely: Iterable[str | None], alive: Collection[str]
) -> list[str]:
    """Return the live rented machines among the `likely` holders, then those with the game's oldest jobs. Pure."""

    def usable(nodes: Iterable[str | None]) -> list[str]:
        return [node for node in dict.fromkeys(nodes) if node is not None and node in alive and state.is_rented(node)]

    players = usable(job.node for job in state.jobs.active.values() if job.game == game and job.started_at is not None)
    return usable([*likely, *players[:PLAYERS_MAX]])
