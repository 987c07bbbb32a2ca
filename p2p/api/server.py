"""Builds a node's aiohttp application, and serves it on the Unix socket, the main port and monitoring ports.

    async with serve_on_listeners(deps, node, show, must_listen=True) as listeners: ...

The auth middleware checks every request. Clients of the Unix socket are admins. TCP ports also have connection limits,
and TLS if it is configured.
"""

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from aiohttp import web

from managers.runtime.condition import Condition, ConditionType, Severity
from p2p.api.auth_middleware import AuthDependencies, auth_middleware
from p2p.api.openapi import openapi_json
from p2p.api.port_security import ListenerSecurity
from p2p.api.request_metrics import RequestMetrics, request_count_middleware
from p2p.api.route_spec import Route
from p2p.api.routes import ROUTES
from p2p.api.sse_streams import EventStreams
from p2p.transport.relay_client import RelayClient
from p2p.transport.server.connection_acceptor import (
    ConnectionAcceptor,
    ConnectionHandler,
    create_limited_runner,
    raise_open_file_limit,
)
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.error_responses import error_middleware
from p2p.transport.server.json_io import Handlers, raw_json_response
from p2p.transport.socket_path import make_socket_path, remove_socket_record, write_socket_record
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.errors import InvariantError, StorageError

# The largest limit of any route; the auth middleware enforces the limit of each route
BODY_BYTES_MAX = max(route.body_bytes_max for route in ROUTES)
CLOSE_S = 2.0  # how long responses in progress may take at shutdown
BACKLOG = 1024  # all members connect to a new leader at the same time
RESOLVE_S = 10.0  # time limit for resolving the name in node.host
LIMITS = ConnectionLimits()
MONITORING_LIMITS = ConnectionLimits(total=64, per_site=16)
MONITORING_PORTS = ("metrics_port", "health_port")
ShowMessage = Callable[[str], None]


def build_node_app(
    handlers: Handlers, auth: AuthDependencies, metrics: RequestMetrics, *, aliased: bool = False
) -> web.Application:
    """Build an application with these handlers. With `aliased`, it has only the routes of the monitoring ports."""
    count_requests = request_count_middleware(metrics)
    check_auth = auth_middleware(auth)
    middlewares = [count_requests, error_middleware, check_auth]
    app = web.Application(middlewares=middlewares, client_max_size=BODY_BYTES_MAX)
    routes = [route for route in ROUTES if route.aliased] if aliased else ROUTES
    app.add_routes(build_route_defs(handlers, routes))
    return app


def build_route_defs(handlers: Handlers, routes: Iterable[Route] = ROUTES) -> list[web.RouteDef]:
    """Return the aiohttp definitions of all routes that have a handler.

    Raises InvariantError for a handler without a route.
    """
    route_names = {f"{route.method} {route.pattern}" for route in ROUTES}
    if unknown := sorted(handlers.keys() - route_names):
        raise InvariantError(f"no route is called {', '.join(unknown)}")

    definitions = []
    for route in routes:
        handler = handlers.get(f"{route.method} {route.pattern}")
        if handler is None:
            continue
        if route.method == "GET":
            definitions.append(web.get(route.pattern, handler))  # also serves HEAD
        else:
            definitions.append(web.route(route.method, route.pattern, handler))
    return definitions


def openapi_handlers(public_url: str | None = None) -> Handlers:
    """Return the handler of `/openapi.json`, which describes the route table."""
    document: str | None = None

    async def openapi(_request: web.Request) -> web.Response:
        nonlocal document
        if document is None:
            document = await asyncio.to_thread(openapi_json, url=public_url)
        return raw_json_response(document)

    return {"GET /openapi.json": openapi}


@dataclass(frozen=True, slots=True)
class ServerDependencies:
    """The handlers that the listeners serve, and the settings that protect them."""

    handlers: Handlers
    security: ListenerSecurity
    auth: AuthDependencies
    metrics: RequestMetrics
    streams: EventStreams | None = None  # closed before the listeners
    accept_voter: ConnectionHandler | None = None  # gets connections of other voters to the main port
    relays: RelayClient | None = None  # passes relayed connections to the main port
    members: Callable[[], int] = lambda: 0  # returns the size of the cluster


@dataclass(frozen=True, slots=True)
class BoundEndpoints:
    """Where a node listens."""

    socket: Path
    addresses: tuple[str, ...]  # HOST:PORT, the main port first
    port: int | None  # the main port; None if it is not open
    conditions: tuple[Condition, ...] = ()  # ports that are configured but could not be opened


@asynccontextmanager
async def serve_on_listeners(
    deps: ServerDependencies, node: NodeSettings, show: ShowMessage, *, must_listen: bool = False
) -> AsyncIterator[BoundEndpoints]:
    """Serve HTTP until the block ends.

    `show` gets a message for each port, with its URL or the reason why it is not open.

    With `must_listen`, `node.port` 0 picks a free port, and StorageError is raised if the main port cannot be opened.
    Without it, `node.port` 0 opens no port, and the node continues if the port cannot be opened.
    """
    folder = node.data_dir.absolute()
    path = await asyncio.to_thread(make_socket_path, folder)
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(_serve_unix_socket(deps, path))
        port = await _open_main_port(stack, deps, node, show, must_listen=must_listen)
        opened_ports = {"port": port}
        for name in MONITORING_PORTS:
            opened_ports[name] = await _open_monitoring_port(stack, deps, node, name, show)
        addresses = [_format_address(node.host, number) for number in opened_ports.values() if number is not None]

        if deps.streams is not None:
            stack.push_async_callback(deps.streams.close)
        await asyncio.to_thread(write_socket_record, folder, path)
        try:
            yield BoundEndpoints(path, tuple(addresses), port, tuple(_unavailable_port_conditions(node, opened_ports)))
        finally:
            await asyncio.to_thread(remove_socket_record, folder, path)


@asynccontextmanager
async def _serve_unix_socket(deps: ServerDependencies, path: Path) -> AsyncIterator[None]:
    """Serve on the Unix socket, replacing one that a killed node has left.

    No running node can own the old socket: this process holds the lock on the folder's log.
    """
    app = build_node_app(deps.handlers, deps.auth, deps.metrics)
    runner = web.AppRunner(app, access_log=None, shutdown_timeout=CLOSE_S)
    await runner.setup()
    try:
        try:
            await web.UnixSite(runner, path, backlog=BACKLOG).start()
        except OSError as error:
            text = f"{path}: the node cannot listen on this socket ({error.strerror}); remove the file"
            raise StorageError(text) from error
        yield
    finally:
        await runner.cleanup()


def _unavailable_port_conditions(node: NodeSettings, opened_ports: Mapping[str, int | None]) -> Iterator[Condition]:
    """Yield a condition for each configured port that could not be opened.

    A default port is often taken by another node on the machine, so only a port that the user chose is a warning.
    """
    for name, port in opened_ports.items():
        configured_port = getattr(node, name)
        if port is None and configured_port:
            yield Condition(
                type=ConditionType.PORT_UNAVAILABLE,
                severity=Severity.INFO
                if configured_port == NodeSettings.model_fields[name].default
                else Severity.WARNING,
                message=f"port {configured_port} could not be opened",
                remedy=f"set node.{name} to a free port or to 0, and restart the node",
                node=node.node_id,
                subject=name,
            )


async def _open_main_port(
    stack: AsyncExitStack, deps: ServerDependencies, node: NodeSettings, show: ShowMessage, *, must_listen: bool
) -> int | None:
    """Open the main port, which serves all routes. Returns None if it is not opened."""
    if node.port == 0 and not must_listen:
        show(
            "node.port is 0, so the main port is disabled: everything except health, status and metrics is "
            "served only on the socket in the data folder"
        )
        return None

    try:
        listener = await bind_tcp_socket(node.host, node.port)
    except OSError as error:
        reason = f"{_format_address(node.host, node.port)} cannot be used ({describe_bind_error(error)})"
        if must_listen:
            raise StorageError(
                f"{reason}: another node or `ringrift loop` may be using it (check with `ringrift status`); stop "
                "it, or choose another --port (node.port)"
            ) from error
        show(f"{reason}: set node.port; the training loop works without this port")
        return None

    raise_open_file_limit()
    await stack.enter_async_context(_serve_tcp(deps, listener, LIMITS, aliased=False))
    port: int = listener.getsockname()[1]
    public_note = "" if node.public_url is None else f"; its public address is {node.public_url}"
    show(f"{_format_url(deps, node.host, port)} has the dashboard (/dashboard) and the API{public_note}")
    return port


async def _open_monitoring_port(
    stack: AsyncExitStack, deps: ServerDependencies, node: NodeSettings, name: str, show: ShowMessage
) -> int | None:
    """Open a monitoring port, which serves only `/health`, `/status` and `/metrics`.

    Returns None if it is not opened.
    """
    port: int = getattr(node, name)
    if port == 0:
        show(f"node.{name} is 0: this port is disabled")
        return None
    try:
        listener = await bind_tcp_socket(node.host, port)
    except OSError as error:
        reason = f"port {port} cannot be used ({describe_bind_error(error)})"
        show(f"{reason}: set node.{name}; the training loop works without this port")
        return None
    await stack.enter_async_context(_serve_tcp(deps, listener, MONITORING_LIMITS, aliased=True))
    show(f"{_format_url(deps, node.host, port)}/health, /status and /metrics")
    return port


@asynccontextmanager
async def _serve_tcp(
    deps: ServerDependencies, listener: socket.socket, limits: ConnectionLimits, *, aliased: bool
) -> AsyncIterator[None]:
    """Serve HTTP on a listening socket, and close it at the end."""
    auth = replace(deps.auth, public_url=None) if aliased else deps.auth  # local monitoring needs no token
    app = build_node_app(deps.handlers, auth, deps.metrics, aliased=aliased)
    runner = create_limited_runner(app, limits, auth.refusals)
    accept_voter = None if aliased else deps.accept_voter
    members = (lambda: 0) if aliased else deps.members
    tls = deps.security.tls
    try:
        await runner.setup()
        async with ConnectionAcceptor(runner, listener, limits, auth.refusals, tls, accept_voter, members) as acceptor:
            if deps.relays is not None and not aliased:
                deps.relays.serve = acceptor.take_relayed
            yield
    finally:
        listener.close()
        await runner.cleanup()


async def bind_tcp_socket(host: str, port: int) -> socket.socket:
    """Return a listening TCP socket.

    Raises OSError if it cannot be opened.
    """
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(RESOLVE_S):
            address_infos = await loop.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except TimeoutError:
        raise OSError(0, f"the name {host} was not resolved within {RESOLVE_S:g} s") from None
    family, _, _, _, address = address_infos[0]
    return socket.create_server(address[:2], family=family, backlog=BACKLOG)


def describe_bind_error(error: OSError) -> str:
    """Return a short reason why a socket could not be opened, without what libraries add to `strerror`."""
    system_message = os.strerror(error.errno) if error.errno is not None and error.errno > 0 else ""
    return system_message or error.strerror or str(error) or "it is already in use"


def _format_address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _format_url(deps: ServerDependencies, host: str, port: int) -> str:
    scheme = "http" if deps.security.tls is None else "https"
    return f"{scheme}://{_format_address(host, port)}"
