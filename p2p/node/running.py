"""Runs a node with its HTTP server, in the foreground or beside other code.

    code = await run_node(settings, NodeWish(minutes=30), screen)
    async with running_node(settings) as node: ...

`ringrift loop` and `ringrift-p2p` both use `run_node`. It shows what happens on a screen, and stops on a signal or at a
limit. After a first signal the jobs stop cleanly and return to the queue; a second one kills them.
"""

import asyncio
import logging
import secrets
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace
from typing import TypeVar

import numpy as np

from config.catalog import catalog, value_at
from config.environment import process_environment
from config.loading import DEFAULT
from config.schema import Settings
from config.sections import NodeSettings
from managers.events.outcomes import OutcomeLine
from managers.events.service_events import ServiceEvents
from managers.jobs.move_workers import MoveWorkers
from managers.jobs.play_process import play_process
from managers.pipeline import EVERYTHING, Pipeline
from managers.report.status_board import StatusBoard
from managers.runtime.every import every
from managers.runtime.service import Beat, Service, ServiceStatus
from managers.runtime.supervisor import Supervisor
from managers.state.commands import Join
from managers.state.members import EXTERNAL_SYNC_LEADER
from managers.state.ports import Child
from managers.state.tally import promotions_of
from p2p.api.access import Access, access_of
from p2p.api.admin_api import admin_handlers
from p2p.api.advice_api import advice_handlers
from p2p.api.cluster_api import cluster_handlers
from p2p.api.curves_api import curves_handlers
from p2p.api.dashboard_api import dashboard_handlers
from p2p.api.distribution_api import distribution_handlers
from p2p.api.elsewhere import Elsewhere
from p2p.api.event_stream import EventStreams
from p2p.api.events_api import event_handlers
from p2p.api.forwarding import forwarded
from p2p.api.games_api import Games
from p2p.api.guard import Gate
from p2p.api.jobs_api import job_handlers
from p2p.api.learning_api import LearningApi
from p2p.api.members_api import own_first
from p2p.api.models_api import model_handlers
from p2p.api.node_api import table_handlers
from p2p.api.node_champions import NodeChampions
from p2p.api.node_facade import NodeFacade
from p2p.api.nodes_api import NodeTable, nodes_handlers
from p2p.api.play_api import PlayApi
from p2p.api.promotion_api import promotion_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import ServerParts, listening
from p2p.api.session_api import session_handlers
from p2p.api.status_api import status_handlers
from p2p.api.training_api import training_handlers
from p2p.backup.external_sync import ExternalSync
from p2p.client.attached import attach, detach
from p2p.membership.addresses import own_addresses, strangers
from p2p.membership.bootstrap import Entry
from p2p.membership.kept import Facts, kept_contacts
from p2p.membership.peer_calls import PeerCalls
from p2p.membership.peer_watch import PeerWatch
from p2p.net.cluster_tokens import ClusterTokens
from p2p.net.envelope import Verifier
from p2p.net.json_answer import Handlers
from p2p.net.member_keys import MemberKeys
from p2p.net.node_key import NodeKey
from p2p.node.cluster_link import wall
from p2p.node.data_folder import folder_lost
from p2p.node.http_watch import HttpWatch
from p2p.node.joining import Arrival, come_in
from p2p.node.local_services import local_services
from p2p.node.orchestrator import Node, whole_node
from p2p.node.path_watch import PathWatch
from p2p.node.rental_parts import renting_of, services_of_a_rented_machine
from p2p.node.screen import NodeScreen, NoScreen
from p2p.node.stop import Stop, notices, signals
from p2p.node.systemd import reporting
from p2p.node.webhook import Webhook
from p2p.rental.costs_api import costs_handlers
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey

T = TypeVar("T")
Record = Callable[[int], Awaitable[Join]]
REFRESH_S = 5.0  # between two updates of the status that nobody asks for
LIVE_REFRESH_S = 1.0  # the same while a live screen shows it
REFRESH_TIMEOUT_S = 30.0
INSTALL_CHECK_S = 1.0  # between two checks whether the last champion is installed
INSTALL_CHECKS_MAX = 60
NO_PORTS = {"port": 0, "metrics_port": 0, "health_port": 0}  # only the Unix socket is open
CALLS = {"gauntlet": "run_gauntlet", "training": "run_training", "selfplay": "run_gpu_selfplay_job"}  # for grep

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NodeWish:
    """When the node stops automatically (None: never), and whether it needs its port."""

    minutes: float | None = None
    champions: int | None = None  # stop when every configuration has had so many
    must_listen: bool = False  # True: a port that is taken is an error, and port 0 picks a free one

    def after(self, seconds: float) -> "NodeWish":
        """The same limits with `seconds` less time, for a restart of the node."""
        return self if self.minutes is None else replace(self, minutes=max(0.0, self.minutes - seconds / 60))


class StoppedError(RingriftError):
    """A signal stopped the node before it had joined a cluster."""


async def unless_stopped(work: Coroutine[None, None, T], stop: Stop) -> T:
    """Return the result of some work; StoppedError if the node is asked to stop before that."""
    working, stopping = asyncio.ensure_future(work), asyncio.ensure_future(stop.requested.wait())
    try:
        await asyncio.wait({working, stopping}, return_when=asyncio.FIRST_COMPLETED)
        if not working.done():
            raise StoppedError("stopping")
        return working.result()
    finally:
        for task in (working, stopping):
            task.cancel()
        await asyncio.gather(working, stopping, return_exceptions=True)


async def run_node(
    settings: Settings, wish: NodeWish, screen: NodeScreen, provenance: Mapping[str, str] | None = None
) -> int:
    """Run a node until a signal or one of the limits in `wish`; returns the exit code. RingriftError if the node fails.

    `provenance` says where each setting comes from; without it only defaults are recognised.
    """
    stop, environment = Stop(), process_environment()
    async with reporting(environment, screen) as shown:
        with signals(stop, shown, notices(environment)):
            await _run_until(stop, settings, wish, shown, provenance)
    return stop.code


async def _run_until(
    stop: Stop, settings: Settings, limits: NodeWish, screen: NodeScreen, provenance: Mapping[str, str] | None
) -> None:
    """Run a node until it ends or should stop, again whenever its address has changed."""
    access = await asyncio.to_thread(access_of, settings.node, process_environment())
    paths = PathWatch(strangers(settings.node.peers, own_addresses(settings.node)), access.trust)

    async def arrive(node: NodeSettings, facts: Facts, key: NodeKey, record: Record, last_failure: str) -> Entry:
        paths.peers |= {it.address for it in await kept_contacts(facts)}
        arrival = Arrival(
            node,
            access,
            facts,
            key,
            record,
            wall,
            access.trust,
            must_listen=limits.must_listen,
            last_failure=last_failure,
        )
        return await unless_stopped(come_in(arrival, screen.show_message), stop)

    sources = sources_of(settings) if provenance is None else provenance
    began_s, goes_on = time.monotonic(), True
    with suppress(StoppedError):
        async with paths.running():
            while goes_on:
                async with whole_node(settings, arrive=arrive, tls=access.trust) as node:
                    stop.kill_now = killing(node.pipeline)
                    server = NodeServer(node, access, screen, sources, paths)
                    goes_on = await server.run(limits.after(time.monotonic() - began_s), stop)


@asynccontextmanager
async def running_node(settings: Settings, *, duty: frozenset[str] = EVERYTHING) -> AsyncIterator[Pipeline]:
    """Run a node beside other code of this process until the block ends; it opens no port but its Unix socket.

    With a new folder it is a single-node cluster. `duty`: see `whole_node`. Raises the RingriftError with which the
    node or the block fails.
    """
    access = await asyncio.to_thread(access_of, settings.node, process_environment())
    async with whole_node(settings, duty=duty, tls=access.trust) as node:
        server = NodeServer(node, access, NoScreen(), sources_of(settings))
        async with server.serving(node.pipeline.node.settings.node.model_copy(update=NO_PORTS)):
            yield node.pipeline


class NodeServer:
    """Connects a running node with its users: HTTP handlers, status, log and screen."""

    def __init__(
        self,
        node: Node,
        access: Access,
        screen: NodeScreen,
        provenance: Mapping[str, str],
        paths: PathWatch | None = None,
    ) -> None:
        self._node = node
        self._pipeline = pipeline = node.pipeline
        self._access = access
        self._screen = screen
        self._supervisor: Supervisor | None = None
        self._peers = peer_watch(pipeline)
        self._backups = external_syncs(pipeline)
        watch = paths or PathWatch((), None)
        watch.members, watch.failed = lambda: other_members(pipeline), node.link.calls.take_failed
        self.board = StatusBoard(
            pipeline,
            self._services,
            self._on_outcome,
            voters=lambda: (node.mesh.voters(), node.mesh.group.missing),
            remarks=lambda: (
                *self._peers.remarks,
                *node.mesh.remarks,
                *(it for one in self._backups for it in one.remarks),
            ),
            warnings=lambda: (*watch.findings(pipeline.node.name), *self._peers.findings),
            monotonic=time.monotonic,
        )
        consensus = pipeline.consensus
        self._tokens = ClusterTokens(access.credentials, pipeline.node.name, lambda: consensus.state, wall)
        self._forwarder = node.mesh.forwarder(access.credentials, self._tokens)
        self._facade = NodeFacade(pipeline, self.board, lambda: self._supervisor, provenance)
        self._streams = EventStreams(pipeline.journal)
        self.play = play_process(pipeline.node.settings, pipeline.node.folder)
        self.moves = MoveWorkers(1, log=pipeline.node.folder.logs / "moves.log", on_demand=True)
        self._renting = renting_of(pipeline, node.mesh, node.link.calls)
        self._games = Games(self.play, node.exchange, lambda: pipeline.consensus.state)

    async def run(self, limits: NodeWish, stop: Stop) -> bool:
        """Serve the running pipeline until the node should stop; True if the node should only restart."""
        async with self.serving(self._pipeline.node.settings.node, must_listen=limits.must_listen):
            mesh = self._node.mesh
            goes_on = await _until(self._pipeline, limits, stop, mesh.whereabouts.moved, mesh.life.removed())
            if stop.taken_away(spot=self._pipeline.node.settings.node.spot):
                await mesh.life.hand_over(stop.at_once)
            return goes_on

    @asynccontextmanager
    async def serving(self, ports: NodeSettings, *, must_listen: bool = False) -> AsyncIterator[None]:
        """Serve HTTP and keep the status up to date until the block ends; accessors of `p2p.client` use this node."""
        pipeline, gate, node = self._pipeline, self.gate(), self._pipeline.node.name
        metrics = RequestMetrics(gate.refusals.counts, lambda: self._node.link.relays.relay.bytes)
        watch = HttpWatch(metrics, gate.refusals, self._node.basics.kept)
        board = Service(name="STATUS_BOARD", run=self._keep_status, progress_s=10 * REFRESH_S)
        try:
            kept = self._node.basics.kept
            addresses_of, trust = self._node.link.addresses_of, self._access.trust
            local = await local_services(pipeline, kept, self.board.health, addresses_of, trust)
            async with (
                self._forwarder,
                self._renting,
                listening(self._server_parts(gate, metrics), ports, self._note, must_listen=must_listen) as found,
            ):
                self.board.addresses = found.addresses
                for text in (self._access.warning, kept.note):
                    if text:
                        self._note(text)
                if (halt := self.board.state.halt) is not None:
                    self._screen.show_message(
                        f"halted by {halt.by}: {halt.reason}; resume with `ringrift loop --resume`"
                    )
                rng, events = np.random.default_rng(pipeline.node.session), ServiceEvents(pipeline.router, node)
                services = [board, *local, watch.service, self.play.service, *self._node.mesh.services]
                services.append(self.moves.service)
                services.append(self._node.mesh.admin_token(self._tokens).service)
                services += [*self._renting.services, *services_of_a_rented_machine(pipeline, self._node.mesh)]
                services += [it.service for it in self._backups]
                if pipeline.node.settings.node.peers:
                    services.append(Service(name="PEERS", run=self._watch_peers, progress_s=10 * REFRESH_TIMEOUT_S))
                if (hook := pipeline.node.settings.notify.url) is not None:
                    services.append(Webhook(hook.get_secret_value(), lambda: self.board.status, self._link).service)
                async with Supervisor(services, rng, on_change=events) as self._supervisor:
                    attach(pipeline)
                    yield
        finally:
            detach(pipeline)
            gate.refusals.flush()
            self.board.close()

    def _link(self) -> str:
        """The URL at which people reach this node; "" if it has no port."""
        member = self.board.state.members.get(self._pipeline.node.name)
        published = () if member is None else member.addresses
        address = next(iter((*published, *self.board.addresses)), None)
        scheme = "http" if self._access.tls is None else "https"
        return "" if address is None else f"{scheme}://{address}/"

    def _server_parts(self, gate: Gate, metrics: RequestMetrics) -> ServerParts:
        handlers, link = self.handlers(gate, metrics), self._node.link
        return ServerParts(
            handlers, self._access, gate, metrics, self._streams, link.take_voter, link.relays,
            members=lambda: len(self._pipeline.consensus.state.members),
        )  # fmt: skip

    def gate(self) -> Gate:
        """Create the gate that checks requests: signed calls are accepted from members whose keys are in the state."""
        consensus, node = self._pipeline.consensus, self._pipeline.node.name
        keys, cluster = MemberKeys(lambda: consensus.state, node), consensus.state.cluster_id
        return self._access.gate(
            wall,
            time.monotonic,
            verifier=Verifier(cluster, node, keys, since=wall()) if cluster else None,
            epoch=lambda: consensus.state.epoch,
            cluster=self._tokens,
        )

    def handlers(self, gate: Gate, metrics: RequestMetrics) -> Handlers:
        """The handlers of all routes, by route."""
        pipeline, facade = self._pipeline, self._facade
        elsewhere = Elsewhere(pipeline.node.name, self._node.link.calls)
        machines = NodeTable(facade, time.monotonic)
        handlers: Handlers = {
            **status_handlers(facade, metrics),
            **event_handlers(pipeline.journal, pipeline.router, self._streams),
            **cluster_handlers(facade, time.monotonic),
            **nodes_handlers(facade, elsewhere, machines),
            **curves_handlers(facade),
            **job_handlers(facade, elsewhere, self._streams),
            **model_handlers(facade, elsewhere, self._node.exchange.peers, time.monotonic),
            **admin_handlers(facade),
            **costs_handlers(self._renting, elsewhere),
            **promotion_handlers(pipeline),
            **distribution_handlers(pipeline),
            **training_handlers(pipeline),
            **session_handlers(gate, secrets.token_bytes),
            **advice_handlers(facade, self._forwarder.wrap, machines.rows),
            **self._games.handlers,
            **PlayApi(pipeline, self.play, self._games).handlers,
            **LearningApi(self.play, self._games).handlers,
            **NodeChampions(pipeline).handlers(self.moves),
            **self._node.mesh.handlers,
            **table_handlers(),
            **dashboard_handlers(),
        }
        return own_first(forwarded(handlers, self._forwarder, self._node.mesh.translations), self._node.mesh.life)

    async def _watch_peers(self, beat: Beat) -> None:
        async with PeerCalls(self._access.credentials.cluster, self._access.trust) as calls:
            await self._peers.run(calls, beat)

    def _services(self) -> list[ServiceStatus]:
        mine = [] if self._supervisor is None else self._supervisor.status().values()
        return [*self._pipeline.supervisor.status().values(), *mine]

    def _on_outcome(self, outcome: OutcomeLine) -> None:
        log(outcome)
        self._screen.show_outcome(outcome)

    def _note(self, text: str) -> None:
        self.board.note(text)
        self._screen.show_message(text)

    async def _keep_status(self, beat: Beat) -> None:
        async def refresh_status() -> None:
            await self.board.refresh(0.0 if self._screen.live else self.board.unasked_s)
            self._screen.show(self.board.status)

        interval_s = LIVE_REFRESH_S if self._screen.live else REFRESH_S
        await every(interval_s, refresh_status, timeout_s=REFRESH_TIMEOUT_S, beat=beat)


def external_syncs(pipeline: Pipeline) -> tuple[ExternalSync, ...]:
    """Create what backs this node up, if the settings name a folder."""
    exchange, root = pipeline.node.settings.exchange, pipeline.node.folder.root
    targets = (exchange.backup_folder,) if exchange.backup_folder is not None else ()
    role, clock = pipeline.node.role(EXTERNAL_SYNC_LEADER), pipeline.node.clock
    return tuple(ExternalSync(root, it.absolute(), exchange.backup_hours, role, clock) for it in targets)


def other_members(pipeline: Pipeline) -> dict[str, str]:
    """The names of the other members, by the first address of each."""
    members = pipeline.consensus.state.members.values()
    return {it.addresses[0]: it.node for it in members if it.addresses and it.node != pipeline.node.name}


def peer_watch(pipeline: Pipeline) -> PeerWatch:
    """Create the check that the configured peers are in this node's cluster."""
    node, consensus = pipeline.node.settings.node, pipeline.consensus
    return PeerWatch(node.node_id, strangers(node.peers, own_addresses(node)), lambda: consensus.state.cluster_id or "")


async def _until(
    pipeline: Pipeline, limits: NodeWish, stop: Stop, moved: asyncio.Event, removed: Coroutine[None, None, None]
) -> bool:
    """Wait until the node should stop; True if it should only restart because its address has changed.

    It stops on a signal, when time is up, after the last champion, when a critical service has failed, when its
    folder is gone, or when `removed` raises, because the node was removed from its cluster.
    """
    ends = [stop.requested.wait(), pipeline.supervisor.ended(), removed, folder_lost(pipeline.node.folder)]
    if limits.champions is not None:
        ends.append(_promoted_enough(pipeline, limits.champions))
    tasks = [asyncio.ensure_future(end) for end in ends]
    moving = asyncio.ensure_future(moved.wait())
    try:
        timeout_s = None if limits.minutes is None else 60 * limits.minutes
        done, _ = await asyncio.wait([*tasks, moving], timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()
        return done == {moving}
    finally:
        for task in (*tasks, moving):
            task.cancel()
        await asyncio.gather(*tasks, moving, return_exceptions=True)


async def _promoted_enough(pipeline: Pipeline, champions: int) -> None:
    """Wait until every configuration has had so many champions and the last ones are installed here."""
    consensus, games = pipeline.consensus, pipeline.node.settings.games
    while not all(promotions_of(consensus.state.learner(game)) >= champions for game in games):
        await consensus.changed(consensus.version, REFRESH_TIMEOUT_S)
    for _ in range(INSTALL_CHECKS_MAX):
        if await asyncio.to_thread(_installed, pipeline):
            return
        await asyncio.sleep(INSTALL_CHECK_S)


def _installed(pipeline: Pipeline) -> bool:
    for game in pipeline.node.settings.games:
        present = pipeline.node.installer.registry.production(ConfigKey.parse(game))
        if present is None or present.sha256 != pipeline.consensus.state.learner(game).champion:
            return False
    return True


def killing(pipeline: Pipeline) -> Callable[[], None]:
    """Create what a second signal calls: it kills all running jobs, whose end the stopping pipeline waits for."""
    tasks: set[asyncio.Task[None]] = set()

    async def kill(child: Child) -> None:
        await child.stop(0.0)

    def kill_all() -> None:
        children = (running.child for running in pipeline.node.jobs.running.values())
        tasks.update(asyncio.ensure_future(kill(child)) for child in children if child is not None)

    return kill_all


def log(outcome: OutcomeLine) -> None:
    """Write an outcome to the node's log."""
    level = logging.ERROR if outcome.weight == "trouble" else logging.INFO
    names = (("game", outcome.game), ("job", outcome.job), ("node", outcome.node))
    where = "".join(f" {name}={value}" for name, value in names if value)
    call = next((call for kind, call in CALLS.items() if (outcome.job or "").startswith(f"{kind}-")), None)
    fields = {} if call is None else {"call": call}
    logger.log(level, "%s%s: %s", outcome.event, where, outcome.text, extra={"fields": fields})


def sources_of(settings: Settings) -> Mapping[str, str]:
    """Where settings come from when that was not recorded, by path: `default`, or `said` for any other value."""
    usual = Settings()
    return {path: DEFAULT if value_at(settings, path) == value_at(usual, path) else "said" for path in catalog()}
