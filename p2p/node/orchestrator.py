"""Puts a node together. Read it top down: each part is built from those above it.

1. NodeStartupContext (data_folder.py): the locked data folder, with the node's key and stored facts.
2. ClusterLink (cluster_link.py): the replicated state, and peer calls. A node without a state joins first.
3. Node: all parts that work in the cluster, and their services.

http_server.py serves a Node over HTTP and keeps its status; running.py runs both until a signal or a limit.
"""

import asyncio
import secrets
import ssl
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial

from managers.audit.trust import is_trusted_net
from managers.events.event_router import EventRouter
from managers.jobs.fork_server.client import create_fork_client
from managers.jobs.local.launcher import LocalLauncher, WatchdogAndLogSettings, job_command
from managers.local_node import LocalNode, NodeSession
from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.pipeline import EVERYTHING, Pipeline
from managers.promotion.net_importer import NetImporter
from managers.runtime.clock import SteadyClock
from managers.runtime.condition import Condition
from managers.runtime.every import every
from managers.runtime.live_settings import LiveSettings
from managers.runtime.service import Beat, Service
from managers.state.cluster_state import ClusterState
from managers.state.ports import Launcher
from managers.state.proposer import Clock, Proposer
from managers.state.records.members import EXTERNAL_SYNC_LEADER, next_session
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import load_or_create_key
from p2p.backup.external_sync import BackupScheduler
from p2p.file_services.file_exchange import PeerFileExchange
from p2p.membership.addresses.advertised import exclude_own_addresses, own_address_aliases
from p2p.membership.addresses.clone_check import last_run_addresses, require_no_running_clone
from p2p.membership.addresses.monitor import POLL_S, POLL_TIMEOUT_S, OwnAddressMonitor
from p2p.membership.join import stored_membership
from p2p.membership.join.admission import JoinAdmission
from p2p.membership.join.bootstrap import NodeContact, list_voter_contacts
from p2p.membership.join.client import KeyProofClient
from p2p.membership.join.foreign_peers import ForeignPeerMonitor
from p2p.membership.join.guest_tokens import collect_contact_keys
from p2p.membership.liveness.event_broadcast import EventBroadcaster
from p2p.membership.liveness.event_signing import EventSigner
from p2p.membership.liveness.heartbeat_sender import Clocks, HeartbeatSender
from p2p.membership.liveness.removal_detector import require_not_removed
from p2p.membership.member_admin import MemberAdmin
from p2p.membership.repair.stopped_node import GUEST_FACT, NAME_FACT
from p2p.membership.voters.demotion_detector import DemotionDetector
from p2p.membership.voters.divergence import DivergenceChecker
from p2p.membership.voters.monitor import VoterMonitor
from p2p.membership.voters.state_risks import find_state_risks
from p2p.node import data_folder
from p2p.node.clock_check import ClockCheck
from p2p.node.cluster_link import ClusterLink
from p2p.node.joining import ID_BYTES, JoinCluster, build_own_member_record, connect_to_cluster
from p2p.node.member_lifecycle import MemberLifecycle
from p2p.node.monitoring.self_reporter import SelfReporter
from p2p.node.replay_floor import ReplayFloor
from p2p.node.settings_conflicts import SettingsConflictMonitor
from p2p.node.settings_sync import SettingsSync
from p2p.node.voter_health import VoterHealthMonitor
from p2p.node.voter_reconciler import VoterReconciler
from p2p.rental.network.tunnels import SshTunnels
from p2p.rental.orphan_shutdown import orphan_watchdog_services
from p2p.rental.providers.api_keys import read_api_keys
from p2p.rental.service import RentalService
from p2p.transport.tls.key_pins import KeyPin
from p2p.transport.tls.pin_file import load_pins, save_pins
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import explicitly_set_values
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.storage import make_writable_folder
from ringrift_core.system.wall_clock import wall_clock

VOTING_S = 1.0  # the time between two checks of who should vote
VOTING_TIMEOUT_S = 60.0  # the limit for one check, which may start a Raft process and write to the disk
CONTACTS_S = 10.0  # the time between two saves of the contacts for the next start


@asynccontextmanager
async def run_node_without_http(
    settings: Settings,
    *,
    duty: frozenset[str] = EVERYTHING,
    arrive: JoinCluster | None = None,
    tls: ssl.SSLContext | None = None,
) -> AsyncIterator["Node"]:
    """Run a node without its HTTP server until the block ends. With a new folder it is a single-node cluster.

    Args:
        settings: The node's local settings.
        duty: What the node does on its own (managers/pipeline.py). A node of a larger cluster must do everything.
        arrive: Called to join a cluster if the node has peers but no log.
        tls: The context for calls to other nodes, or None for plain HTTP.

    Raises:
        RingriftError: The node or the block has failed.
    """
    try:
        async with (
            open_data_folder(settings, duty, tls) as (basics, consensus_mode, cluster_id),
            connect_to_cluster(basics, consensus_mode, cluster_id, arrive) as link,
            run_node_components(link, duty) as node,
        ):
            yield node
    except BaseExceptionGroup as group:
        error = unwrap_ringrift_error(group)
        if error is None:
            raise
        raise error from None


@asynccontextmanager
async def open_data_folder(
    settings: Settings, duty: frozenset[str], tls: ssl.SSLContext | None
) -> AsyncIterator[tuple[data_folder.NodeStartupContext, data_folder.ConsensusMode, str]]:
    """Lock the data folder until the block ends. Yield the startup context, the consensus mode and the cluster id."""
    folder = NodeFolder(settings.node.data_dir.absolute())
    await asyncio.to_thread(make_writable_folder, folder.root)
    async with data_folder.lock_data_folder(folder), StateManager(folder.node_state, SteadyClock()) as state_manager:
        facts = await state_manager.load_state()
        require_not_removed(facts, folder.root)
        consensus_mode = await asyncio.to_thread(data_folder.detect_consensus_mode, folder, facts)
        if consensus_mode is not data_folder.ConsensusMode.ALONE and duty != EVERYTHING:
            raise StorageError(await asyncio.to_thread(data_folder.explain_stopped_cluster, folder))

        settings = data_folder.apply_stored_node_id(settings, facts.get(NAME_FACT))
        key = await asyncio.to_thread(load_or_create_key, folder.root)
        prover = KeyProofClient(tls, find_pin=KeyPin)
        await require_no_running_clone(last_run_addresses(facts), key.text, prover, folder.root)

        pins = await asyncio.to_thread(load_pins, folder.root)
        basics = data_folder.NodeStartupContext(
            settings,
            folder,
            state_manager,
            key,
            tls,
            is_guest=bool(facts.get(GUEST_FACT)),
            pins=pins,
        )
        yield basics, consensus_mode, str(facts.get(stored_membership.CLUSTER_ID_FACT) or "")


@asynccontextmanager
async def run_node_components(link: ClusterLink, duty: frozenset[str]) -> AsyncIterator["Node"]:
    """Build and run a node on top of its ClusterLink until the block ends. A single-node cluster gets its id first."""
    basics = link.basics
    settings = basics.settings
    folder = basics.folder
    name = settings.node.node_id
    consensus = link.consensus

    state = consensus.state
    clock = SteadyClock(at_least=state.now)
    # An earlier run may have taken its session from a clock that was ahead, and this state may not have it.
    last_session = await stored_membership.load_last_session_number(basics.store)
    session = max(next_session(state.members, name, clock()), last_session + 1)
    own_record = await build_own_member_record(basics, session, is_known_guest=state.is_known_guest(name))
    link.journal.begin(state.seq)
    live_settings = LiveSettings(settings, consensus, prefer_local=duty != EVERYTHING)

    async with (
        EventRouter(name, str(own_record.session), clock, link.journal, trace=settings.monitoring.debug) as router,
        LocalLauncher(
            folder.jobs,
            folder.job_logs,
            WatchdogAndLogSettings(stop_s=settings.jobs.stop_seconds),
            command=job_command(settings),
            get_hang_s=lambda: live_settings.for_own_jobs.jobs.hang_seconds,
            fork_client=create_fork_client(job_command(settings)),
        ) as launcher,
    ):
        if isinstance(consensus.engine, LocalConsensus):
            founder = Proposer(consensus, f"{name}/{own_record.session}/FOUND", clock)
            new_id = link.cluster_id or secrets.token_hex(ID_BYTES)
            await stored_membership.load_or_create_cluster_id(consensus, basics.store, founder, folder, new_id)
        await basics.store.save_state({NAME_FACT: name, stored_membership.SESSION_FACT: session})
        node = Node(link, live_settings, NodeSession(own_record, clock, router), launcher, duty)
        node.local.machine.pause.load(await basics.store.load_state())
        await node.replay_floor.restore()
        async with node.pipeline:
            yield node


class Node:
    """The parts of a node; constructing them starts nothing."""

    def __init__(
        self,
        link: ClusterLink,
        live: LiveSettings,
        run: NodeSession,
        launcher: Launcher,
        duty: frozenset[str],
    ) -> None:
        self.link = link
        basics = link.basics
        calls = link.calls
        settings = basics.settings
        name = settings.node.node_id

        # this node, its clock, and what it knows of the others
        assert isinstance(run.clock, SteadyClock)
        self._clock_check = ClockCheck(run.clock, link)
        run = replace(run, check_clock=self._clock_check.require_safe_clock)
        self.replay_floor = ReplayFloor(basics.store)
        self.gossip = link.create_gossip(run.own.session)
        self.local = local = LocalNode(live, basics.folder, run, link.consensus, launcher, self.gossip, link.breaker)
        self.voters = VoterMonitor(local, link.consensus, calls, time.monotonic)

        # files between nodes, and the learning loop that works on them
        importer = NetImporter(basics.folder, run.clock, is_read=lambda sha256: is_trusted_net(local.state, sha256))
        self.exchange = exchange = PeerFileExchange(local, link.file_calls, importer.register)
        self.pipeline = pipeline = Pipeline(local, exchange, duty)

        # what it reports to the others
        self._reporter = SelfReporter(pipeline, exchange, time.monotonic)
        self._heartbeat = _build_heartbeat_sender(local, link, self._reporter)
        signer = EventSigner(name, basics.key, local)
        self.event_broadcast = EventBroadcaster(run.router, calls, self.gossip, local, signer, wall_clock)

        # members: how they join, where they are reached, how they pause and leave
        self.admission = JoinAdmission(local, self.voters, wall_clock, time.monotonic)
        save_addresses = partial(stored_membership.add_own_addresses, basics.store)
        self.addresses = OwnAddressMonitor(settings.node, basics.key.text, calls, local, save_addresses, link.relays)
        self.lifecycle = MemberLifecycle(link, pipeline, exchange, self._heartbeat, self.addresses)
        self.member_admin = MemberAdmin(local, self.voters, exchange, calls)
        self._peers = exclude_own_addresses(settings.node.peers, own_address_aliases(settings.node))
        self.peer_watch = ForeignPeerMonitor(name, self._peers, local)

        # voters
        self._build_voter_parts()
        self._saved_contacts: tuple[NodeContact, ...] = ()

        # cluster-wide settings: what this start changes, and which local values differ
        self.settings_sync = _build_settings_sync(local, link, duty)
        self._settings_conflicts = SettingsConflictMonitor(local, self.settings_sync, link.file_calls, time.monotonic)

        # rented machines and backups
        self.renting = self._build_rental_service(duty)
        self._backups = _build_backups(local, settings, run.clock)
        self._register_listeners()

    def _build_rental_service(self, duty: frozenset[str]) -> RentalService:
        link = self.link
        provider_keys = read_api_keys(copy_environment()) if duty == EVERYTHING else {}
        tunnels = SshTunnels(self.local.name, link.basics.key, lambda: link.relays.serve)
        return RentalService(self.local, self.member_admin, provider_keys, link.calls, tunnels, self.exchange.withdrawn)

    def _build_voter_parts(self) -> None:
        """Build what decides who votes, checks whether they are healthy, and compares this node's state with theirs."""
        link = self.link
        name = self.local.name
        demotion = DemotionDetector(name, link.calls, self.voters, link.learn_addresses, time.monotonic)
        self._reconciler = VoterReconciler(self.local, link, demotion)
        self._voter_health = VoterHealthMonitor(self.local, link.calls, link.consensus, self._heartbeat)
        self.state_check = DivergenceChecker(name, link.consensus, link.calls, StateMachine().dump, time.monotonic)

    def _register_listeners(self) -> None:
        """Register the condition sources, and the callbacks through which parts react without waiting for a poll."""
        link = self.link
        consensus = link.consensus
        local = self.local
        pipeline = self.pipeline
        exchange = self.exchange

        for source in (self._network_conditions, self.settings_sync.conditions, self.renting.conditions):
            local.conditions.add_source(source)
        local.conditions.add_source(partial(exchange.catalogue.disk_error_conditions, local.name))
        for backup in self._backups:
            local.conditions.add_source(partial(backup.missing_drive_conditions, local.name))

        self.addresses.list_tunnels = lambda: self.renting.ledger.tunnels
        pipeline.start_hooks.append(self.settings_sync.push_local_settings)
        link.add_voter_status_listener(pipeline.wake_controllers)  # the winner of an election claims leadership
        consensus.on_applied(lambda before, after, _result: self._observe_state_time(before, after))
        consensus.on_snapshot(lambda _version, before, after: self._observe_state_time(before, after))
        consensus.on_applied(lambda before, after, _result: exchange.models.wake_on_new_champion(before, after))
        exchange.models.wake_installer = pipeline.wake_controllers

        self._reporter.wake_on_gauntlet_progress(self._heartbeat.wake)
        local.report_listeners += [
            exchange.runs.on_checkpoint_report,
            exchange.shared_runs.on_job_report,
            exchange.helper.on_job_report,
            exchange.new_shards.queue_reported_shard,
        ]

    def _observe_state_time(self, before: ClusterState, after: ClusterState) -> None:
        self.local.observe_peer_time(after.now)
        self._clock_check.observe_state(before, after)

    @property
    def services(self) -> tuple[Service, ...]:
        """The services besides those of the pipeline; they need the node's HTTP server, so NodeHttpServer runs them."""
        gossip = Service(name="GOSSIP", run=partial(self.gossip.run, self._reporter.build_gossip_record))
        return (
            Service(name="VOTERS", run=self._reconcile_voters_loop, progress_s=2 * VOTING_TIMEOUT_S),
            Service(name="CONTACTS", run=self._save_contacts_loop, progress_s=10 * CONTACTS_S),
            Service(name="HEARTBEAT", run=self._heartbeat.run),
            Service(name="ADDRESSES", run=self._check_reachability_loop, progress_s=2 * POLL_TIMEOUT_S),
            Service(name="RELAYS", run=lambda _: self.link.relays.run(self.addresses.needs_relays)),
            *([gossip] if self.local.settings.node.swim_enabled else []),
            Service(name="EVENT_SPREAD", run=self.event_broadcast.run),
            self.lifecycle.service,
            self.settings_sync.service,
            self._settings_conflicts.service,
            *self.exchange.services,
            *self.renting.services,
            *orphan_watchdog_services(
                copy_environment(), self.local, self.link.calls, self.lifecycle.hand_over_on_preemption
            ),
            *(backup.service for backup in self._backups),
        )

    def _network_conditions(self) -> Iterator[Condition]:
        for part in (self.peer_watch, self.addresses, self.gossip, self._voter_health, self._clock_check):
            yield from part.health_conditions

    async def _reconcile_voters_loop(self, beat: Beat) -> None:
        async def poll() -> None:
            local = self.local
            self.voters.update_disconnected()
            self._voter_health.update_leader_eligibility(has_wrong_clock=self._clock_check.is_contradicted)
            risks = find_state_risks(local.state, local.name, self.voters.copy_holders, self._peers)
            local.status.state_risks = tuple(risks)
            await self._reconciler.reconcile()

        await every(VOTING_S, poll, timeout_s=VOTING_TIMEOUT_S, beat=beat)

    async def _save_contacts_loop(self, beat: Beat) -> None:
        """Save what the next start needs: the contacts (the voters, or else the leader) and the replay floor."""

        async def save() -> None:
            contacts = tuple(
                contact for contact in list_voter_contacts(self.local.state) if contact.node != self.local.name
            )
            if contacts and contacts != self._saved_contacts:
                if self.link.basics.pins is not None:
                    keys = collect_contact_keys(self.local.state, contacts)
                    await asyncio.to_thread(save_pins, self.local.folder.root, keys)
                await stored_membership.save_contacts(self.link.basics.store, contacts)
                self._saved_contacts = contacts
            await self.replay_floor.save()

        async def poll() -> None:
            with suppress(StorageError):  # LocalStateSaver reports a disk that fails; the next poll tries again
                await save()

        await every(CONTACTS_S, poll, timeout_s=VOTING_TIMEOUT_S, beat=beat)

    async def _check_reachability_loop(self, beat: Beat) -> None:
        async def poll() -> None:
            await self._clock_check.compare_with_voters()
            await self.voters.fetch_current_voters()
            await self.link.finder.locate_voters(self.voters.unresponsive_voters)
            await self.addresses.check_own_reachability()
            await self._voter_health.update_node_problems()
            await self.state_check.compare_with_voters()

        await every(POLL_S, poll, timeout_s=POLL_TIMEOUT_S, beat=beat)


def _build_heartbeat_sender(local: LocalNode, link: ClusterLink, reporter: SelfReporter) -> HeartbeatSender:
    return HeartbeatSender(
        local.name,
        link.calls,
        link.consensus,
        reporter.build_heartbeat,
        Clocks(wall_clock, time.monotonic),
        lambda: local.live_settings.current.jobs.lease_seconds,
        is_calm=reporter.can_skip_heartbeat,
        hear=lambda *response: local.membership.record_leader_response(local.state, *response),
    )


def _build_backups(local: LocalNode, settings: Settings, clock: Clock) -> tuple[BackupScheduler, ...]:
    role = local.role(EXTERNAL_SYNC_LEADER)
    target = settings.exchange.backup_folder
    if target is None:
        return ()
    hours = settings.exchange.backup_hours
    return (BackupScheduler(local.folder.root, target.absolute(), hours, role, clock, local.duties),)


def _build_settings_sync(local: LocalNode, link: ClusterLink, duty: frozenset[str]) -> SettingsSync:
    """Build the settings sync. Guests never write settings, and neither does a node that runs for one command."""
    return SettingsSync(
        local,
        explicitly_set_values(link.basics.settings),
        lambda: isinstance(link.consensus.engine, LocalConsensus),
        may_write=duty == EVERYTHING and not link.basics.is_guest,
        profile=link.basics.settings.profile,
    )


def unwrap_ringrift_error(group: BaseExceptionGroup[BaseException]) -> RingriftError | None:
    """Return the first RingriftError in an exception group, or None if the group also holds other errors."""
    ringrift_errors, other_errors = group.split(RingriftError)
    error: BaseException | None = ringrift_errors
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error if other_errors is None and isinstance(error, RingriftError) else None
