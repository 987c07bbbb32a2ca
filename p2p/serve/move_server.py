"""Puts the move server together, with its health probes, and runs it until a signal stops it.

It listens only after a worker has started and the champions are loaded, so no request gets a weaker player because of
a restart. On shutdown it stops listening, finishes open requests, and exits.
"""

import asyncio
import logging
import resource
import signal
import socket
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Literal

import numpy as np
from aiohttp import web
from pydantic import BaseModel, ValidationError

from managers.runtime.condition import Condition, ConditionChange, ConditionRegistry, Severity
from managers.runtime.duties import DutyRegistry, DutyStatus
from managers.runtime.every import every
from managers.runtime.service import Beat, Service
from managers.runtime.supervisor import Supervisor
from managers.serving.move_workers import PENDING_MAX, MoveWorkerPool
from p2p.api.openapi import openapi_json
from p2p.api.probes import livez_readyz_handlers
from p2p.api.public.moves import ai_move_handlers
from p2p.api.public.routes import MOVE_ROUTES, PROBE_ROUTES
from p2p.api.request_metrics import METRICS_TYPE
from p2p.api.route_spec import GAME_BYTES_MAX, get
from p2p.api.schemas.responses import OpenApiResponse
from p2p.api.server import MONITORING_LIMITS, bind_tcp_socket, build_route_defs, describe_bind_error
from p2p.auth.principals import EVERYBODY
from p2p.node.shutdown_signals import handle_sighup
from p2p.node.systemd import SystemdNotifier
from p2p.notify.notifier import StandaloneSenderPolicy, build_notify_service
from p2p.serve.admission import ServeRequestGuard
from p2p.serve.champion_cache import ChampionCache
from p2p.serve.champion_sources import DOWNLOAD_S, ChampionUpstream, FolderChampionSource, NodeChampionSource
from p2p.serve.champion_updater import FOLLOWING, ChampionUpdater
from p2p.serve.credentials import ServeCredentials
from p2p.serve.metrics import ServeMetrics
from p2p.serve.options import ServeOptions
from p2p.serve.web_game import WebGameApi
from p2p.transport.server.connection_acceptor import ConnectionAcceptor, create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import error_middleware
from p2p.transport.server.json_io import Handlers, json_response, raw_json_response
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.config.address_parsing import is_loopback_host
from ringrift_core.config.environment import MOVE_PRECISION, ConfigError, read_secret, read_variable
from ringrift_core.config.settings_sections import NotifySettings
from ringrift_core.errors import StorageError
from ringrift_core.serving.schemas import MS_MAX

FILES_S = 1.0  # interval between checks of the champions' files
FOLLOW_S = 5.0  # interval between polls of the cluster
WARM_START_S = 15.0  # how long a server with saved champions waits for newer ones before it listens
REFRESH_TIMEOUT_S = 3600.0
POLL_S = 0.1  # polling interval while the server starts or stops
DRAIN_S = MS_MAX / 1000 + 5.0  # time for open requests to finish at shutdown
NOTIFY_VARIABLE = "RINGRIFT_SERVE_NOTIFY_URL"
BACKLOG = 1024
SIGNALS = (signal.SIGINT, signal.SIGTERM)
SPARE_FILES = 256  # this many file handles are reserved for uses other than connections

logger = logging.getLogger(__name__)


class ServeHealth(BaseModel):
    """Whether the server answers requests, and what needs attention."""

    healthy: bool
    status: Literal["healthy", "unhealthy"]  # repeats `healthy` for the web game
    workers: int  # workers that are accepting requests
    problems: list[str]
    conditions: tuple[Condition, ...] = ()
    duties: tuple[DutyStatus, ...] = ()


ROUTES = (
    *MOVE_ROUTES,
    *PROBE_ROUTES,
    get("/health", "whether the server is accepting requests; 503 if not", ServeHealth, EVERYBODY),
    get("/metrics", "for Prometheus, as text", None),
    get("/openapi.json", "a description of this server's routes, in OpenAPI 3.1 format", OpenApiResponse, EVERYBODY),
)


class MoveServer:
    """Wires up a move server. The constructor reads the files that the options name, and starts nothing."""

    def __init__(self, options: ServeOptions, environment: Mapping[str, str]) -> None:
        read_variable(MOVE_PRECISION, environment)  # refuses a wrong value here rather than in every worker
        self._options = options
        self._workers = MoveWorkerPool(options.workers, device=options.device)
        self._clock = time.time  # noqa: TID251 - the composition root
        self._conditions = ConditionRegistry(self._clock)
        self._conditions.add_listener(_log_condition_change)
        self._duties = DutyRegistry(self._conditions, self._clock)

        self._champions = ChampionCache(options.cache_folder, self._workers)
        self._conditions.add_source(self._champions.conditions)
        self._conditions.add_source(self._champions.strength_conditions)
        self.access = ServeCredentials(options, environment)
        self._conditions.add_source(lambda: self.access.conditions(self._clock()))
        sources = _build_champion_sources(options, self.access)
        self._updater = ChampionUpdater(sources, self._champions, self._duties) if sources else None
        if self._updater is not None:
            self._conditions.add_source(self._updater.conditions)

        self._metrics = ServeMetrics(
            self._workers, self._champions, self._list_problems, self._conditions, self._duties
        )
        self._notifiers = _build_notifiers(options, environment, self._conditions, self._clock)
        self._web_game = WebGameApi(self._workers, self._champions, self._metrics, self._clock, options.search_s_max)
        self._conditions.add_source(self._web_game.overload.conditions)
        web_game_paths = [route.split()[1] for route in self._web_game.handlers]
        self._guard = ServeRequestGuard(ROUTES, web_game_paths, options, self._metrics)
        if options.tokens is not None:
            self.access.watch_token_file(options.tokens, self._guard)
        self._tls = self.access.tls
        self._openapi = openapi_json(ROUTES, "RingRift moves")
        self._has_started = False
        self.probes = livez_readyz_handlers(self._get_unready_reason)

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[str]:
        """Serve until the block ends, and yield the URL. Raise StorageError if the port or the workers are unusable."""
        new_rng = np.random.default_rng
        async with self.access.reloader.poll_in_background(), Supervisor([self._workers.service], new_rng()):
            while not self._workers.pids:
                if self._workers.failures >= self._workers.count:
                    raise StorageError("the workers failed to start; see the errors above")
                await asyncio.sleep(POLL_S)
            await self._load_champions()
            async with Supervisor(self._background_services(), new_rng()), self._accept_connections() as url:
                self._has_started = True
                yield url

    @asynccontextmanager
    async def _accept_connections(self) -> AsyncIterator[str]:
        listener = await self._bind_socket()
        refusals = RefusalLog(time.monotonic)
        connections_max = min(2 * PENDING_MAX * self._workers.count, _raise_open_file_limit() - SPARE_FILES)
        limits = ConnectionLimits(total=connections_max, per_site=min(connections_max, 2 * self._options.open_max))
        runner = create_limited_runner(self._build_app(), limits, refusals)
        await runner.setup()

        host = self._options.host
        port = listener.getsockname()[1]
        scheme = "https" if self._tls else "http"
        url_host = f"[{host}]" if ":" in host else host
        try:
            async with ConnectionAcceptor(runner, listener, limits, refusals, self._tls):
                yield f"{scheme}://{url_host}:{port}"

            # No new connections are accepted now. Give the open requests time to finish.
            self._guard.is_closing = True
            with suppress(TimeoutError):
                async with asyncio.timeout(DRAIN_S):
                    while self._workers.open_requests:  # noqa: ASYNC110 - once, at the end
                        await asyncio.sleep(POLL_S)
        finally:
            await runner.cleanup()

    async def _bind_socket(self) -> socket.socket:
        host = self._options.host
        port = self._options.port
        try:
            listener = await bind_tcp_socket(host, port)
        except OSError as error:
            reason = describe_bind_error(error)
            raise StorageError(f"{host}:{port} cannot be used ({reason}); choose another --port") from error
        listener.listen(BACKLOG)
        return listener

    def _build_app(self) -> web.Application:
        handlers = {
            **ai_move_handlers(self._workers, self._champions),
            **self.probes,
            "GET /health": self._handle_health,
            "GET /metrics": self._handle_metrics,
            "GET /openapi.json": self._handle_openapi,
        }
        app = web.Application(middlewares=[self._guard.middleware], client_max_size=GAME_BYTES_MAX)
        app.add_routes(
            web.route(spec.method, spec.pattern, handlers[f"{spec.method} {spec.pattern}"]) for spec in ROUTES
        )
        for route, handler in self._web_game.handlers.items():
            method, path = route.split()
            app.router.add_route(method, path, handler)
        return app

    # ---- routes that nodes handle differently ----

    async def _handle_health(self, _request: web.Request) -> web.Response:
        worker_count = len(self._workers.pids)
        conditions = self._conditions.refresh()  # a champion may have taken over since the last poll
        health = ServeHealth(
            healthy=worker_count > 0,
            status="healthy" if worker_count else "unhealthy",
            workers=worker_count,
            problems=self._list_problems(),
            conditions=conditions,
            duties=self._duties.statuses,
        )
        return json_response(health, 200 if health.healthy else 503)

    def _get_unready_reason(self) -> str:
        if not self._has_started:
            return "starting workers and loading champions"
        if self._guard.is_closing:
            return "shutting down"
        return "" if self._workers.pids else "no worker is running"

    async def _handle_metrics(self, _request: web.Request) -> web.Response:
        return web.Response(body=self._metrics.render(), headers={"Content-Type": METRICS_TYPE})

    async def _handle_openapi(self, _request: web.Request) -> web.Response:
        return raw_json_response(self._openapi)

    def _list_problems(self) -> list[str]:
        """List the problems as text. A failed champion update is listed at once, even before its duty is overdue."""
        follow_problem = "" if self._updater is None else self._updater.problem
        problems = [follow_problem]
        for condition in self._conditions.active:
            is_duplicate = bool(follow_problem) and condition.subject == FOLLOWING.name
            if condition.severity is not Severity.INFO and not is_duplicate:
                problems.append(condition.summary)
        return [problem for problem in problems if problem]

    # ---- keeping up to date ----

    def _background_services(self) -> list[Service]:
        async def follow(_beat: Beat) -> None:
            interval_s = FOLLOW_S if self._options.node_urls else FILES_S
            await every(interval_s, self._refresh_champions, timeout_s=REFRESH_TIMEOUT_S)

        return [Service(name="FOLLOW", run=follow), self._conditions.service, *self._notifiers]

    async def _load_champions(self) -> None:
        """Load the saved champions, then the current ones; a source that hangs delays the start only for a while."""
        if self._updater is None:
            return
        await self._champions.restore()
        try:
            async with asyncio.timeout(WARM_START_S if self._champions.digests else DOWNLOAD_S):
                await self._updater.refresh()
        except TimeoutError:
            logger.warning("%s is slow to respond; starting without its latest champions", self._options.follow[0])

    async def _refresh_champions(self) -> None:
        if self._updater is not None:
            await self._updater.refresh()


async def serve(options: ServeOptions, environment: Mapping[str, str]) -> None:
    """Run a server until a signal stops it. Raise ConfigError or StorageError if it cannot start."""
    server = MoveServer(options, environment)
    task = asyncio.current_task()
    assert task is not None, "this is a coroutine"
    if options.tokens is not None and options.tls is None and not is_loopback_host(options.host):
        logger.warning("tokens are sent in plain text; use --tls-cert and --tls-key, or a proxy with TLS")

    loop = asyncio.get_running_loop()
    stop = asyncio.Event()
    systemd = SystemdNotifier(environment.get("NOTIFY_SOCKET", ""), environment.get("WATCHDOG_USEC", ""))

    # A signal cancels the start-up. Once the server is ready, it begins a clean shutdown instead.
    for number in SIGNALS:
        loop.add_signal_handler(number, task.cancel)
    with (
        handle_sighup(server.access.reloader.request_reload, stop.set),
        suppress(asyncio.CancelledError),  # a signal before the server is ready
    ):
        async with serve_health_probes(server.probes, options.host, options.probe_port), server.serving() as url:
            for number in SIGNALS:
                loop.add_signal_handler(number, stop.set)
            logger.info("serving moves at %s", url)
            systemd.notify("READY=1")
            watchdog_task = asyncio.create_task(systemd.send_watchdog_pings())
            await stop.wait()
            watchdog_task.cancel()
            systemd.notify("STOPPING=1")
            logger.info("finishing in-flight requests, then stopping")


@asynccontextmanager
async def serve_health_probes(handlers: Handlers, host: str, port: int | None) -> AsyncIterator[None]:
    """Serve the probes on `--probe-port` over plain HTTP until the block ends, unless `port` is None.

    It is open even while the server compiles, loads champions or drains.
    A port in use is only a warning: the container image sets the option, and several containers may share the host's
    network.
    """
    async with AsyncExitStack() as stack:
        if port is not None:
            try:
                listener = stack.enter_context(await bind_tcp_socket(host, port))
            except OSError as error:
                reason = describe_bind_error(error)
                logger.warning("port %d cannot be used (%s); choose another --probe-port", port, reason)
            else:
                app = web.Application(middlewares=[error_middleware])
                refusals = RefusalLog(time.monotonic)
                app.add_routes(build_route_defs(handlers))
                runner = create_limited_runner(app, MONITORING_LIMITS, refusals)
                await runner.setup()
                stack.push_async_callback(runner.cleanup)
                await stack.enter_async_context(ConnectionAcceptor(runner, listener, MONITORING_LIMITS, refusals, None))
        yield


def _build_champion_sources(options: ServeOptions, access: ServeCredentials) -> list[ChampionUpstream]:
    if options.node_urls:
        return [NodeChampionSource(url, access.credentials, access.trust) for url in options.node_urls]
    return [FolderChampionSource(Path(folder)) for folder in options.follow]


def _build_notifiers(
    options: ServeOptions, environment: Mapping[str, str], conditions: ConditionRegistry, clock: Callable[[], float]
) -> list[Service]:
    if (text := read_secret(NOTIFY_VARIABLE, environment)) is None:
        return []
    try:
        urls = NotifySettings.model_validate({"urls": text}).webhook_urls.values()
    except ValidationError:  # its text would show the secret
        raise ConfigError(f"{NOTIFY_VARIABLE} is invalid; use http:// or https:// URLs, separated by commas") from None
    receivers = {f"{NOTIFY_VARIABLE}[{index}]": url for index, url in enumerate(urls)}
    sender = StandaloneSenderPolicy(f"serve@{socket.gethostname()[:50]}:{options.port}", lambda: "")
    return [build_notify_service(receivers, sender, conditions, clock)]


def _log_condition_change(transition: ConditionChange) -> None:
    condition = transition.condition
    if transition.is_active:
        level = logging.WARNING if condition.needs_attention else logging.INFO
        logger.log(level, "%s: %s", condition.type, condition.summary)
    else:
        logger.info("%s is resolved", condition.type)


def _raise_open_file_limit() -> int:
    """Raise the limit of open files as far as this process may, and return it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        soft = hard
    return 1 << 20 if soft == resource.RLIM_INFINITY else max(soft, 2 * SPARE_FILES)
