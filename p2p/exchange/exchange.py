"""Exchange: puts together the parts of one node that transfer files between nodes.

async with NodeCalls(...) as calls:
    exchange = Exchange(around, calls)
    ... exchange.files, exchange.handlers, exchange.services
"""

import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass

from config.schema import Settings
from managers.cluster.net_reports import AwaitedNet
from managers.cluster.size import is_large
from managers.deciders.trust import Trust, is_vouched
from managers.pipeline import Pipeline, SharedFiles
from managers.promotion.net_intake import NetIntake
from managers.runtime.node_folder import NodeFolder
from managers.runtime.service import Service
from managers.state.cluster_state import ClusterState
from managers.state.members import is_guest, is_invitation
from managers.state.proposer import Clock
from p2p.exchange.blob_api import blob_handlers
from p2p.exchange.catalogue import Catalogue
from p2p.exchange.download_installer import Admit, DownloadInstaller
from p2p.exchange.fetcher import Fetcher
from p2p.exchange.guest_games import GuestGames
from p2p.exchange.handover import Handover, is_expected
from p2p.exchange.job_inputs import ExchangeInputs
from p2p.exchange.merged_parts import MergedParts
from p2p.exchange.model_keeper import ModelKeeper, champions_of
from p2p.exchange.net_retention import NetRetention, unneeded_nets
from p2p.exchange.new_shards import NewShards
from p2p.exchange.part_keeper import PartKeeper
from p2p.exchange.peer_manifests import PeerManifests
from p2p.exchange.refs import Ref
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


@dataclass(frozen=True, slots=True)
class ExchangeContext:
    """What the exchange needs from its node."""

    node: str
    settings: Settings
    folder: NodeFolder
    clock: Clock
    state: Callable[[], ClusterState]
    silent: Callable[[], Collection[str]]  # members that are not alive
    champions: Callable[[], Mapping[str, str]]  # digests of the verified canonical files here, by configuration
    reading: Callable[[], bool]  # whether a job reads shards
    admit: Admit
    digest_of: Callable[[str], str] = lambda _: ""  # what gossip tells of a node's files and champions
    on_copied: Callable[[str, int], None] = lambda _game, _games: None  # games of a configuration have come

    def alive(self) -> LivingNodes:
        """Return this node and all members that are alive."""
        members, silent = self.state().members, frozenset(self.silent())
        others = (it.node for it in members.values() if it.node not in silent and not is_invitation(it))
        nodes = frozenset(others) | {self.node}
        # Nodes that tell everybody of their files by gossip are of an older version, and copy as in a small cluster.
        on_ring = (node for node in nodes if not self.digest_of(node)) if is_large(self.state()) else ()
        known = [members[node] for node in nodes if node in members]
        return LivingNodes(
            self.node,
            nodes,
            spot=frozenset(it.node for it in known if it.spot or is_guest(it.node)),
            draining=frozenset(it.node for it in known if it.draining),
            guests=frozenset(filter(is_guest, nodes)),
            on_ring=frozenset(on_ring),
        )

    def others(self) -> frozenset[str]:
        """Return the same nodes without this one."""
        return self.alive().nodes - {self.node}

    def expects(self, node: str, ref: Ref) -> bool:
        """Whether a node has a reason to hold a file."""
        return is_expected(self.state(), Trust.of(self.settings), node, ref)


class Exchange:
    """Serves the files of this node to others and fetches those that it should have."""

    def __init__(
        self, context: ExchangeContext, calls: NodeCalls, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        folder, state = context.folder, context.state
        self.calls = calls
        games = GuestGames(folder.guest_games)
        self.withdrawn = WithdrawnGuests(folder.withdrawn, context.clock, lambda: state().members)
        self.catalogue = Catalogue(folder, monotonic, games.maker_of)
        self.peers = PeerManifests(
            calls, context.others, context.digest_of, lambda: champions_of(state()), self.withdrawn.take
        )
        self._speed = SendSpeed()
        self.plans = SpreadPlans(context.node, calls, state, self._speed)
        installer = DownloadInstaller(folder, context.admit)
        self.fetcher = Fetcher(
            calls, folder, installer, plans=self.plans, on_net=self.catalogue.note_download, on_copy=games.note_copy
        )
        self.reader = ShardReader()
        source = ShardSource(
            folder, self.fetcher, self.reader, state, context.clock, self._fetch_net, games, self.withdrawn
        )
        self.shards = ShardKeeper(
            context.settings,
            folder,
            self.catalogue,
            self.peers,
            source,
            context.alive,
            lambda: state().members,
            context.reading,
        )
        self.shards.on_copied = context.on_copied
        self.new_shards = NewShards(folder, self.catalogue, calls, context.alive)
        parts = MergedParts(folder, source, self.reader)
        self.merger = ShardMerger(folder, self.catalogue, self.peers, context.alive, context.clock, state, parts)
        self._guests = games
        self._retention = Retention(
            context.settings,
            folder,
            self.catalogue,
            self.peers,
            lambda game: state().learner(game).total.rows,
            self.shards.deleted_until,
        )
        self.models = ModelKeeper(context.node, folder, self.peers, self.fetcher, state, context.others)
        self.parts = PartKeeper(context.node, folder, self.fetcher, state, context.others)
        self._net_retention = NetRetention(context.settings, folder, state)
        self.handover = Handover(
            self.catalogue, self.peers, self.fetcher, context.alive, lambda: unneeded_nets(state()), context.expects
        )
        self.runs = RunCopies(folder, self.catalogue, calls, self.fetcher, state, context.alive, self.shards.pace)
        mover = RunMover(folder, calls, self.fetcher, self.runs, context.others)
        self.inputs = ExchangeInputs(folder, self.catalogue, self.peers, self.fetcher, state, context.others, mover)
        self.unfinished = UnfinishedGames(folder.unfinished, self.catalogue, calls)
        self.others = context.others  # the nodes that can be asked now
        self._node, self._state, self._champions = context.node, state, context.champions

    async def _fetch_net(self, game: str, sha256: str) -> None:
        await self.inputs.net(game, sha256)

    @property
    def handlers(self) -> Handlers:
        """The HTTP handlers through which other nodes list and download the files of this node."""
        return blob_handlers(
            self.catalogue,
            self._champions,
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
        installed, champions = self._champions(), champions_of(self._state())
        return {
            sha256: self.models.awaited(sha256) for game, sha256 in champions.items() if installed.get(game) != sha256
        }

    @property
    def files(self) -> SharedFiles:
        """The functions of the exchange that this node's managers use."""
        return SharedFiles(
            inputs=self.inputs,
            fetch_net=lambda sha256, key, holder: self.inputs.net(str(key), sha256, holder),
            announced=self.shards.announced,
            guests=self._guests.of,
            accused=lambda: self.withdrawn.accused,
            withdrawn=lambda: self.withdrawn.since,
            missing=lambda: self.shards.missing,
            champions=lambda: self.peers.champions,
            lost=lambda: self.models.lost,
            awaited=lambda: {**self.peers.awaited, self._node: self.awaited()},
        )


def context_of(
    settings: Settings, folder: NodeFolder, clock: Callable[[], float], pipeline: Callable[[], Pipeline]
) -> ExchangeContext:
    """Return what the exchange needs from a node; `pipeline` is asked once services run, and may be built later."""

    def state() -> ClusterState:
        return pipeline().consensus.state

    return ExchangeContext(
        node=settings.node.node_id,
        settings=settings,
        folder=folder,
        clock=clock,
        state=state,
        silent=lambda: pipeline().silent,
        champions=lambda: pipeline().installer.installed,
        reading=lambda: any(running.job.kind == "training" for running in pipeline().jobs.running.values()),
        admit=NetIntake(folder, clock, is_read=lambda sha256: is_vouched(state(), sha256)).admit,
        digest_of=lambda node: pipeline().membership.files_of(node),  # noqa: PLW0108 - it is built later
        on_copied=lambda game, games: pipeline().events.publish_copied(game, games),  # noqa: PLW0108 - as above
    )
