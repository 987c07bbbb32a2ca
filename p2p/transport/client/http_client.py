"""HttpClient: sends HTTP requests to nodes at their addresses. All requests of this node to other nodes go through it.

    async with HttpClient(tls) as http:
        response = await http.request("GET", "gpu-1:8770", "/health", limits=ClientTimeout(total=5.0), bytes_max=4096)

A node that cannot be dialled has the address NODE:0 and is reached through other nodes (relay_client.py).

Redirects, proxies, cookies and compression are not used, so a credential reaches only the node at the address. Errors
are those of aiohttp and the operating system, and ValueError for an invalid address; failure_reasons.py describes them.
"""

import copy
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from typing import Any, NamedTuple, Protocol, Self

import aiohttp
from aiohttp.client_proto import ResponseHandler
from aiohttp.client_reqrep import ConnectionKey
from yarl import URL

from p2p.auth.lanes import Lane
from p2p.auth.release_check import NODE_USER_AGENT
from p2p.transport.tls.contexts import RelayedCertVerifier
from p2p.transport.tls.key_pins import SERVER_NAME, KeyPin, PinMismatchError, unverified_tls_context
from ringrift_core.errors import InvariantError

CONNECTIONS_MAX = 1024  # size of a pool; a leader has long calls open to hundreds of guests
# How long idle connections stay open: longer than an idle node's heartbeat interval, but shorter than the server's idle
# timeout.
KEEPALIVE_S = 17.0
PART_BYTES = 1 << 16
RELAYED_PORT = 0  # placeholder in the address of a node that is reached through relays
LINE_BYTES_MAX = 8190  # longest header line of a response
CLOSE_S = 1.0  # how long a WebSocket waits for the other end's close frame
NOT_OPEN = "requests must be sent inside an HttpClient context"
# Without a high enough schema, a node that is older than this one would advise its owner to upgrade this one.
HEADERS = {"Accept-Encoding": "identity", "User-Agent": NODE_USER_AGENT, "X-RingRift-Schema": "5"}


class BodyTooLargeError(aiohttp.ClientPayloadError):
    """The body of a response has more bytes than the caller allows."""


class HttpResponse(NamedTuple):
    """A complete response, with any status."""

    status: int
    content_type: str
    content: bytes


class RelayDialler(Protocol):
    """Reaches nodes that cannot be dialled."""

    trust: RelayedCertVerifier | None  # None: this node has no configured certificate

    async def dial(self, node: str, lane: Lane) -> socket.socket:
        """Open a relayed TCP connection to a node. Raises OSError if that fails."""


class _RelayingConnector(aiohttp.TCPConnector):
    """Connects directly to ordinary addresses, and through a relay to addresses of the form NODE:0."""

    def __init__(self, dialler: RelayDialler | None, lane: Lane, **settings: Any) -> None:  # noqa: ANN401 - passed on
        super().__init__(**settings)
        self._dialler = dialler
        self._lane = lane

    def _release(self, key: ConnectionKey, protocol: ResponseHandler, *, should_close: bool = False) -> None:
        """Reuse the latest connection first. aiohttp uses them in turn, so spare ones would never expire."""
        # Reading the rest of a buffered body would restart aiohttp's timer, which then fails the next request.
        protocol.read_timeout = None
        super()._release(key, protocol, should_close=should_close)
        idle_connections = self._conns.get(key)
        if idle_connections and idle_connections[-1][0] is protocol:
            idle_connections.rotate()

    async def _create_connection(
        self,
        req: aiohttp.ClientRequest,
        traces: list[Any],
        timeout: aiohttp.ClientTimeout,  # noqa: ASYNC109 - aiohttp defines this signature
    ) -> ResponseHandler:
        if isinstance(req.ssl, KeyPin):
            req = copy.copy(req)  # the original is the key of the connection in the pool
            req.server_hostname = SERVER_NAME
            try:
                return await self._open_connection(req, traces, timeout)
            except (
                PinMismatchError
            ):  # a web server in front of the node has its own certificate, which is verified as usual
                req._ssl = True  # noqa: SLF001 - aiohttp has no setter
                req.server_hostname = None
        return await self._open_connection(req, traces, timeout)

    async def _open_connection(
        self, req: aiohttp.ClientRequest, traces: list[Any], limits: aiohttp.ClientTimeout
    ) -> ResponseHandler:
        if self._dialler is None or req.url.port != RELAYED_PORT:
            return await super()._create_connection(req, traces, limits)
        try:
            return await self._connect_via_relay(self._dialler, req)
        except OSError as error:
            raise aiohttp.ClientConnectorError(req.connection_key, error) from error

    async def _connect_via_relay(self, dialler: RelayDialler, req: aiohttp.ClientRequest) -> ResponseHandler:
        node = str(req.url.raw_host)
        connection = await dialler.dial(node, self._lane)
        trust = dialler.trust
        if not req.is_ssl():
            _, protocol = await self._loop.create_connection(self._factory, sock=connection)
            return protocol

        # A pinned node proves its identity with its key.
        if isinstance(req.ssl, KeyPin):
            transport, protocol = await self._loop.create_connection(
                self._factory, sock=connection, ssl=unverified_tls_context(), server_hostname=SERVER_NAME
            )
            req.ssl.check(transport)
            return protocol

        # Any other node needs a trusted certificate.
        if trust is None:
            connection.close()
            raise OSError(0, f"its certificate is not valid for {node}")
        transport, protocol = await self._loop.create_connection(
            self._factory, sock=connection, ssl=trust.context, server_hostname=node
        )
        if not trust.is_valid_for_node(transport.get_extra_info("ssl_object"), node):
            transport.abort()
            raise OSError(0, f"its certificate is not valid for {node}")
        return protocol


class HttpClient:
    """Sends requests over one pool of connections; `async with` opens and closes it."""

    def __init__(
        self,
        tls: ssl.SSLContext | None = None,
        *,
        per_node_max: int = 0,
        dialler: RelayDialler | None = None,
        lane: Lane = Lane.CONTROL,
    ) -> None:
        """Configure the pool. With `tls`, nodes are called over https.

        `per_node_max` limits the connections to each node; 0 means no limit.
        """
        self.tls = tls
        self._per_node_max = per_node_max
        self._dialler = dialler
        self._lane = lane
        self._session: aiohttp.ClientSession | None = None

    async def __aenter__(self) -> Self:
        self._session = aiohttp.ClientSession(
            connector=_RelayingConnector(
                self._dialler,
                self._lane,
                ssl=self.tls or True,
                limit=CONNECTIONS_MAX,
                limit_per_host=self._per_node_max,
                keepalive_timeout=KEEPALIVE_S,
            ),
            cookie_jar=aiohttp.DummyCookieJar(),
            trust_env=False,
            auto_decompress=False,
            max_line_size=LINE_BYTES_MAX,
            max_field_size=LINE_BYTES_MAX,
            headers=HEADERS,
            # Saves traffic: no node reads these headers, and even an idle node sends a call every second.
            skip_auto_headers=("Accept", "Content-Type"),
        )
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._session is not None:
            await self._session.close()

    async def send_streaming(
        self,
        method: str,
        address: str,
        target: str,
        body: bytes = b"",
        *,
        limits: aiohttp.ClientTimeout,
        headers: Mapping[str, str] | None = None,
        signing: aiohttp.ClientMiddlewareType | None = None,
        pin: KeyPin | None = None,
    ) -> aiohttp.ClientResponse:
        """Send a request to HOST:PORT. The caller reads the body and releases the response.

        `target` is the path with the query, and is sent unchanged. `signing` runs each time that aiohttp sends it. With
        `pin`, the server may prove its identity with that node key in place of a trusted certificate.
        """
        if self._session is None:
            raise InvariantError(NOT_OPEN)
        return await self._session.request(
            method,
            self._build_url(address, target),
            data=body or None,
            headers=_add_relay_host_header(address, headers or {}),
            middlewares=None if signing is None else (signing,),
            allow_redirects=False,
            timeout=limits,
            ssl=pin or True,
        )

    async def open_websocket(
        self, address: str, target: str, *, headers: Mapping[str, str], bytes_max: int, pin: KeyPin | None = None
    ) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket whose messages have at most `bytes_max` bytes."""
        if self._session is None:
            raise InvariantError(NOT_OPEN)
        return await self._session.ws_connect(
            self._build_url(address, target),
            headers=_add_relay_host_header(address, headers),
            timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_S),
            max_msg_size=bytes_max,
            ssl=pin or True,
        )

    async def request(
        self,
        method: str,
        address: str,
        target: str,
        body: bytes = b"",
        *,
        limits: aiohttp.ClientTimeout,
        bytes_max: int,
        headers: Mapping[str, str] | None = None,
        pin: KeyPin | None = None,
    ) -> HttpResponse:
        """Send a request and read the response. Raises BodyTooLargeError for a body of more than `bytes_max` bytes."""
        async with await self.send_streaming(
            method, address, target, body, limits=limits, headers=headers, pin=pin
        ) as response:
            content = b"".join([part async for part in iter_body_chunks(response, bytes_max)])
            return HttpResponse(response.status, response.content_type, content)

    def _build_url(self, address: str, target: str) -> URL:
        return URL(f"{'http' if self.tls is None else 'https'}://{address}{target}", encoded=True)


def _add_relay_host_header(address: str, headers: Mapping[str, str]) -> Mapping[str, str]:
    """For a relayed address, add `Host: localhost`. Every node accepts that host, but none accepts NODE:0."""
    return {**headers, "Host": "localhost"} if address.endswith(f":{RELAYED_PORT}") else headers


async def iter_body_chunks(response: aiohttp.ClientResponse, bytes_max: int) -> AsyncIterator[bytes]:
    """Yield the parts of a body as they arrive. Raises BodyTooLargeError if they exceed `bytes_max` bytes."""
    remaining_bytes = bytes_max
    size_error = BodyTooLargeError(f"more than {bytes_max} bytes")
    if (response.content_length or 0) > bytes_max:
        raise size_error
    async for part in response.content.iter_chunked(PART_BYTES):
        remaining_bytes -= len(part)
        if remaining_bytes < 0:
            raise size_error
        yield part
