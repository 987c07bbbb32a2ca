"""PeerFileExchange: the files of a node, and the services that move them between nodes."""

import time
from collections.abc import Callable, Iterator, Mapping, Set

from managers.cluster.download_reports import PendingNetDownload, Receipts
from managers.deciders.learning.traffic_budgets import should_install_champions
from managers.deciders.scheduling.job_resources import MATCH_THREADS_MAX
from managers.jobs.game_counts import GameCountReporter
from managers.local_node import LocalNode
from managers.runtime.condition import Condition
from p2p.exchange.audits.audit_dispatcher import AuditDispatcher
from p2p.exchange.audits.auditor import Auditor
from p2p.exchange.audits.guest_replicator import GuestReplicator
from p2p.exchange.audits.result_handover import GuestResultHandover
from p2p.exchange.audits.shard_source import GuestShardSource
from p2p.exchange.audits.verifying_fetcher import VerifyingShardFetcher
from p2p.exchange.context import FileExchangeContext, champion_digests
from p2p.exchange.replication.drain_handover import DrainHandover
from p2p.exchange.replication.model_sync import ChampionInstallMonitor, ModelReplicator
from p2p.exchange.replication.part_sync import GauntletPartFetcher
from p2p.exchange.replication.shard_pusher import SpotNodeShardPusher
from p2p.exchange.replication.shard_replicator import ShardReplicator
from p2p.exchange.retention.net_retention import NetRetention
from p2p.exchange.retention.shard_merger import ShardMerger
from p2p.exchange.retention.shard_retention import ShardRetention
from p2p.exchange.shard_reader import ShardReaderProcess
from p2p.exchange.transfer.blob_server import blob_handlers
from p2p.exchange.transfer.download_installer import AdmitNet
from p2p.file_services.game_handover import UnfinishedGameTransfer
from p2p.file_services.job_inputs import JobInputFetcher
from p2p.training.checkpoint_replicator import RunReplicator
from p2p.training.diloco_relay import DilocoHelperRelay
from p2p.training.run_restorer import RunRestorer
from p2p.training.shared_runs import MultiNodeRunCoordinator
from p2p.training.trusted_network import TrustedAddressReporter
from p2p.transport.client.signed_calls import SignedClient
from p2p.transport.server.json_io import Handlers


class PeerFileExchange(FileExchangeContext):
    """Serves the files of this node to others and fetches those that it should have."""

    def __init__(
        self, node: LocalNode, calls: SignedClient, admit: AdmitNet, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        super().__init__(node, calls, admit, monotonic)
        self.game_counter = GameCountReporter(
            node.name, node.folder, self.table, self.policy.may_report_game_count, node.clock
        )
        self.reader = ShardReaderProcess(self._count_audit_threads)

        self._source = VerifyingShardFetcher(self, self.reader)
        self.guest_shards = GuestShardSource(self)
        self.replicator = GuestReplicator(self, self.game_counter)
        self.auditor = Auditor(self, self.guest_shards, self.reader)
        self.audits = AuditDispatcher(self, self.auditor)

        self.shards = ShardReplicator(self, self._source, self.guest_shards)
        self.new_shards = SpotNodeShardPusher(self, self.replicator.wake)
        self.merger = ShardMerger(self, self._source, self.reader)

        self.models = ModelReplicator(self)
        node.duties.add_pre_poll_hook(ChampionInstallMonitor(node, self.awaited_champions).record_progress)
        self.parts = GauntletPartFetcher(self)
        self.handover = DrainHandover(self, GuestResultHandover(self, self.guest_shards, self.replicator))

        self.runs = RunReplicator(self)
        self.inputs = JobInputFetcher(self, RunRestorer(self, self.runs.store), self.guest_shards)
        self.shared_runs = MultiNodeRunCoordinator(self)
        self.helper = DilocoHelperRelay(self)
        self.network = TrustedAddressReporter(node)
        self.unfinished = UnfinishedGameTransfer(self)

        self.replicators = self.shards, self.models  # the services whose passes users can request
        shards = self.shards, self.new_shards, self.merger, ShardRetention(self)
        guests = self.replicator, self.audits
        others = self.models, NetRetention(node), self.parts, self.handover, self.runs, self.reader
        self.services = tuple(part.service for part in (*shards, *guests, *others, self.shared_runs, self.network))

    def _count_audit_threads(self) -> int:
        """A guest with GPUs audits on its idle cores, which large nets need. An own node uses one."""
        member = self.node.state.members.get(self.node.name)
        if member is None or not (member.is_guest and member.gpus):
            return 1
        return max(1, min(member.cores // 2, MATCH_THREADS_MAX))

    @property
    def handlers(self) -> Handlers:
        """The HTTP handlers through which other nodes list and download the files of this node."""
        return blob_handlers(
            self.catalogue,
            lambda: self.node.installer.installed,
            self.awaited_champions,
            self.fetcher.incoming,
            self.speed,
            self._champion_receipts,
        )

    @property
    def manifest_root(self) -> str:
        """The digest of this node's list of files as of the last scan. Heartbeats carry it."""
        return self.catalogue.last_scan.root

    def awaited_champions(self) -> dict[str, PendingNetDownload]:
        """Return the champions that are not installed here yet, by digest."""
        if not should_install_champions(self.node.state, self.node.name):
            return {}
        installed = self.node.installer.installed
        champions = champion_digests(self.node.state)
        awaited = (sha256 for game, sha256 in champions.items() if installed.get(game) != sha256)
        return {sha256: self.models.download_progress(sha256) for sha256 in awaited}

    def _champion_receipts(self) -> Receipts:
        receipts = self.fetcher.receipts
        return {sha256: receipts[sha256] for sha256 in self.node.installer.installed.values() if sha256 in receipts}

    # ---- for the pipeline: FileExchange ----

    @property
    def audit_failures(self) -> Mapping[str, str]:
        """Members whose games are withdrawn, with the reasons."""
        return self.withdrawn.withdrawn_member_reasons

    @property
    def peer_champions(self) -> Mapping[str, Mapping[str, str]]:
        """Digests of the champions that other nodes have installed, by node and configuration."""
        return self.peers.installed_champions

    @property
    def awaited_champions_by_node(self) -> Mapping[str, Mapping[str, PendingNetDownload]]:
        """Champions that are not installed yet, by node and digest."""
        return {**self.peers.awaited_champions, self.node.name: self.awaited_champions()}

    @property
    def download_receipts(self) -> Mapping[str, Receipts]:
        """How this node and its neighbours have downloaded their champions, by node."""
        return {self.node.name: self._champion_receipts(), **self.peers.download_receipts}

    @property
    def conditions(self) -> Iterator[Condition]:
        """What is wrong with the verification of games, and with shared runs."""
        for part in (self.audits, self._source, self.shared_runs, self.network):
            yield from part.conditions

    @property
    def lost(self) -> Set[str]:
        """Nets that no node can send."""
        return self.models.unfetchable_nets

    def guest_withdrawal_times(self) -> Mapping[str, float]:
        """Return guests whose results are no longer used, and since when."""
        return self.withdrawn.withdrawal_times
