"""Exchange: puts together the parts of one node that transfer files between nodes."""

import time
from collections.abc import Callable, Mapping, Set

from managers.cluster.net_reports import AwaitedNet
from managers.cluster.size import is_large
from managers.deciders.trust import Trust
from managers.files.ref import Ref
from managers.files.shard_table import ShardTable
from managers.jobs.data_counter import DataCounter
from managers.local_node import LocalNode
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.members import is_guest, is_invitation
from p2p.exchange.blob_api import blob_handlers
from p2p.exchange.catalogue import Catalogue
from p2p.exchange.download_installer import Admit, DownloadInstaller
from p2p.exchange.fetcher import Fetcher
from p2p.exchange.handover import Handover, is_expected
from p2p.exchange.job_inputs import ExchangeInputs
from p2p.exchange.merged_parts import MergedParts
from p2p.exchange.model_keeper import ModelKeeper, champions_of
from p2p.exchange.net_retention import NetRetention, unneeded_nets
from p2p.exchange.new_shards import NewShards
from p2p.exchange.part_keeper import PartKeeper
from p2p.exchange.peer_manifests import PeerManifests
from p2p.exchange.replicas import LivingNodes
from p2p.exchange.retention import Retention
from p2p.exchange.run_copies import RunCopies
from p2p.exchange.run_mover import RunMover
from p2p.exchange.send_speed import SendSpeed
from p2p.exchange.shard_keeper import ShardKeeper
from p2p.exchange.shard_merger import ShardMerger
from p2p.exchange.shard_reader import ShardReader
from p2p.exchange.shard_source import ShardSource
from p2p.exchange.spread_plans import SpreadPlans
from p2p.exchange.unfinished_games import UnfinishedGames
from p2p.exchange.withdrawn_guests import WithdrawnGuests
from p2p.net.json_answer import Handlers
from p2p.net.node_calls import NodeCalls


class Exchange:
    """Serves the files of this node to others and fetches those that it should have."""

    def __init__(
        self, node: LocalNode, calls: NodeCalls, admit: Admit, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        """`admit` registers a net that has been downloaded."""
        folder, state = node.folder, self._state
        self._node = node
        self.calls = calls
        self.table = table = ShardTable(folder, monotonic)
        games = table.guests
        self.withdrawn = WithdrawnGuests(folder.withdrawn, node.clock, lambda: state().members)
        self.catalogue = Catalogue(folder, table, monotonic)
        self.peers = PeerManifests(
            calls, self.others, node.membership.files_of, lambda: champions_of(state()), self.withdrawn.take
        )
        self._speed = SendSpeed()
        self.plans = SpreadPlans(node.name, calls, state, self._speed)
        installer = DownloadInstaller(folder, admit)
        self.fetcher = Fetcher(
            calls, folder, installer, plans=self.plans, on_net=self.catalogue.note_download, on_copy=games.note_copy
        )
        self.reader = ShardReader()
        source = ShardSource(
            folder, self.fetcher, self.reader, state, node.clock, self._fetch_net, games, self.withdrawn
        )
        self.shards = ShardKeeper(
            node.settings,
            table,
            self.catalogue,
            self.peers,
            source,
            self.alive,
            lambda: state().members,
            self._is_training,
        )
        self.shards.on_copied = node.events.publish_copied
        self.new_shards = NewShards(table, calls, self.alive)
        parts = MergedParts(folder, table, source, self.reader)
        self.merger = ShardMerger(folder, table, self.peers, self.alive, node.clock, state, parts)
        self.counter = DataCounter(node.settings, folder, table)
        self._retention = Retention(
            node.settings,
            folder,
            table,
            self.peers,
            lambda game: state().learner(game).total.rows,
        )
        self.models = ModelKeeper(node.name, folder, self.peers, self.fetcher, state, self.others)
        self.parts = PartKeeper(node.name, folder, self.fetcher, state, self.others)
        self._net_retention = NetRetention(node.settings, folder, state)
        self.handover = Handover(
            self.catalogue, self.peers, self.fetcher, self.alive, lambda: unneeded_nets(state()), self._expects
        )
        self.runs = RunCopies(folder, self.catalogue, calls, self.fetcher, state, self.alive, self.shards.pace)
        mover = RunMover(folder, calls, self.fetcher, self.runs, self.others)
        self.inputs = ExchangeInputs(folder, table, self.peers, self.fetcher, state, self.others, mover)
        self.unfinished = UnfinishedGames(folder.unfinished, self.catalogue, calls)

    async def _fetch_net(self, game: str, sha256: str) -> None:
        await self.inputs.net(game, sha256)

    @property
    def handlers(self) -> Handlers:
        """The HTTP handlers through which other nodes list and download the files of this node."""
        return blob_handlers(
            self.catalogue,
            lambda: self._node.installer.installed,
            self.awaited,
            lambda: self.withdrawn.known,
            self.fetcher.arriving,
            self._speed,
        )

    @property
    def keepers(self) -> tuple[ShardKeeper | ModelKeeper, ...]:
        """The services that fetch shards and models."""
        return self.shards, self.models

    @property
    def services(self) -> tuple[Service, ...]:
        """The services that fetch files and hand them over; they run as long as the node."""
        shards = self.shards, self.new_shards, self.merger, self._retention
        others = self.models, self._net_retention, self.parts, self.handover, self.runs, self.reader
        return tuple(part.service for part in (*shards, *others))

    @property
    def root(self) -> str:
        """The digest over the list of files that this node holds, as of the last scan; for heartbeats."""
        return self.catalogue.latest.root

    def awaited(self) -> dict[str, AwaitedNet]:
        """The champions that are not installed here yet, by digest."""
        installed, champions = self._node.installer.installed, champions_of(self._node.state)
        return {
            sha256: self.models.awaited(sha256) for game, sha256 in champions.items() if installed.get(game) != sha256
        }

    # ---- for the pipeline: SharedFiles ----

    @property
    def accused(self) -> Mapping[str, str]:
        """Guests that have not played as they say, and what is wrong."""
        return self.withdrawn.accused

    @property
    def champions(self) -> Mapping[str, Mapping[str, str]]:
        """Digests of the champions that other nodes have installed, by node and configuration."""
        return self.peers.champions

    @property
    def all_awaited(self) -> Mapping[str, Mapping[str, AwaitedNet]]:
        """Champions that are not installed yet, by node and digest."""
        return {**self.peers.awaited, self._node.name: self.awaited()}

    @property
    def lost(self) -> Set[str]:
        """Nets that no node can send."""
        return self.models.lost

    def withdrawn_since(self) -> Mapping[str, float]:
        """Guests whose results are no longer used, and since when."""
        return self.withdrawn.since

    # ---- the other nodes ----

    def alive(self) -> LivingNodes:
        """Return this node and all members that are alive."""
        node = self._node
        members, silent = node.state.members, node.silent
        others = (it.node for it in members.values() if it.node not in silent and not is_invitation(it))
        nodes = frozenset(others) | {node.name}
        # Nodes that tell everybody of their files by gossip are of an older version, and copy as in a small cluster.
        on_ring = (it for it in nodes if not node.membership.files_of(it)) if is_large(node.state) else ()
        known = [members[it] for it in nodes if it in members]
        return LivingNodes(
            node.name,
            nodes,
            spot=frozenset(it.node for it in known if it.spot or is_guest(it.node)),
            draining=frozenset(it.node for it in known if it.draining),
            guests=frozenset(filter(is_guest, nodes)),
            on_ring=frozenset(on_ring),
        )

    def others(self) -> frozenset[str]:
        """Return the nodes that can be asked now: the same without this one."""
        return self.alive().nodes - {self._node.name}

    def _expects(self, node: str, ref: Ref) -> bool:
        """Whether a node has a reason to hold a file."""
        return is_expected(self._node.state, Trust.of(self._node.settings), node, ref)

    def _state(self) -> ClusterState:
        return self._node.state

    def _is_training(self) -> bool:
        return any(it.job.kind == "training" for it in self._node.jobs.running.values())
