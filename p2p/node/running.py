"""Runs a node with its HTTP server, in the foreground or beside other code.

    code = await run_node(settings, NodeRunOptions(minutes=30), display)
    async with run_embedded_node(settings) as node: ...

`ringrift loop` and `ringrift-p2p` both use `run_node`. It shows what happens on a display, and stops on a signal or at
a limit. After a first signal the jobs stop cleanly and return to the queue; a second one kills them.
"""

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, replace

from managers.local_node import LocalNode
from managers.pipeline import EVERYTHING, Pipeline
from managers.report.learning.champion_strength import FinalTestWait, RatingWait, describe_champions
from managers.report.status_cache import StatusCache
from managers.state.commands import Join, RequestFinalTests
from managers.state.ports import JobProcess
from managers.state.reducers.counters import count_promotions
from p2p.api.port_security import load_listener_security
from p2p.auth.node_key import NodeKey
from p2p.membership.join.bootstrap import BootstrapResult
from p2p.membership.join.stored_membership import NodeFactStore
from p2p.node.data_folder import raise_when_folder_lost
from p2p.node.display import NodeDisplay, NullDisplay
from p2p.node.http_server import NodeHttpServer
from p2p.node.joining import JoinContext, join_or_found_cluster
from p2p.node.monitoring.coordination_log import add_log_secrets
from p2p.node.orchestrator import Node, run_node_without_http
from p2p.node.shutdown_signals import ShutdownState, handle_stop_signals, preemption_signals
from p2p.node.systemd import report_to_systemd
from ringrift_core.config.environment import copy_environment
from ringrift_core.config.loading import DEFAULT
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_catalog import all_settings, get_setting
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.system.wall_clock import wall_clock

Record = Callable[[int], Awaitable[Join]]
CHANGE_S = 30.0  # the limit for one wait for a change of the state
INSTALL_CHECK_S = 1.0  # the time between two checks whether the last champion is installed
INSTALL_CHECKS_MAX = 60
RATING_CHECK_S = 1.0  # the time between two checks whether the last champion is rated
THREADS_MAX = 64  # DNS lookups share threads with disk access, and each holds one for as long as DNS is silent
NO_PORTS = {"port": 0, "metrics_port": 0, "health_port": 0}  # only the Unix socket is open
FINAL_TESTS_SHARE = 0.1  # the newest nets are tested when this share of a timed run is left
FINAL_TESTS_RETRY_S = 5.0

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NodeRunOptions:
    """When the node stops automatically (None: never), and whether it needs its port."""

    minutes: float | None = None
    champions: int | None = None  # stop when every configuration has had this many champions
    must_listen: bool = False  # True: a port that is taken is an error, and port 0 picks a free one
    # Runs beside the node, which stops when it returns. It must return after a stop signal, but may finish work first.
    companion: Callable[[Node, ShutdownState, NodeDisplay], Coroutine[None, None, None]] | None = None
    stopped_at: float | None = None  # the unix time at which another process will stop the node
    tests_newest: bool = False  # request the final tests at the start
    until_tested: bool = False  # stop when the nets that are untested at the start have their results

    @property
    def seconds_left(self) -> float | None:
        """The time until a timed run ends."""
        if self.minutes is not None:
            return 60 * self.minutes
        return None if self.stopped_at is None else self.stopped_at - wall_clock()

    def after(self, seconds: float) -> "NodeRunOptions":
        """Return the same limits with `seconds` less time, for a restart of the node."""
        return self if self.minutes is None else replace(self, minutes=max(0.0, self.minutes - seconds / 60))


class StoppedBeforeJoinError(RingriftError):
    """A signal stopped the node before it had joined a cluster."""


async def await_unless_stopped[T](work: Coroutine[None, None, T], stop: ShutdownState) -> T:
    """Return the result of `work`. Raise StoppedBeforeJoinError if the node is told to stop first."""
    work_task = asyncio.ensure_future(work)
    stop_task = asyncio.ensure_future(stop.requested.wait())
    try:
        await asyncio.wait({work_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
        if not work_task.done():
            raise StoppedBeforeJoinError("stopping")
        return work_task.result()
    finally:
        for task in (work_task, stop_task):
            task.cancel()
        await asyncio.gather(work_task, stop_task, return_exceptions=True)


async def run_node(
    settings: Settings, wish: NodeRunOptions, screen: NodeDisplay, provenance: Mapping[str, str] | None = None
) -> int:
    """Run a node until a signal or one of the limits in `wish`, and return the exit code.

    `provenance` says where each setting comes from; without it only defaults are recognised. Raise RingriftError if the
    node fails.
    """
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS_MAX))
    stop = ShutdownState()
    environment = copy_environment()
    async with report_to_systemd(environment, screen) as display:
        with handle_stop_signals(stop, display, preemption_signals(environment)):
            await _run_until_stopped(stop, settings, wish, display, provenance)
    return stop.exit_code


async def _run_until_stopped(
    stop: ShutdownState,
    settings: Settings,
    limits: NodeRunOptions,
    display: NodeDisplay,
    provenance: Mapping[str, str] | None,
) -> None:
    """Run a node until it ends or should stop. Restart it whenever its address has changed."""
    access = await asyncio.to_thread(load_listener_security, settings.node, copy_environment())
    access.reloader.listeners.append(lambda: add_log_secrets(access.credentials.secret_texts()))
    stop.reload = access.reloader.request_reload

    async def arrive(
        node: NodeSettings, facts: NodeFactStore, key: NodeKey, record: Record, last_failure: str
    ) -> BootstrapResult:
        tls = access.client_tls
        must_listen = limits.must_listen
        context = JoinContext(node, access, facts, key, record, wall_clock, tls, must_listen, last_failure)
        return await await_unless_stopped(join_or_found_cluster(context, display.show_message), stop)

    sources = infer_setting_sources(settings) if provenance is None else provenance
    started_at = time.monotonic()
    restart = True
    with suppress(StoppedBeforeJoinError):
        async with access.reloader.poll_in_background():
            while restart:
                async with run_node_without_http(settings, arrive=arrive, tls=access.client_tls) as node:
                    display.show_message(_format_start_message(node.local))
                    for note in node.settings_sync.start_notes():
                        display.show_message(f"note: {note}")
                    stop.kill_now = make_job_killer(node.local)
                    server = NodeHttpServer(node, access, display, sources)
                    remaining_limits = limits.after(time.monotonic() - started_at)
                    restart = await serve_until_stopped(server, remaining_limits, stop)
                    if limits.champions is not None and not restart:
                        for line in describe_champions(server.board.status):
                            display.show_message(line)


@asynccontextmanager
async def run_embedded_node(settings: Settings, *, duty: frozenset[str] = EVERYTHING) -> AsyncIterator[Pipeline]:
    """Run a node beside other code of this process until the block ends; it opens no port but its Unix socket.

    With a new folder it is a single-node cluster. `duty`: see `run_node_without_http`. Raises the RingriftError with
    which the node or the block fails.
    """
    access = await asyncio.to_thread(load_listener_security, settings.node, copy_environment())
    async with (
        access.reloader.poll_in_background(),
        run_node_without_http(settings, duty=duty, tls=access.client_tls) as node,
    ):
        server = NodeHttpServer(node, access, NullDisplay(), infer_setting_sources(settings))
        async with server.serving(node.local.settings.node.model_copy(update=NO_PORTS)):
            yield node.pipeline


async def serve_until_stopped(server: NodeHttpServer, limits: NodeRunOptions, stop: ShutdownState) -> bool:
    """Serve a running node until it should stop. Return True if it should only restart."""
    node = server.node
    settings = server.node.local.settings.node
    async with server.serving(settings, must_listen=limits.must_listen):
        restart = await _wait_for_stop(server, limits, stop)
        if stop.is_preempted(spot=settings.spot):
            await node.lifecycle.hand_over_on_preemption(stop.at_once)
        return restart


async def _wait_for_stop(server: NodeHttpServer, limits: NodeRunOptions, stop: ShutdownState) -> bool:
    """Wait until the node should stop. Return True if it should only restart because its address has changed.

    It stops on a signal, when time is up, after the last champion, when a critical service has failed, when its
    folder is gone, or when it was removed from its cluster.
    """
    node = server.node
    stop_causes = [
        stop.requested.wait() if limits.companion is None else limits.companion(node, stop, server.display),
        node.pipeline.supervisor.ended(),
        node.lifecycle.raise_when_removed(),
        raise_when_folder_lost(node.local.folder),
    ]
    if limits.champions is not None:
        stop_causes.append(_wait_for_rated_champions(node.local, server.board, limits.champions))
    if (seconds_left := limits.seconds_left) is not None:
        stop_causes.append(_request_final_tests(node.local, seconds_left))
    if limits.tests_newest:
        stop_causes.append(_request_final_tests(node.local, 0.0))
    if limits.until_tested:
        stop_causes.append(_wait_until_over(FinalTestWait(server.board.status), server.board))
    tasks = [asyncio.ensure_future(cause) for cause in stop_causes]
    address_change = asyncio.ensure_future(node.addresses.moved.wait())
    try:
        timeout_s = None if limits.minutes is None else 60 * limits.minutes
        done, _ = await asyncio.wait([*tasks, address_change], timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
        for task in done:
            task.result()  # raises the error of a failed task
        return done == {address_change}
    finally:
        for task in (*tasks, address_change):
            task.cancel()
        await asyncio.gather(*tasks, address_change, return_exceptions=True)


async def _request_final_tests(node: LocalNode, seconds_left: float) -> None:
    """Have the newest nets tested shortly before a timed run ends. Never returns, since that would stop the node."""
    await asyncio.sleep((1 - FINAL_TESTS_SHARE) * seconds_left)
    while not node.state.is_guest(node.name):
        try:
            await node.write(RequestFinalTests())
            break
        except RingriftError as error:
            logger.warning("could not request the final tests, and will try again: %s", error)
            await asyncio.sleep(FINAL_TESTS_RETRY_S)
    await asyncio.Future()


async def _wait_for_rated_champions(node: LocalNode, board: StatusCache, champions: int) -> None:
    """Wait until the goal of champions is reached, and then for their ratings unless something blocks those."""
    await _wait_for_champion_goal(node, champions)
    await board.refresh()
    await _wait_until_over(RatingWait(board.status), board)
    await _wait_for_champion_goal(node, champions)  # a champion that was promoted meanwhile must be installed too


async def _wait_until_over(wait: RatingWait | FinalTestWait, board: StatusCache) -> None:
    while not wait.is_over(board.status):
        await asyncio.sleep(RATING_CHECK_S)
        await board.refresh(RATING_CHECK_S)


async def _wait_for_champion_goal(node: LocalNode, champions: int) -> None:
    """Wait until every configuration has had this many champions, and the latest ones are installed here."""
    consensus = node.consensus
    while not all(count_promotions(consensus.state.learner(game)) >= champions for game in _champion_goal_games(node)):
        await consensus.changed(consensus.version, CHANGE_S)
    for _ in range(INSTALL_CHECKS_MAX):
        if await asyncio.to_thread(_are_champions_installed, node):
            return
        await asyncio.sleep(INSTALL_CHECK_S)


def _active_games(node: LocalNode) -> tuple[str, ...]:
    return tuple(game for game in node.games if game not in node.settings.paused_games)


def _champion_goal_games(node: LocalNode) -> tuple[str, ...]:
    """Return the games that count for `--champions`. Pausing all of them does not end the run."""
    return _active_games(node) or node.games


def _format_start_message(node: LocalNode) -> str:
    games = ", ".join(_active_games(node))
    activity = f"training {games}" if games else "all games are paused"
    return f"{activity} in {node.folder.root}; press Ctrl-C to stop"


def _are_champions_installed(node: LocalNode) -> bool:
    for game in _champion_goal_games(node):
        installed = node.installer.registry.production(ConfigKey.parse(game))
        if installed is None or installed.sha256 != node.state.learner(game).champion:
            return False
    return True


def make_job_killer(node: LocalNode) -> Callable[[], None]:
    """Create the callback for a second signal. It kills the running jobs, for which the shutdown is waiting."""
    tasks: set[asyncio.Task[None]] = set()

    async def kill(child: JobProcess) -> None:
        await child.stop(0.0)

    def kill_all() -> None:
        children = (running.child for running in node.jobs.running.values())
        tasks.update(asyncio.ensure_future(kill(child)) for child in children if child is not None)

    return kill_all


def infer_setting_sources(settings: Settings) -> Mapping[str, str]:
    """Guess the source of each setting, by path: `default`, or `said` if the value differs from the default."""
    defaults = Settings()
    return {
        path: DEFAULT if get_setting(settings, path) == get_setting(defaults, path) else "said"
        for path in all_settings()
    }
