"""Accepts the TCP connections of a port, with connection caps and timeouts, and passes them to aiohttp.

aiohttp limits the size of requests and the idle time of connections, but not the number of connections, the time of a
TLS handshake, or the time that a client leaves a response unread. So connections are accepted here, counted before
anything is read (connection_slots.py), and passed to aiohttp's protocol through TimeoutProtocol, which has the
timeouts. A client that reads slowly keeps its connection, unless its credential is revoked.

    runner = create_limited_runner(app, limits, refusals)
    await runner.setup()
    async with ConnectionAcceptor(runner, listener, limits, refusals):
        ...

A connection's first byte tells what it is: a voter of the Raft group begins with 0, TLS with 22, HTTP with a letter. So
one port serves all, with and without TLS. The Raft process runs the TLS of voters.

The time for a request's body is limited in json_io.py. A handler's run time is not limited, so that streams can last.
"""

import asyncio
import logging
import resource
import socket
import ssl
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from types import TracebackType
from typing import Self

from aiohttp import StreamReader, web
from aiohttp.http_exceptions import HttpProcessingError

from managers.runtime.cancellation import exit_task_group
from managers.runtime.every import wait_for_tick
from p2p.auth.lanes import Lane
from p2p.auth.refusal import Refusal
from p2p.transport.request_source import get_ip_address, rate_limit_key
from p2p.transport.server.connection_slots import ConnectionLimits, ConnectionSlot, ConnectionSlots
from p2p.transport.server.refusal_log import RefusalLog
from p2p.transport.tcp import VOTER_FIRST_BYTE, LastSendTimeSocket, RelayedSocket, TcpOption, set_tcp_option
from p2p.transport.tls import https_required

RECEIVED_BYTES_MAX = 4096  # bytes read from a connection at once; as one-byte HTTP chunks they take some 5 ms to parse
LARGE_BODY_BUFFER_BYTES = 1 << 18  # bytes read at once of a large body that is not chunked
HEADER_BYTES_MAX = 32 << 10  # browsers send all cookies of a site in one header, and nginx passes on this much
# aiohttp limits each request, but queues 32 of them: without this limit, one connection took 58 MB of memory.
UNHANDLED_BYTES_MAX = 64 << 10
LINGERING_S = 2.0  # how long a client may keep sending after its response is ready
# aiohttp's idle timeout is this multiple of ours, so that ours, which know of slow readers, expire first.
KEEPALIVE_FACTOR = 2
TLS_CLOSE_S = 86_400.0  # asyncio's limit for closing TLS; long, since a slow client may still be reading
UNSENT_BYTES = 1 << 17  # most unsent bytes that the kernel buffers; with more, a slow client would look idle
ACCEPT_PAUSE_S = 0.5  # the pause after an error, such as running out of file handles
OPEN_FILES = 8192  # enough for the leader of a few thousand nodes
REVOCATION_CHECK_S = 1.0  # how often to check whether the credentials of open connections were revoked
TLS_FIRST_BYTE = b"\x16"  # the first byte of a TLS connection (RFC 8446, 5.1)
NO_TARGET = "*"  # logged in place of the method and the path, which a refused connection lacks
IDLE = "idle"  # names the timer between two requests

logger = logging.getLogger(__name__)

ConnectionHandler = Callable[[socket.socket], None]
RequestHandler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


def create_limited_runner(app: web.Application, limits: ConnectionLimits, refusals: RefusalLog) -> web.AppRunner:
    """Return an aiohttp runner with aiohttp's own limits set. It reports malformed requests to the refusal log."""
    return web.AppRunner(
        app,
        access_log=None,
        shutdown_timeout=LINGERING_S,
        keepalive_timeout=(limits.idle_s + limits.headers_s) * KEEPALIVE_FACTOR,
        lingering_time=min(LINGERING_S, limits.headers_s / 2),
        auto_decompress=False,
        max_field_size=HEADER_BYTES_MAX,
        logger=_create_aiohttp_logger(refusals),
    )


class ConnectionAcceptor:
    """Accepts connections on a listening TCP socket, within the limits, until its block ends; then closes the socket.

    The runner must be set up and have no sites. Its cleanup, after the block, closes the connections.
    """

    def __init__(
        self,
        runner: web.AppRunner,
        listener: socket.socket,
        limits: ConnectionLimits,
        refusals: RefusalLog,
        tls: ssl.SSLContext | None = None,
        take_voter: ConnectionHandler | None = None,
        members: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create an acceptor.

        `take_voter` gets the connections of voters, which are closed if it is None. `members` returns the cluster's
        size.
        """
        self._runner = runner
        self._listener = listener
        self._limits = limits
        self._refusals = refusals
        self._tls = tls
        self._on_voter_connection = take_voter
        self._slots = ConnectionSlots(limits, members)
        self._tasks = asyncio.TaskGroup()
        self._running: set[asyncio.Task[None]] = set()  # the accept loop, and connections that are being set up

    async def __aenter__(self) -> Self:
        server = self._runner.server
        assert server is not None, "the runner is not set up"
        if self._tls is not None:
            server.request_handler = self._require_tls(server.request_handler)
        _install_request_hooks(server)
        self._listener.settimeout(0)
        await self._tasks.__aenter__()
        self._spawn_task(self._accept_loop(server))
        self._spawn_task(self._close_revoked_loop())
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for task in self._running:
            task.cancel()
        try:
            await exit_task_group(self._tasks, error)
        finally:
            self._listener.close()

    def _spawn_task(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = self._tasks.create_task(work)
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        return task

    async def _close_revoked_loop(self) -> None:
        """Close connections whose credential was revoked, whatever they are used for, until cancelled."""
        while True:
            await wait_for_tick(REVOCATION_CHECK_S)
            for slot in self._slots.find_revoked():
                slot.abort()

    async def _accept_loop(self, server: web.Server) -> None:
        """Accept connections until cancelled. Any number of them, up to the caps, are set up at the same time."""
        while True:
            try:
                # A cancelled `loop.sock_accept` can leak the connection that it has just accepted.
                connection, peer_address = self._listener.accept()
            except BlockingIOError:
                await _wait_until_readable(self._listener)
            except OSError as error:
                logger.warning("cannot accept a connection: %s", error.strerror)
                await asyncio.sleep(ACCEPT_PAUSE_S)
            else:
                self._admit_connection(server, LastSendTimeSocket(fileno=connection.detach()), str(peer_address[0]))

    def take_relayed(self, connection: socket.socket, relay: str) -> None:
        """Serve a connection that another node has made through a relay, as if it had come to the port."""
        relayed = RelayedSocket(fileno=connection.detach())
        relayed.relay = relay
        if self._runner.server is None:
            relayed.close()
        else:
            self._admit_connection(self._runner.server, relayed, relayed.getpeername()[0])

    def _admit_connection(self, server: web.Server, connection: LastSendTimeSocket, address: str) -> None:
        """Start a connection, if necessary in place of one that is idle."""
        slot = ConnectionSlot(rate_limit_key(address))
        has_slot, evicted = self._slots.acquire(slot)
        self._evict_slot(evicted)
        if not has_slot:
            connection.close()
            self._log_refusal("too_many_connections", 503, address)
            return

        connection.setblocking(False)  # noqa: FBT003 - a method of the library
        set_tcp_option(connection, TcpOption.NOTSENT_LOWAT, UNSENT_BYTES)
        protocol = TimeoutProtocol(server(), self._limits, self._refusals)
        protocol.slot = slot
        protocol.on_end = partial(self._slots.release, slot)
        protocol.on_idle = partial(self._slots.mark_idle, slot)
        protocol.on_member = lambda node, lane: self._evict_slot(self._slots.move_to_member_slots(node, slot, lane))

        start_task = self._spawn_task(self._start_connection(protocol, connection, address))
        # A callback runs even if the task is cancelled before it begins.
        start_task.add_done_callback(lambda _: _close_if_unstarted(protocol, connection))
        slot.abort = start_task.cancel

    def _evict_slot(self, evicted: ConnectionSlot | None) -> None:
        if evicted is not None:
            evicted.abort()
            self._log_refusal("too_many_connections", 503, evicted.site)

    async def _start_connection(
        self, protocol: "TimeoutProtocol", connection: LastSendTimeSocket, address: str
    ) -> None:
        protocol.sent_s = lambda: connection.sent_s
        try:
            async with asyncio.timeout(self._limits.headers_s if self._tls is None else self._limits.handshake_s):
                first_byte = await peek_first_byte(connection)
            if first_byte == VOTER_FIRST_BYTE:
                self._hand_off_to_raft(connection)
            else:
                tls = self._tls if first_byte in {TLS_FIRST_BYTE, b""} else None  # plain HTTP is refused with advice
                await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: protocol,
                    connection,
                    ssl=tls,
                    ssl_handshake_timeout=self._limits.handshake_s if tls else None,
                    ssl_shutdown_timeout=TLS_CLOSE_S if tls else None,
                )
        except OSError:  # includes ssl.SSLError and TimeoutError
            if self._tls is not None:
                self._log_refusal("no_handshake", 400, address)

    def _require_tls(self, handle: RequestHandler) -> RequestHandler:
        async def tls_only(request: web.BaseRequest) -> web.StreamResponse:
            if https_required.is_tls_or_exempt(request):
                return await handle(request)
            self._log_refusal(https_required.CODE, 400, str(request.remote))
            return https_required.https_required_response()

        return tls_only

    def _hand_off_to_raft(self, connection: LastSendTimeSocket) -> None:
        if self._on_voter_connection is not None:
            self._on_voter_connection(socket.socket(fileno=connection.detach()))

    def _log_refusal(self, code: str, status: int, address: str) -> None:
        self._refusals.record(Refusal(code, status, code), NO_TARGET, NO_TARGET, address)


def _close_if_unstarted(protocol: "TimeoutProtocol", connection: socket.socket) -> None:
    if not protocol.started:
        connection.close()
        protocol.on_end()


async def peek_first_byte(connection: socket.socket) -> bytes:
    """Wait for the first byte and return it, but leave it in the socket. Returns b"" if the client has closed."""
    await _wait_until_readable(connection)
    return connection.recv(1, socket.MSG_PEEK)


async def _wait_until_readable(connection: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(connection, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(connection)


class TimeoutProtocol(asyncio.BufferedProtocol):
    """Wraps aiohttp's protocol, and closes the connection if the client makes no progress in time.

    It receives into its own small buffer, so that a client that sends a lot does not hold up the others.
    """

    def __init__(self, inner: asyncio.Protocol, limits: ConnectionLimits, refusals: RefusalLog) -> None:
        self._inner = inner
        self._limits = limits
        self._refusals = refusals
        self._buffer = memoryview(bytearray(RECEIVED_BYTES_MAX))  # asyncio writes into slices of it
        self._transport: asyncio.Transport | None = None
        self._timers: dict[str, asyncio.TimerHandle] = {}  # by the code of the refusal
        self._has_partial_request = False  # a part of the next request has come
        self._body: StreamReader | None = None  # that of the latest request
        self._unhandled_bytes = 0  # received outside of a body since the latest request began
        self.is_member = False  # a member has signed a request, so the connection may carry a WebSocket
        self.started = False
        self.slot = ConnectionSlot("")
        self.on_end: Callable[[], None] = lambda: None
        self.on_idle: Callable[[], None] = lambda: None  # a response is complete
        self.on_member: Callable[[str, Lane], None] = lambda _member, _lane: None  # a member has signed a request
        self.sent_s: Callable[[], float] = lambda: 0.0  # when the client last accepted data, in the event loop's time

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by asyncio when the connection is open, after the TLS handshake if there is one."""
        assert isinstance(transport, asyncio.Transport)
        self.started = True
        self.slot.abort = transport.abort
        self._transport = transport
        self._inner.connection_made(transport)
        self.on_idle()
        self._start_timeout("slow_headers", self._limits.headers_s)

    def connection_lost(self, exc: Exception | None) -> None:
        """Called by asyncio when the connection is closed."""
        for code in tuple(self._timers):
            self._cancel_timeout(code)
        self._transport = None
        self._inner.connection_lost(exc)
        self.on_end()

    def get_buffer(self, _sizehint: int) -> memoryview:
        """Called by asyncio for the buffer that takes the next bytes."""
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        """Called by asyncio when bytes have come into the buffer."""
        # A refused request's body may still arrive after its response. Anything else begins the next request.
        is_in_body = self._body is not None and not self._body.is_eof()
        if not is_in_body:
            self._has_partial_request = True
            self._unhandled_bytes += nbytes
            if IDLE in self._timers:
                self._cancel_timeout(IDLE)
                self._start_timeout("slow_headers", self._limits.headers_s)

        if self._unhandled_bytes > UNHANDLED_BYTES_MAX and not self.is_member:
            self._abort_connection("headers_too_large", 431)
        else:
            self._inner.data_received(bytes(self._buffer[:nbytes]))

    def eof_received(self) -> bool | None:
        """Called by asyncio when the client sends no more."""
        return self._inner.eof_received()

    def pause_writing(self) -> None:
        """Called by asyncio when too much waits to be sent: from now on the client must read something in time."""
        self._inner.pause_writing()
        self._start_timeout("slow_reader", self._limits.reader_s)

    def resume_writing(self) -> None:
        """Called by asyncio when the client has read enough for more to be sent."""
        self._cancel_timeout("slow_reader")
        self._inner.resume_writing()

    def on_request_start(self, body: StreamReader) -> None:
        """Cancel the timeout for a request's headers, which have all arrived. json_io.py limits the body's time."""
        self.slot.busy = True
        self._body = body
        self._unhandled_bytes = 0
        self._cancel_timeout(IDLE)
        self._cancel_timeout("slow_headers")

    def set_read_buffer_size(self, size_bytes: int) -> None:
        """Read this much at once, until the current request ends."""
        if len(self._buffer) != size_bytes:
            self._buffer = memoryview(bytearray(size_bytes))

    def on_request_end(self) -> None:
        """Start the timeout for the next request. The client may still be reading this response."""
        self._has_partial_request = False
        self.slot.busy = False
        self.set_read_buffer_size(RECEIVED_BYTES_MAX)
        self.on_idle()
        if self._transport is not None:
            self._start_timeout(IDLE, self._limits.idle_s)

    def _start_timeout(self, code: str, limit_s: float) -> None:
        """Start a timeout that closes the connection. `code` identifies the timer and is logged as the refusal."""
        loop = asyncio.get_running_loop()
        self._timers[code] = loop.call_later(limit_s, self._on_timeout, code, limit_s)

    def _cancel_timeout(self, code: str) -> None:
        if (timer := self._timers.pop(code, None)) is not None:
            timer.cancel()

    def _on_timeout(self, code: str, limit_s: float) -> None:
        """Close the connection, or extend the timeout if the client has accepted data in the meantime."""
        loop = asyncio.get_running_loop()
        left_s = self.sent_s() + limit_s - loop.time()
        if left_s > 0:
            self._timers[code] = loop.call_later(left_s, self._on_timeout, code, limit_s)
        else:
            self._abort_connection(code, 408)

    def _abort_connection(self, code: str, status: int) -> None:
        if self._transport is None:
            return
        if self._has_partial_request or self.slot.busy:
            self._log_refusal(Refusal(code, status, code))
        self._transport.abort()

    def _log_refusal(self, refusal: Refusal) -> None:
        assert self._transport is not None, "the connection is open"
        self._refusals.record(refusal, NO_TARGET, NO_TARGET, get_ip_address(self._transport, "peername"))


def record_connection_auth(
    transport: asyncio.BaseTransport | None,
    *,
    known: bool,
    is_valid: Callable[[], bool],
    member: str | None = None,
    lane: Lane = Lane.CONTROL,
) -> None:
    """Record who has sent the latest request on a connection.

    Args:
        known: Whether the caller has more than view-only access.
        is_valid: Checks whether the caller's credential is still valid.
        member: The node that has signed the request, if any.
    """
    connection = None if transport is None else transport.get_protocol()
    if isinstance(connection, TimeoutProtocol):
        connection.slot.known = known
        connection.slot.is_valid = is_valid
        if member is not None:
            connection.is_member = True
            connection.on_member(member, lane)


def enlarge_read_buffer(transport: asyncio.BaseTransport | None) -> None:
    """Receive the rest of an admitted request in larger pieces."""
    connection = None if transport is None else transport.get_protocol()
    if isinstance(connection, TimeoutProtocol):
        connection.set_read_buffer_size(LARGE_BODY_BUFFER_BYTES)


def raise_open_file_limit() -> None:
    """Raise this process's limit of open files to OPEN_FILES, as far as the system allows. It is often 1,024."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    new_limit = OPEN_FILES if hard == resource.RLIM_INFINITY else min(hard, OPEN_FILES)
    if soft != resource.RLIM_INFINITY and soft < new_limit:
        resource.setrlimit(resource.RLIMIT_NOFILE, (new_limit, hard))


class BadRequestLogFilter(logging.Filter):
    """Reports malformed HTTP requests as refusals, and passes on aiohttp's other messages of level INFO and above."""

    def __init__(self, refusals: RefusalLog) -> None:
        super().__init__()
        self._refusals = refusals

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether a record is logged as it is."""
        error = record.exc_info[1] if record.exc_info else None
        if isinstance(error, web.RequestPayloadError):
            return False  # a broken body of a request that already has its response
        if not isinstance(error, HttpProcessingError):
            return record.levelno >= logging.INFO
        address = str(record.args[0]) if isinstance(record.args, tuple) and record.args else "nobody"
        self._refusals.record(Refusal("no_http", 400, "no HTTP"), NO_TARGET, NO_TARGET, address)
        return False


def _create_aiohttp_logger(refusals: RefusalLog) -> logging.Logger:
    """Return a logger for one server.

    It is not registered, since its filter belongs to that server. Its level is DEBUG, since aiohttp logs some errors of
    clients at that level.
    """
    log = logging.Logger(f"{__name__}.protocol", logging.DEBUG)  # noqa: LOG001 - see the docstring
    log.parent = logger
    log.addFilter(BadRequestLogFilter(refusals))
    return log


def _install_request_hooks(server: web.Server) -> None:
    """Make the server notify the TimeoutProtocol of each request when its handler starts and ends."""
    handle = server.request_handler

    async def handle_with_hooks(request: web.BaseRequest) -> web.StreamResponse:
        connection = None if request.transport is None else request.transport.get_protocol()
        if not isinstance(connection, TimeoutProtocol):
            return await handle(request)
        connection.on_request_start(request.content)
        try:
            return await handle(request)
        finally:
            connection.on_request_end()

    server.request_handler = handle_with_hooks
