"""NodeHttpServer: serves a node over HTTP, keeps its status, and runs the services that need the server."""

import logging
import secrets
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager

from managers.events.records import ActivityLine
from managers.jobs.log_tails import LogTailStore
from managers.report.status_cache import StatusCache
from managers.runtime.condition import Condition
from managers.runtime.every import every
from managers.runtime.redaction import list_secret_settings
from managers.runtime.service import Beat, Service
from managers.serving.move_workers import MoveWorkerPool
from managers.serving.play_process import create_play_client
from managers.state.state_machine import StateMachine
from p2p.api.admin import pipeline_triggers
from p2p.api.admin.champions import distribute_champion_handlers, promote_rollback_handlers
from p2p.api.admin.cluster_settings import SettingsApi
from p2p.api.admin.daemons import daemon_handlers
from p2p.api.admin.experiments import ExperimentsApi
from p2p.api.admin.members import member_admin_handlers, with_local_self_pause
from p2p.api.admin.nets import NetsApi
from p2p.api.admin.notifications import notify_test_handlers
from p2p.api.admin.path_translator import NetPathTranslator
from p2p.api.admin.run_control import halt_handlers
from p2p.api.admin.tokens import access_token_handlers
from p2p.api.admin.uploads import UploadsApi
from p2p.api.auth_middleware import AuthDependencies
from p2p.api.dashboard_files import dashboard_file_handlers
from p2p.api.leader_forwarder import LeaderForwarder, add_leader_forwarding
from p2p.api.node_facade import NodeFacade
from p2p.api.peer.connection_relay import relay_handlers
from p2p.api.peer.consensus import voter_status_handlers, watch_and_propose_handlers
from p2p.api.peer.distributed_training import checkpoint_copy_handlers, ddp_rendezvous_handlers, diloco_helper_handlers
from p2p.api.peer.exchange import (
    chain_parent_handlers,
    game_handover_handlers,
    guest_audit_handlers,
    shard_copy_handlers,
)
from p2p.api.peer.joining import join_handlers, reachability_handlers
from p2p.api.peer.liveness import gossip_handlers, heartbeat_handlers
from p2p.api.peer.notifications import notification_sync_handlers
from p2p.api.port_security import ListenerSecurity
from p2p.api.probes import livez_readyz_handlers
from p2p.api.public.champion_provider import NodeChampionProvider
from p2p.api.public.config import config_handlers
from p2p.api.public.events import event_handlers
from p2p.api.public.games import GameLookupApi
from p2p.api.public.jobs import job_handlers
from p2p.api.public.learning_curves import curves_handlers
from p2p.api.public.login_sessions import login_session_handlers
from p2p.api.public.logs import LogsApi
from p2p.api.public.nets import model_handlers
from p2p.api.public.nodes import NodeRowCache, ResourceUsageApi, node_list_handlers
from p2p.api.public.play import HumanPlayApi, LessonsReviewsApi
from p2p.api.public.ratings import rating_handlers
from p2p.api.public.status import advice_handlers, status_handlers
from p2p.api.public.summary import summary_handlers
from p2p.api.query_forwarder import PeerQueryForwarder
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import ServerDependencies, openapi_handlers, serve_on_listeners
from p2p.api.sse_streams import EventStreams
from p2p.auth.access_tokens import ClusterTokenVerifier
from p2p.auth.expiry_warnings import check_token_expiry
from p2p.auth.member_keys import MemberKeys
from p2p.auth.request_signatures import RequestVerifier
from p2p.client.attached import attach, detach
from p2p.consensus.nonvoter.watch_feed import WatchFeed
from p2p.file_services.log_shipper import LogShipper
from p2p.membership.addresses.dial_back import DialBackService
from p2p.membership.admin_token import AdminTokenSync
from p2p.membership.join.client import KeyProofClient, PreJoinClient
from p2p.membership.liveness.heartbeat_sender import Clocks
from p2p.node.display import NodeDisplay
from p2p.node.monitoring.housekeeping import build_saver_and_peer_probe
from p2p.node.monitoring.http_watch import LoopLagAndRefusalMonitor
from p2p.node.monitoring.incident_monitor import IncidentMonitor
from p2p.node.orchestrator import Node
from p2p.rental.handlers import build_rental_handlers
from p2p.rental.spending_sync import SpendingSync
from p2p.transport.server.json_io import Handlers
from ringrift_core.config.environment import SECRETS, copy_environment, read_secret
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.system.wall_clock import wall_clock

REFRESH_S = 5.0  # the time between two updates of a status that nobody requests
LIVE_REFRESH_S = 1.0  # the time between two updates while a live display shows the status
REFRESH_TIMEOUT_S = 30.0
# The `call` field that log lines get for each kind of job, for users to grep.
CALLS = {"gauntlet": "run_gauntlet", "training": "run_training", "selfplay": "run_gpu_selfplay_job"}

logger = logging.getLogger(__name__)


class NodeHttpServer:
    """Connects a node with its users and with the requests of other nodes."""

    def __init__(
        self, node: Node, access: ListenerSecurity, display: NodeDisplay, provenance: Mapping[str, str]
    ) -> None:
        """Build the parts behind the routes. `provenance` says where each setting comes from, by path."""
        self.node = node
        self._access = access
        self.display = display
        local = node.local
        self._local = local

        self.board = StatusCache(node.pipeline, node, self._log_and_show_outcome, time.monotonic)
        self.incidents = IncidentMonitor(node, self.board, self._public_url)
        self._facade = NodeFacade(node.pipeline, self.board, provenance)
        self._tokens = ClusterTokenVerifier(access.credentials, local.name, local, wall_clock)
        self._forwarder = LeaderForwarder(local, node.voters, node.link.calls.tls, access.credentials, self._tokens)
        self._streams = EventStreams(local.router.journal)
        self._feed = WatchFeed(node.link.consensus, StateMachine().dump)
        self._queries = PeerQueryForwarder(local.name, node.link.file_calls)
        self._usage = ResourceUsageApi(self._facade, self._queries, node.link.basics.store.samples)
        self._uploads = UploadsApi(self._facade, time.monotonic)
        self._spending = SpendingSync(local, node.renting, node.link.file_calls)

        self._log_tails = LogTailStore(local.folder.log_tails)
        self._log_shipper = LogShipper(local, node.link.file_calls, self._log_tails, self._secrets_to_redact)
        local.jobs.secrets = self._secrets_to_redact
        local.jobs.failure_listeners.append(self._log_shipper.queue_failure_log)

        self.play = create_play_client(local.settings, local.folder)
        self.moves = MoveWorkerPool(1, log=local.folder.logs / "moves.log", on_demand=True)

        local.conditions.add_source(lambda: access.tls_and_reload_problems(local.name, wall_clock()))
        if access.tls_files is not None:
            access.tls_files.published_hosts = self._published_hosts
            local.conditions.add_source(self._certificate_refusals)
        if not node.link.basics.is_guest:
            local.conditions.add_source(lambda: check_token_expiry(local.state, wall_clock()))

    @asynccontextmanager
    async def serving(self, ports: NodeSettings, *, must_listen: bool = False) -> AsyncIterator[None]:
        """Serve HTTP and keep the status up to date until the block ends; accessors of `p2p.client` use this node."""
        node = self.node
        link = self.node.link
        auth = self.create_auth_context()
        metrics = RequestMetrics(auth.refusals.counts, lambda: link.relays.relay.bytes)
        try:
            services = await self._build_services(auth, metrics)
            handlers = self.build_handlers(auth, metrics)
            dependencies = ServerDependencies(
                handlers,
                self._access,
                auth,
                metrics,
                self._streams,
                link.accept_raft_connection,
                link.relays,
                members=lambda: link.state.member_and_token_count,
            )
            async with (
                self.incidents.restore_and_save_history(),
                self._forwarder,
                node.renting,
                serve_on_listeners(dependencies, ports, self._show_notice, must_listen=must_listen) as listeners,
            ):
                self.board.addresses = listeners.addresses
                self._local.conditions.add_source(lambda: listeners.conditions)
                for text in (self._access.warning, link.basics.store.note):
                    if text:
                        self._show_notice(text)
                if (halt := link.state.halt) is not None:
                    text = f"halted by {halt.by}: {halt.reason}; resume with `ringrift loop --resume`"
                    self.display.show_message(text)
                async with self._local.create_supervisor(services):
                    attach(node.pipeline)
                    yield
        finally:
            detach(node.pipeline)
            auth.refusals.flush()
            self.board.close()

    def create_auth_context(self) -> AuthDependencies:
        """Create what authenticates requests: signed calls are accepted from members whose keys are in the state."""
        local = self._local
        cluster_id = self._local.state.cluster_id
        keys = MemberKeys(lambda: local.state, local.name)
        floor = self.node.replay_floor
        verifier = None
        if cluster_id:
            verifier = RequestVerifier(cluster_id, local.name, keys, since=floor, on_accept=floor.record_accepted)
        return self._access.build_auth_context(
            wall_clock,
            time.monotonic,
            verifier=verifier,
            epoch=lambda: local.state.epoch,
            cluster=self._tokens,
        )

    def build_handlers(self, auth: AuthDependencies, metrics: RequestMetrics) -> Handlers:
        """Build the handlers of all routes. Requests that only the leader can handle are forwarded to it."""
        handlers = {**self._user_handlers(auth, metrics), **self._peer_handlers()}
        translations = NetPathTranslator(self._facade, self.node.exchange.catalogue).translations_by_route
        forwarding_handlers = add_leader_forwarding(handlers, self._forwarder, translations)
        return with_local_self_pause(forwarding_handlers, self.node.lifecycle)

    def _user_handlers(self, auth: AuthDependencies, metrics: RequestMetrics) -> Handlers:
        node = self.node
        facade = self._facade
        queries = self._queries
        machines = NodeRowCache(facade, time.monotonic)
        games = GameLookupApi(self.play, node.exchange, facade)
        settings_api = SettingsApi(facade, node.settings_sync)
        return {
            **status_handlers(facade, metrics, lambda: node.renting.ledger),
            **summary_handlers(facade, queries, lambda: node.renting.ledger, time.monotonic),
            **livez_readyz_handlers(self._get_unready_reason),
            **event_handlers(facade.journal, node.local.router, self._streams),
            **config_handlers(facade),
            **rating_handlers(facade, time.monotonic),
            **node_list_handlers(facade, queries, machines),
            **curves_handlers(facade),
            **job_handlers(facade, queries),
            **LogsApi(facade, queries, self._streams, self._log_tails, self._secrets_to_redact).handlers,
            **self._usage.handlers,
            **model_handlers(facade, queries, node.exchange.peers, time.monotonic),
            **self._uploads.handlers,
            **NetsApi(facade, node.exchange, self._uploads.operations).handlers,
            **halt_handlers(facade),
            **daemon_handlers(facade),
            **promote_rollback_handlers(facade),
            **distribute_champion_handlers(facade),
            **pipeline_triggers.start_training_handlers(facade),
            **pipeline_triggers.manual_job_handlers(facade),
            **pipeline_triggers.shard_export_handlers(facade, node.exchange.inputs),
            **settings_api.handlers,
            **ExperimentsApi(facade, settings_api).handlers,
            **notify_test_handlers(self.incidents.notifier),
            **access_token_handlers(facade),
            **advice_handlers(facade, self._forwarder.wrap_handler, machines.get_analysis),
            **HumanPlayApi(facade, self.play, games).handlers,
            **NodeChampionProvider(facade).handlers(self.moves),
            **games.handlers,
            **LessonsReviewsApi(self.play, games).handlers,
            **member_admin_handlers(node.member_admin, node.lifecycle),
            **pipeline_triggers.file_sync_handlers(node.exchange),
            **build_rental_handlers(node.renting, queries),
            **login_session_handlers(auth, secrets.token_bytes),
            **openapi_handlers(auth.public_url),
            **dashboard_file_handlers(),
        }

    def _peer_handlers(self) -> Handlers:
        node = self.node
        link = self.node.link
        exchange = self.node.exchange
        prover = KeyProofClient(link.basics.tls, find_pin=link.find_pin_by_key)
        dial_back = DialBackService(prover, link.addresses_for_key, time.monotonic)
        return {
            **join_handlers(node.admission),
            **reachability_handlers(link.basics.key, dial_back),
            **voter_status_handlers(node.voters, node.state_check),
            **watch_and_propose_handlers(
                self._facade, node.voters, self._feed, wall_clock, exchange.policy.may_report_game_count
            ),
            **heartbeat_handlers(self._facade, Clocks(wall_clock, time.monotonic)),
            **notification_sync_handlers(self.incidents.notifier),
            **self._spending.handlers,
            **gossip_handlers(node.gossip, node.event_broadcast),
            **relay_handlers(link.relays.relay),
            **exchange.handlers,
            **chain_parent_handlers(exchange.plans),
            **game_handover_handlers(exchange.unfinished),
            **guest_audit_handlers(exchange),
            **shard_copy_handlers(exchange.shards),
            **checkpoint_copy_handlers(exchange.runs),
            **diloco_helper_handlers(exchange.helper),
            **ddp_rendezvous_handlers(exchange.shared_runs),
        }

    async def _build_services(self, auth: AuthDependencies, metrics: RequestMetrics) -> list[Service]:
        node = self.node
        local = self._local
        services = [
            Service(name="STATUS_BOARD", run=self._refresh_status_loop, progress_s=10 * REFRESH_S),
            local.conditions.service,
            *await build_saver_and_peer_probe(local, node.link),
            LoopLagAndRefusalMonitor(metrics, auth.refusals, node.link.basics.store).service,
            self.play.service,
            self.moves.service,
            self._usage.usage_recorder_service,
            self._uploads.service,
            self._spending.service,
            self._log_shipper.service,
            *node.services,
            *self.incidents.services,
            AdminTokenSync(local, node.voters, self._tokens).service,
        ]
        if local.settings.node.peers:
            services.append(Service(name="PEERS", run=self._watch_for_foreign_peers, progress_s=10 * REFRESH_TIMEOUT_S))
        return services

    def _get_unready_reason(self) -> str:
        """Return why the node is not ready, or "" if it is.

        A node that has applied its own join has caught up, so a rolling update may then stop the next voter.
        """
        if reasons := self.board.health().reasons:
            return "; ".join(reasons)
        member = self._local.state.members.get(self._local.name)
        return "catching up with the cluster" if member is None or member.session < self._local.session else ""

    async def _refresh_status_loop(self, beat: Beat) -> None:
        async def refresh_status() -> None:
            await self.board.refresh(0.0 if self.display.live else self.board.idle_refresh_s)
            self.display.show_status(self.board.status)

        interval_s = LIVE_REFRESH_S if self.display.live else REFRESH_S
        await every(interval_s, refresh_status, timeout_s=REFRESH_TIMEOUT_S, beat=beat)

    async def _watch_for_foreign_peers(self, beat: Beat) -> None:
        async with PreJoinClient(self._access.credentials, self._access.client_tls) as calls:
            await self.node.peer_watch.run(calls, beat)

    def _secrets_to_redact(self) -> list[str]:
        """List the values that no log may show when it leaves this node."""
        environment = copy_environment()
        environment_secrets = filter(None, (read_secret(name, environment) for name in SECRETS))
        return [
            *self._access.credentials.secret_texts(),
            *environment_secrets,
            *list_secret_settings(self._local.settings),
        ]

    def _published_hosts(self) -> tuple[str, ...]:
        member = self._local.state.members.get(self._local.name)
        return () if member is None else member.hosts

    def _certificate_refusals(self) -> Iterator[Condition]:
        # Guests verify the node key instead of the certificate.
        own_node_count = sum(not member.is_guest for member in self._local.state.members.values())
        if self._access.tls_files is not None and own_node_count > 1:
            yield from self._access.tls_files.refusal_conditions(self._local.name)

    def _public_url(self) -> str:
        """Return the URL at which people reach this node, or "" if it has no port."""
        member = self._local.state.members.get(self._local.name)
        published = () if member is None else member.addresses
        address = next(iter((*published, *self.board.addresses)), None)
        scheme = "http" if self._access.tls is None else "https"
        return "" if address is None else f"{scheme}://{address}/"

    def _log_and_show_outcome(self, outcome: ActivityLine) -> None:
        log_outcome(outcome)
        self.display.show_outcome(outcome)

    def _show_notice(self, text: str) -> None:
        self.board.add_permanent_note(text)
        self.display.show_message(text)


def log_outcome(outcome: ActivityLine) -> None:
    """Write an outcome to the node's log."""
    level = logging.ERROR if outcome.weight == "trouble" else logging.INFO
    names = (("game", outcome.game), ("job", outcome.job), ("node", outcome.node))
    labels = "".join(f" {name}={value}" for name, value in names if value)
    call = next((call for kind, call in CALLS.items() if (outcome.job or "").startswith(f"{kind}-")), None)
    fields = {} if call is None else {"call": call}
    logger.log(level, "%s%s: %s", outcome.event, labels, outcome.text, extra={"fields": fields})
