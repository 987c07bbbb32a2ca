"""Sends signed HTTP requests to the other nodes of the cluster.

    async with SignedClient(caller, addresses_of, breaker) as calls:
        content = await calls.request("node-2", "GET", "/manifest?kind=net", timeout_s=5.0, bytes_max=1 << 20)

    CallError                the base class; `node` is the node that was called
      UnreachableError       no connection, or it broke off; the node may have carried out the request or not
      CallRefusedError       the node responded with an error: status, code, details
      ResponseTooLargeError  the response is larger than the caller allows
      CallTimeoutError       no complete response in time; the node may have carried out the request or not

Addresses: those of a node are tried in order, but first the one that responded last. If an error code shows that
another node has the address now (WRONG_NODE_CODES), the next one is tried. The last resort is a relay
(relay_client.py), which also serves nodes without an address; if it works, it is kept for RELAYED_S before the
addresses are tried again. An address gets calls only after the node has proven its identity there
(address_verifier.py).

Retries: after a connection is lost, only GET and HEAD requests are sent again. Every attempt is signed again, even
when aiohttp repeats a request because the node had closed the idle connection.

Circuit breaker: connection errors and timeouts count as failures, refusals do not. Until a node has proven its identity
at an address, calls fail without reaching it. These failures count only once every UNPROVEN_S, because a starting node
needs a moment for its proof.

Clocks: if a node refuses a call with `clock_off`, calls to it are timestamped by its clock from then on, if that
differs by at most OFFSET_MAX_S. The clock of this machine is never changed.
"""

import asyncio
import math
import secrets
import ssl
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Self

import aiohttp

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.clock import seconds_since_boot
from managers.state.printable_line import one_line
from p2p.auth.lanes import Lane
from p2p.auth.node_key import NodeKey
from p2p.auth.request_signatures import ENVELOPE_HEADER, NONCE_BYTES, Recipient, SignedRequestParts, sign_request
from p2p.transport.client.errors import parse_error_body
from p2p.transport.client.failure_reasons import ProofFailure, classify_tls_error, describe_client_error
from p2p.transport.client.http_client import RELAYED_PORT, BodyTooLargeError, HttpClient, RelayDialler, iter_body_chunks
from p2p.transport.tls.key_pins import FindPin, no_pin
from ringrift_core.errors import RingriftError

CONNECTIONS_PER_NODE_MAX = 6
CONNECT_S = 4.0  # time limit for connecting to one address
RELAYED_S = 60.0  # how long a working relay is preferred to the node's own addresses
UNPROVEN_S = 3.0  # failures at unproven addresses count for the circuit breaker once in this time
ERROR_BYTES_MAX = 64 << 10
FRAMING_BYTES_MAX = 1 << 20  # how much a content encoding may add to a response
# The smallest clock correction that is worth a retry. It is small because a node refuses any call whose timestamp is
# earlier than the node's start.
OFFSET_MIN_S = 0.01
# The largest clock correction. It keeps a node that lies about its time from getting signatures for the far future.
OFFSET_MAX_S = 900.0
DATE_AGE_MAX_S = 4.0  # how long the date of a response is used to estimate the time of its node
NODES_MAX = 1024  # clock offsets and addresses are remembered for this many nodes
# These error codes mean that another node has the address now.
WRONG_NODE_CODES = frozenset({"other_audience", "other_host", "other_cluster"})
IDEMPOTENT_METHODS = frozenset({"GET", "HEAD"})

UNPROVEN = "the node did not prove its identity"

VerifyAddress = Callable[[str, str], Awaitable[bool]]  # AddressVerifier.verify_address


async def trust_any_address(_node: str, _address: str) -> bool:
    """Accept every address without a proof."""
    return True


class CallError(RingriftError):
    """A call to another node has failed. `codes` has the error codes from all addresses that were tried."""

    def __init__(self, node: str, message: str, codes: frozenset[str] = frozenset()) -> None:
        super().__init__(f"{node}: {message}")
        self.node = node
        self.reason = message
        self.codes = codes


class UnreachableError(CallError):
    """No connection, or it broke off."""


class UnverifiedAddressError(UnreachableError):
    """No connection, and the node has not proven its identity at an address."""


class CallTimeoutError(CallError):
    """No complete response in time."""


class ResponseTooLargeError(CallError):
    """The response has more bytes than the caller allows."""


class CallRefusedError(CallError):
    """The node responded with an error."""

    def __init__(self, node: str, status: int, code: str, message: str, details: Mapping[str, object]) -> None:
        super().__init__(node, f"{message} ({status} {code})", frozenset({code}))
        self.message = message
        self.status = status
        self.code = code
        self.details = details


@dataclass(frozen=True, slots=True)
class CallerIdentity:
    """The identity that signs the calls, and the clock that dates them."""

    node: str
    cluster_id: Callable[[], str]  # "" while there is none yet
    key: NodeKey
    epoch: Callable[[], int]  # returns the latest epoch that this node knows
    wall: Callable[[], float]  # unix seconds
    nonce: Callable[[], bytes] = lambda: secrets.token_bytes(NONCE_BYTES)


@dataclass(frozen=True, slots=True)
class NodeRequest:
    """One call to a node."""

    node: str
    method: str
    target: str  # path with query
    body: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    timeout_s: float = 10.0  # time limit for the whole call, up to the last byte of the response
    silence_s: float | None = None  # longest pause between two parts of the response


@dataclass(frozen=True, slots=True)
class DownloadEncoding:
    """An encoding that a download accepts."""

    name: str
    decode: Callable[[AsyncIterator[bytes], int], AsyncIterator[bytes]]  # takes the limit of decoded bytes


class SignedClient:
    """Calls other nodes; `async with` opens and closes the client session."""

    def __init__(  # noqa: PLR0913 - optional collaborators, by keyword
        self,
        caller: CallerIdentity,
        addresses_of: Callable[[str], Sequence[str]],
        breaker: CircuitBreaker,
        *,
        tls: ssl.SSLContext | None = None,
        dialler: RelayDialler | None = None,
        verify_address: VerifyAddress = trust_any_address,
        find_pin: FindPin = no_pin,
        find_proof_failure: Callable[[str], ProofFailure | None] = lambda _address: None,
        lane: Lane = Lane.CONTROL,
    ) -> None:
        """Configure a client for one `lane`. With `tls`, nodes are called over https.

        `addresses_of` returns a node's addresses as HOST:PORT, the best first.
        `dialler` reaches nodes through relays. Without it, only nodes with a reachable address can be called.
        `verify_address` returns whether a node has proven that it is at an address.
        `find_proof_failure` explains why the proof at an address has failed.
        `find_pin` returns the key with which a node may prove its identity over TLS.
        """
        self._caller = caller
        self._get_addresses = addresses_of
        self._breaker = breaker
        self.tls = tls
        self._is_relaying = dialler is not None
        self._verify_address = verify_address
        self._http = HttpClient(tls, per_node_max=CONNECTIONS_PER_NODE_MAX, dialler=dialler, lane=lane)
        self._find_pin = find_pin
        self._find_proof_failure = find_proof_failure

        # All of these are keyed by node.
        self._offsets: OrderedDict[str, float] = OrderedDict()  # seconds by which a node's clock is ahead
        self._dates: OrderedDict[str, tuple[str, float]] = OrderedDict()  # the latest Date header, and when it arrived
        self._error_codes: OrderedDict[str, frozenset[str]] = OrderedDict()  # codes of the latest failed call
        self._unproven_at: OrderedDict[str, float] = OrderedDict()  # when a missing proof last counted as a failure
        # The address that responded last, and until when it is tried first.
        self._good_address: OrderedDict[str, tuple[str, float]] = OrderedDict()

    async def __aenter__(self) -> Self:
        await self._http.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.__aexit__()

    def reset_breaker(self, node: str) -> None:
        """Reset the circuit breaker of a node that has restarted, so that it is called at once."""
        self._breaker.forget(node)

    def estimate_time(self, node: str) -> float | None:
        """Return the present time of a node's machine, to a second, or None unless it has just responded or refused."""
        date, received_s = self._dates.get(node, ("", -math.inf))
        age_s = seconds_since_boot() - received_s
        if age_s > DATE_AGE_MAX_S:
            return None
        try:
            return parsedate_to_datetime(date).timestamp() + age_s
        except ValueError, OverflowError:
            return None

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        """Send a request and return the response body, of at most `bytes_max` bytes.

        `path` includes the query and is sent unchanged. Raises a CallError, as the module docstring lists them.
        """
        async with self.open_response(NodeRequest(node, method, path, body, timeout_s=timeout_s)) as response:
            return await _read_body(node, response, bytes_max)

    @asynccontextmanager
    async def fetch_range(
        self,
        node: str,
        path: str,
        first: int,
        stop: int,
        *,
        timeout_s: float,
        silence_s: float,
        wait_s: int = 0,
        encoding: DownloadEncoding | None = None,
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        """Download the bytes first..stop-1 of a file, in parts as they arrive. Reading them may raise CallError too.

        With `wait_s` the node also sends a file that it is still fetching, and waits that long for each chunk. Fewer
        bytes arrive if the file is shorter or the node stops early: the caller has to count them.
        """
        headers = {"Range": f"bytes={first}-{stop - 1}"}
        if wait_s:
            headers["Prefer"] = f"wait={wait_s}"
        if encoding is not None:
            headers["Accept-Encoding"] = encoding.name

        async with self.open_response(NodeRequest(node, "GET", path, b"", headers, timeout_s, silence_s)) as response:
            if response.status != HTTPStatus.PARTIAL_CONTENT:
                text = "its response is missing the requested range"
                raise CallRefusedError(node, response.status, "no_range", text, {})
            if encoding is not None and response.headers.get("Content-Encoding") == encoding.name:
                yield encoding.decode(_iter_body(node, response, stop - first + FRAMING_BYTES_MAX), stop - first)
            else:
                yield _iter_body(node, response, stop - first)

    async def open_websocket(
        self, node: str, target: str, *, timeout_s: float, bytes_max: int
    ) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket to a node, for messages of at most `bytes_max` bytes. Raises CallError if that fails.

        The circuit breaker is not used, because callers pause between their attempts.
        """
        call = NodeRequest(node, "GET", target)
        reasons: list[str] = []
        try:
            async with asyncio.timeout(timeout_s):
                for address in self._list_addresses(node):
                    if not await self._can_call_address(node, address):
                        reasons.append(f"{address}: {UNPROVEN}")
                        continue
                    headers = {ENVELOPE_HEADER: self._sign_request(call)}
                    pin = self._find_pin(node)
                    try:
                        return await self._http.open_websocket(
                            address, target, headers=headers, bytes_max=bytes_max, pin=pin
                        )
                    except aiohttp.WSServerHandshakeError:
                        # Repeat the call as a plain request, which reveals why it was refused and corrects the clock
                        # offset.
                        await self._send_with_clock_retry(call)
                        reasons.append(f"{address}: it did not open a WebSocket")
                    except (aiohttp.ClientError, OSError) as error:
                        reasons += _describe_connect_failure(address, error, reasons)
        except TimeoutError:
            raise CallTimeoutError(node, f"no connection in {timeout_s:g} s") from None
        raise UnreachableError(node, "; ".join(reasons) or "its address is not known")

    @asynccontextmanager
    async def open_response(self, call: NodeRequest) -> AsyncIterator[aiohttp.ClientResponse]:
        """Send a call and yield its response, whose body must be read within the block and the call's timeout.

        Raises CallError, also from within the block. The outcome is recorded in the circuit breaker.
        """
        node = call.node
        call_timeout = asyncio.timeout(call.timeout_s)
        if not self._breaker.can_execute(node):
            text = f"it failed to respond several times and is temporarily skipped ({self._breaker.reason(node)})"
            raise UnreachableError(node, text, self._error_codes.get(node, frozenset()))

        try:
            async with call_timeout, _releasing_connection(await self._send_with_clock_retry(call)) as response:
                yield response
        except TimeoutError:
            if not call_timeout.expired():
                raise
            self._breaker.record_failure(node, f"no complete response within {call.timeout_s:g} s")
            raise CallTimeoutError(node, f"no complete response within {call.timeout_s:g} s") from None
        except (UnreachableError, CallTimeoutError) as error:
            if self._is_breaker_failure(error):
                self._breaker.record_failure(node, error.reason)
            _put_lru(self._error_codes, node, error.codes)
            raise
        except CallError:  # the node has responded, so it is reachable
            self._breaker.record_success(node)
            raise
        self._breaker.record_success(node)

    def _is_breaker_failure(self, error: CallError) -> bool:
        if not isinstance(error, UnverifiedAddressError):
            return True
        now = asyncio.get_running_loop().time()
        if now < self._unproven_at.get(error.node, -math.inf) + UNPROVEN_S:
            return False
        _put_lru(self._unproven_at, error.node, now)
        return True

    async def _send_with_clock_retry(self, call: NodeRequest) -> aiohttp.ClientResponse:
        """Send a call. If its timestamp is refused, send it once more with a timestamp by the other node's clock."""
        try:
            return await self._try_addresses(call)
        except CallRefusedError as refused:
            if not self._update_clock_offset(call.node, refused):
                raise
        return await self._try_addresses(call)

    def _update_clock_offset(self, node: str, refusal: CallRefusedError) -> bool:
        """Learn a node's clock from a refusal, and return whether the call is worth repeating with the new offset.

        Raises CallRefusedError if the clocks differ too much.
        """
        server_time = refusal.details.get("server_time")
        if refusal.code != "clock_off" or isinstance(server_time, bool) or not isinstance(server_time, int | float):
            return False

        offset_s = server_time - self._caller.wall()
        if not abs(offset_s) <= OFFSET_MAX_S:
            text = f"its clock differs from this node's by {offset_s:.0f} s; synchronize both with a time server"
            raise CallRefusedError(node, refusal.status, refusal.code, text, refusal.details) from None
        if abs(offset_s - self._offsets.get(node, 0.0)) < OFFSET_MIN_S:
            return False  # the refused call has already used this offset
        _put_lru(self._offsets, node, offset_s)
        return True

    async def _try_addresses(self, call: NodeRequest) -> aiohttp.ClientResponse:
        """Try the node's addresses in turn, and return the first response. Raises UnreachableError if none responds."""
        node = call.node
        reasons = list[str]()
        codes = set[str]()
        addresses = self._list_addresses(node)
        error_class = UnreachableError
        if not addresses:
            raise UnreachableError(node, "its address is not known")

        for address in addresses:
            if not await self._can_call_address(node, address):
                code, reason = self._find_proof_failure(address) or ("", f"{address}: {UNPROVEN}")
                reasons.append(reason)
                codes.add(code)
                error_class = UnverifiedAddressError
                continue
            try:
                response = await self._send_to_address(call, address)
            except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
                reasons += _describe_connect_failure(address, error, reasons)
                codes.add(classify_tls_error(error))
            except (aiohttp.ClientError, OSError) as error:
                reasons.append(f"{address}: {describe_client_error(error)}")
                if call.method not in IDEMPOTENT_METHODS:
                    break  # the node may have carried it out
            except CallRefusedError as error:
                if error.code not in WRONG_NODE_CODES:
                    raise
                reasons.append(f"{address}: {one_line(str(error))}")
                codes |= error.codes
            else:
                self._record_good_address(node, address)
                return response
        raise error_class(node, "; ".join(reasons), frozenset(codes - {""}))

    def _list_addresses(self, node: str) -> list[str]:
        """List a node's addresses in the order in which they are tried."""
        addresses = list(self._get_addresses(node))
        if self._is_relaying:
            addresses.append(f"{node}:{RELAYED_PORT}")
        good_address, until_s = self._good_address.get(node, ("", 0.0))
        if asyncio.get_running_loop().time() < until_s:
            addresses.sort(key=lambda address: address != good_address)
        return addresses

    async def _can_call_address(self, node: str, address: str) -> bool:
        return _is_relayed(address) or await self._verify_address(node, address)

    def _record_good_address(self, node: str, address: str) -> None:
        now = asyncio.get_running_loop().time()
        good_address, until_s = self._good_address.get(node, ("", 0.0))
        if address != good_address or now >= until_s:
            expires_at = now + RELAYED_S if _is_relayed(address) else math.inf
            _put_lru(self._good_address, node, (address, expires_at))

    async def _send_to_address(self, call: NodeRequest, address: str) -> aiohttp.ClientResponse:
        """Send a call to one address. Raises CallRefusedError, with the node's message, for an error status."""
        response = await self._http.send_streaming(
            call.method,
            address,
            call.target,
            call.body,
            limits=aiohttp.ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=call.silence_s),
            headers=call.headers,
            signing=self._signing_middleware(call),
            pin=self._find_pin(call.node),
        )
        _put_lru(self._dates, call.node, (response.headers.get("Date", ""), seconds_since_boot()))
        if response.status == HTTPStatus.SWITCHING_PROTOCOLS or 200 <= response.status < 300:
            return response
        try:
            content = await _read_body(call.node, response, ERROR_BYTES_MAX)
        except ResponseTooLargeError:
            content = b""
        finally:
            response.close()
        raise _parse_refusal(call.node, response.status, content)

    def _signing_middleware(self, call: NodeRequest) -> aiohttp.ClientMiddlewareType:

        async def send(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
            request.headers[ENVELOPE_HEADER] = self._sign_request(call)
            return await handler(request)

        return send

    def _sign_request(self, call: NodeRequest) -> str:
        caller = self._caller
        parts = SignedRequestParts.of(call.method, call.target, call.body)
        recipient = Recipient(call.node, caller.cluster_id(), caller.epoch())
        now = caller.wall() + self._offsets.get(call.node, 0.0)
        return sign_request(parts, caller.node, recipient, caller.key, now=now, nonce=caller.nonce())


@asynccontextmanager
async def _releasing_connection(response: aiohttp.ClientResponse) -> AsyncIterator[aiohttp.ClientResponse]:
    """At the end, return the response's connection to the pool, or close it if part of the body is unread."""
    try:
        yield response
    finally:
        if response.content.at_eof():
            response.release()
        else:
            response.close()


def _is_relayed(address: str) -> bool:
    return address.endswith(f":{RELAYED_PORT}")


def _describe_connect_failure(address: str, error: Exception, other_reasons: Sequence[str]) -> list[str]:
    """Describe a failed connection. A failed relay is mentioned only if there is no other reason to report."""
    if _is_relayed(address):
        return [] if other_reasons else [f"through other nodes: {describe_client_error(error)}"]
    return [f"{address}: {describe_client_error(error)}"]


def _put_lru[T](cache: OrderedDict[str, T], node: str, value: T) -> None:
    cache[node] = value
    cache.move_to_end(node)
    while len(cache) > NODES_MAX:
        cache.popitem(last=False)


async def _read_body(node: str, response: aiohttp.ClientResponse, bytes_max: int) -> bytes:
    content = bytearray()
    async for part in _iter_body(node, response, bytes_max):
        content += part
    return bytes(content)


async def _iter_body(node: str, response: aiohttp.ClientResponse, bytes_max: int) -> AsyncIterator[bytes]:
    """Yield the parts of a body. Raises ResponseTooLargeError if they exceed `bytes_max` bytes."""
    try:
        async for part in iter_body_chunks(response, bytes_max):
            yield part
    except BodyTooLargeError as error:
        raise ResponseTooLargeError(node, f"an answer of {error}") from None
    except TimeoutError:
        raise CallTimeoutError(node, "its response stalled") from None
    except (aiohttp.ClientError, OSError) as error:
        raise UnreachableError(node, f"the connection was lost ({one_line(str(error))})") from error


def _parse_refusal(node: str, status: int, content: bytes) -> CallRefusedError:
    body = parse_error_body(content)
    if body is None:
        text = "it refused the request with a response that this version does not understand"
        return CallRefusedError(node, status, "error", text, {})
    return CallRefusedError(node, status, body.code[:100], one_line(body.message), body.details)
