"""ProviderClient: sends requests to the API of a provider of rented machines.

    async with ProviderClient("vast", "https://console.vast.ai", key) as client:
        response = await client.request(LIST, query={"limit": "25"})

Calls of an endpoint take turns, spaced by the provider's minimum interval. A query is retried when the provider is
busy, failing or unreachable. An order is sent only once: it may have taken effect whatever the response. The key is
sent in a header and appears in no address, log or message. Calls follow the proxy variables.
"""

import asyncio
import json
import logging
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from typing import Self
from urllib.parse import quote, urlencode

import aiohttp
import numpy as np
from pydantic import BaseModel, ValidationError
from yarl import URL

from managers.rental.provider import OrderRefusedError, ProviderError
from managers.runtime.redaction import redact_text
from managers.state.printable_line import one_line
from p2p.auth.token_credentials import SecretToken
from p2p.transport.client.errors import describe_connect_error
from p2p.transport.client.http_client import iter_body_chunks
from p2p.transport.client.internet_proxy import find_proxy

RESPONSE_BYTES_MAX = 8 << 20
RETRY_STATUSES = frozenset({429, 500, 502, 503, 504})  # statuses after which the same query may succeed
REFUSALS = frozenset(range(400, 500)) - {408}  # statuses after which nothing was done
WAITS_S = (2.0, 4.0, 8.0, 16.0)  # the pause before each retry, which jitter may up to double
BACKOFF_S_MAX = 120.0  # longest wait when the provider asks to back off; a longer one fails the call
ORDER_BACKOFF_S_MAX = 30.0  # longest wait for an order, which must be sent while its node still holds the renter role
DOWNLOAD_S = 10.0
TURN_S_MAX = 300.0  # longest time that a call may queue for its endpoint
HEADERS = {"Accept-Encoding": "identity", "User-Agent": "ringrift-node"}

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ProviderEndpoint:
    """One kind of call."""

    method: str
    path: str  # each {} stands for an id
    pause_s: float  # the least time between the end of one call and the start of the next
    is_idempotent: bool = False  # changes nothing, so it can be repeated
    limit_s: float = 30.0  # timeout for one response
    quiet_s: float | None = None  # for a stream that never ends: the response is complete after this much silence


@dataclass(frozen=True, slots=True)
class ApiResponse:
    """A response of the provider, which may be an error."""

    status: int
    content: bytes
    retry_after_s: float = 0.0  # for how long the provider wants no such call

    def parse[Content: BaseModel](self, content: type[Content]) -> Content:
        """Parse the body as the model `content`. Raise ProviderError if it does not match."""
        try:
            return content.model_validate_json(self.content)
        except ValidationError as error:
            if self.content.lstrip()[:1] not in {b"{", b"["}:
                raise ProviderError(f"its response (status {self.status}) is not valid JSON: {self.excerpt}") from None
            first = error.errors(include_url=False, include_input=False)[0]
            where = ".".join(map(str, first["loc"])) or "the whole"
            raise ProviderError(f"its response has an unexpected format: {where}: {first['msg']}") from None

    @property
    def excerpt(self) -> str:
        """The beginning of the content, in one line."""
        return one_line(redact_text(self.content[:1000].decode(errors="replace")), 200)


@dataclass(slots=True)
class _RateLimitState:
    """Serializes the calls to an endpoint, and holds the earliest time for the next one."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    free_at: float = 0.0
    cause: str = ""  # the response with which the provider has asked for the latest pause


class ProviderClient:
    """Calls to one account; `async with` opens and closes the connections."""

    def __init__(
        self,
        provider: str,
        url: str,
        key: SecretToken,
        *,
        monotonic: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
        rng: np.random.Generator | None = None,
        spacing_s: float = 0.0,
    ) -> None:
        """`url` is the API's base URL. `spacing_s` is the shortest time between the starts of any two calls."""
        self.provider = provider
        self.responded_at: float | None = None  # the `Date` of the latest response, in unix seconds
        self._received_at = 0.0  # the monotonic time of that response
        self._url = url.rstrip("/")
        self._key = key
        self._monotonic = monotonic
        self._sleep = sleep
        self._rng = rng or np.random.default_rng()
        self._rate_limits: dict[ProviderEndpoint, _RateLimitState] = {}
        self._spacing_s = spacing_s
        self._next_call_at = 0.0

    async def __aenter__(self) -> Self:
        self._session = aiohttp.ClientSession(
            cookie_jar=aiohttp.DummyCookieJar(),
            auto_decompress=False,
            headers=HEADERS,
        )
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._session.close()

    def estimate_provider_time(self) -> float | None:
        """Return the present time on the provider's clock, or None if its latest response had no date."""
        return None if self.responded_at is None else self.responded_at + self._monotonic() - self._received_at

    async def request(
        self, endpoint: ProviderEndpoint, *ids: str, query: Mapping[str, str] | None = None, body: object = None
    ) -> ApiResponse:
        """Call an endpoint; returns the response, whatever its status, or raises ProviderError if none came."""
        path = self._url + endpoint.path.format(*(quote(identifier, safe="") for identifier in ids))
        target = f"{path}?{urlencode(query)}" if query else path
        content = b"" if body is None else json.dumps(body).encode()

        outcome = await self._send_rate_limited(endpoint, target, content)
        for wait_s in WAITS_S if endpoint.is_idempotent else ():
            if isinstance(outcome, ApiResponse) and not _is_worth_retrying(outcome):
                break
            self._back_off(endpoint, wait_s * (1 + self._rng.random()))
            outcome = await self._send_rate_limited(endpoint, target, content)
        if isinstance(outcome, ProviderError):
            raise outcome
        return outcome

    async def download(self, url: str) -> ApiResponse:
        """Fetch a file that the provider has put on another server, which does not get the key."""
        endpoint = ProviderEndpoint("GET", url, pause_s=0.0, limit_s=DOWNLOAD_S)
        try:
            async with await self._open(endpoint, url) as response:
                return ApiResponse(response.status, await _read_body(response, endpoint))
        except (aiohttp.ClientError, OSError, ValueError) as error:
            cause = describe_connect_error(error) or "no response"
            raise ProviderError(f"{self.provider}: cannot download a file: {one_line(redact_text(cause))}") from None

    async def _open(
        self, endpoint: ProviderEndpoint, url: str, content: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> aiohttp.ClientResponse:
        return await self._session.request(
            endpoint.method,
            URL(url, encoded=True),
            data=content or None,
            headers=headers,
            proxy=find_proxy(url),
            middlewares=(_no_retry_middleware(),),
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(total=endpoint.limit_s),
        )

    async def _send_rate_limited(
        self, endpoint: ProviderEndpoint, target: str, content: bytes
    ) -> ApiResponse | ProviderError:
        """Send a request when the endpoint may be called again."""
        limit = self._rate_limits.setdefault(endpoint, _RateLimitState())
        try:
            async with asyncio.timeout(TURN_S_MAX):
                await limit.lock.acquire()
        except TimeoutError:
            raise OrderRefusedError(f"{self.provider}: too many calls are queued") from None

        try:
            wait_s = limit.free_at - self._monotonic()
            if wait_s > (BACKOFF_S_MAX if endpoint.is_idempotent else ORDER_BACKOFF_S_MAX):
                raise OrderRefusedError(
                    f"{self.provider} is rate-limiting these calls for {wait_s:.0f} s: {limit.cause}"
                )
            if wait_s > 0:
                await self._sleep(wait_s)
            await self._wait_for_account_rate_limit()
            outcome = await self._send(endpoint, target, content)
            self._back_off(endpoint, endpoint.pause_s)
            if isinstance(outcome, ApiResponse):
                self._back_off(endpoint, outcome.retry_after_s)
                limit.cause = outcome.excerpt if outcome.retry_after_s else ""
            return outcome
        finally:
            limit.lock.release()

    async def _wait_for_account_rate_limit(self) -> None:
        now = self._monotonic()
        start = max(now, self._next_call_at)
        self._next_call_at = start + self._spacing_s
        if start > now:
            await self._sleep(start - now)

    def _back_off(self, endpoint: ProviderEndpoint, seconds: float) -> None:
        limit = self._rate_limits[endpoint]
        limit.free_at = max(limit.free_at, self._monotonic() + seconds)

    async def _send(self, endpoint: ProviderEndpoint, target: str, content: bytes) -> ApiResponse | ProviderError:
        secret = self._key.reveal()
        headers = {"Authorization": f"Bearer {secret}", "Accept": "application/json"}
        if content:
            headers["Content-Type"] = "application/json"
        call_name = f"{self.provider}: {endpoint.method} {endpoint.path}"
        route = " through the proxy that the environment names" if find_proxy(target) else ""
        try:
            async with await self._open(endpoint, target, content, headers) as response:
                self.responded_at = _parse_date(response.headers)
                self._received_at = self._monotonic()
                body = (await _read_body(response, endpoint)).replace(secret.encode(), b"(key)")
                logger.debug("%s: status %d", call_name, response.status)
                return ApiResponse(response.status, body, _parse_retry_after(response.headers))
        except TimeoutError:
            return ProviderError(f"{call_name}{route}: no response within {endpoint.limit_s:g} s")
        except aiohttp.ClientHttpProxyError as error:  # its text has the proxy's password
            return OrderRefusedError(f"{call_name}{route}: the proxy has responded with status {error.status}")
        except (aiohttp.ClientError, OSError, ValueError) as error:
            cause = error.os_error if isinstance(error, aiohttp.ClientConnectorError) else error
            reason = redact_text(describe_connect_error(cause).replace(secret, "(key)"), [find_proxy(target) or secret])
            return ProviderError(f"{call_name}{route}: {one_line(reason)}")


def _is_worth_retrying(response: ApiResponse) -> bool:
    return response.status in RETRY_STATUSES and response.retry_after_s <= BACKOFF_S_MAX


async def _read_body(response: aiohttp.ClientResponse, endpoint: ProviderEndpoint) -> bytes:
    """Read a whole body, or as much of an endless stream as arrives before it pauses or its time is up."""
    chunks = iter_body_chunks(response, RESPONSE_BYTES_MAX)
    if endpoint.quiet_s is None:
        return b"".join([chunk async for chunk in chunks])
    body = bytearray()
    with suppress(TimeoutError):
        async with asyncio.timeout(endpoint.quiet_s) as silence:
            async for chunk in chunks:
                body += chunk
                silence.reschedule(asyncio.get_running_loop().time() + endpoint.quiet_s)
    return bytes(body)


def _no_retry_middleware() -> aiohttp.ClientMiddlewareType:
    """Forbid a second send: aiohttp repeats a PUT after a broken connection, which would rent twice."""
    is_sent = False

    async def send(request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
        nonlocal is_sent
        if is_sent:
            raise aiohttp.ServerDisconnectedError
        is_sent = True
        return await handler(request)

    return send


def _parse_date(headers: Mapping[str, str]) -> float | None:
    with suppress(ValueError):
        return parsedate_to_datetime(headers.get("Date", "")).timestamp()
    return None


def _parse_retry_after(headers: Mapping[str, str]) -> float:
    """The seconds in `Retry-After`; 0 without it, and for a date, since clocks differ."""
    with suppress(ValueError):
        return max(0.0, float(headers.get("Retry-After", 0)))
    return 0.0
