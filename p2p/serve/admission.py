"""Admits or refuses each request by the caller's token and limits, and counts it afterwards.

The checks run in this order: origin, route, network or token, the caller's limits, body. So a refused caller costs no
parsing.
"""

import hashlib
import re
import time
from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import lru_cache
from pathlib import Path

from aiohttp import web

from managers.runtime.token_bucket import TokenBucket
from p2p.api.auth_middleware import BODY_S, CHALLENGE, NEEDS_TOKEN, NO_CREDENTIAL
from p2p.api.route_spec import Route
from p2p.auth.principals import EVERYBODY, always_valid
from p2p.auth.private_files import read_private_file
from p2p.auth.refusal import Refusal
from p2p.auth.token_credentials import CHARS_MAX, CHARS_MIN, has_bearer_scheme, is_well_formed_token, parse_bearer_token
from p2p.serve.metrics import ServeMetrics
from p2p.serve.options import ANY_ORIGIN, ServeOptions
from p2p.serve.web_game import reject_unsupported_route
from p2p.transport.request_source import classify_connection, is_loopback, rate_limit_key
from p2p.transport.server.connection_acceptor import record_connection_auth
from p2p.transport.server.error_responses import CLIENT_GONE, CODES, Handler, RequestError, error_middleware
from p2p.transport.server.json_io import read_body
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.config.environment import ConfigError, strip_quotes
from ringrift_core.config.readers.text_decoding import decode_text
from ringrift_core.errors import StorageError

FILE_BYTES_MAX = 1 << 20
LINE = re.compile(r"([A-Za-z0-9][A-Za-z0-9._-]{0,63})\s+(\S+)")
CALLERS_MAX = 10_000  # only this many recent callers have their rate tracked
BURST_S = 2.0  # a caller may burst this many seconds' worth of requests
CALLER = web.RequestKey("caller", str)  # the name of the request's token
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, POST",
    "Access-Control-Allow-Headers": "Authorization, Content-Type",
    "Access-Control-Max-Age": "7200",
}
HEADERS = {401: CHALLENGE, 429: {"Retry-After": "1"}, 503: {"Retry-After": "1"}}  # by status


class CallerTokens:
    """The names of callers by their tokens. Only digests are kept and compared."""

    def __init__(self, path: Path) -> None:
        """Read a file with a name and a token on each line.

        Raise ConfigError if it is invalid. The message gives the line number, but never a token.
        """
        try:
            text = decode_text(read_private_file(path, FILE_BYTES_MAX), str(path))
        except (StorageError, ValueError) as error:
            raise ConfigError(f"--tokens: {error}") from error
        if not text.strip():  # the file may be in the middle of being rewritten
            raise ConfigError(f"{path} is empty; add a line with a name and a token, or a # comment to admit nobody")

        self._names: dict[bytes, str] = {}
        for number, line in enumerate(text.split("\n"), 1):
            content = line.partition("#")[0].strip()
            if not content:
                continue
            match = LINE.fullmatch(content)
            token = strip_quotes(match[2]) if match else ""
            if match is None or not is_well_formed_token(token):
                raise ConfigError(
                    f"{path}:{number}: expected a name, a space and a token of {CHARS_MIN} to {CHARS_MAX} letters, "
                    "digits and -._~+/="
                )
            caller = match[1]
            if self._names.setdefault(_hash_token(token), caller) != caller:
                raise ConfigError(f"{path}:{number}: another caller has the same token; give each caller its own")

    def find_caller(self, token: str) -> str | None:
        """Return the name of the caller that has a token, or None for an unknown token."""
        return self._names.get(_hash_token(token))


class CallerRateLimiter:
    """Limits the open requests and the rate of each caller."""

    def __init__(self, open_max: int, per_s: float | None) -> None:
        """Allow each caller `open_max` concurrent requests, and `per_s` per second unless that is None."""
        self._open_max = open_max
        self._per_s = per_s
        self._open: Counter[str] = Counter()
        burst = max(1.0, BURST_S * (per_s or 0.0))
        self._get_bucket = lru_cache(CALLERS_MAX)(lambda _caller: TokenBucket(per_s or 0.0, burst))

    @contextmanager
    def admit_request(self, caller: str, now: float) -> Iterator[None]:
        """Count a request as open during the block. Raise RequestError (429) if the caller is over a limit."""
        if self._open[caller] >= self._open_max:
            raise _rate_limit_error(
                f"you have reached the limit of {self._open_max} concurrent requests; wait for them to finish"
            )
        if self._per_s is not None and not self._get_bucket(caller).try_acquire(now):
            raise _rate_limit_error(f"rate limit exceeded: you may send {self._per_s:g} requests per second")
        self._open[caller] += 1
        try:
            yield
        finally:
            self._open[caller] -= 1
            if not self._open[caller]:
                del self._open[caller]


class ServeRequestGuard:
    """Checks the origin, route, credentials and limits of each request, as the server's only middleware."""

    def __init__(
        self, routes: Sequence[Route], web_game_paths: Collection[str], options: ServeOptions, metrics: ServeMetrics
    ) -> None:
        """Guard the `routes` and the `web_game_paths`. The handlers of the latter read their own bodies."""
        self._routes = {route.pattern: route for route in routes}
        self._web_game_paths = web_game_paths
        self._paths = (*self._routes, *web_game_paths)
        self._limits = CallerRateLimiter(options.open_max, options.per_s)
        self._origins = options.origins
        self._networks = options.networks
        self._refusals = RefusalLog(time.monotonic)
        self._metrics = metrics
        self.tokens: CallerTokens | None = None  # None: nobody needs a token
        self.is_closing = False  # each connection ends with its next response

    @web.middleware
    async def middleware(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Respond to a request, errors included."""
        started = time.monotonic()
        response = await error_middleware(request, lambda _: self._check_and_handle(request, handler))
        response.headers.update(HEADERS.get(response.status, {}))
        origin = request.headers.get("Origin")
        if origin is not None and self._is_origin_allowed(origin):
            response.headers.update({"Access-Control-Allow-Origin": origin, "Vary": "Origin"})
        if self.is_closing:
            response.force_close()

        route = request.path if request.path in self._paths else "other"
        if route in self._web_game_paths and response.status >= 400 and response.status != CLIENT_GONE:
            # The web game plays a random move when a request fails, so this log may be the only sign of the failure.
            refusal = Refusal(CODES.get(response.status, response.reason), response.status, response.reason)
            self._refusals.record(refusal, request.method, route, request.remote or "")
        self._metrics.record_request(route, response.status, request.get(CALLER, ""), time.monotonic() - started)
        return response

    async def _check_and_handle(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        origin = request.headers.get("Origin")
        if origin is not None and not self._is_origin_allowed(origin):
            message = "this website is not allowed to call the server; start the server with --allow-origin"
            raise RequestError(message, 403, code="foreign_page")
        if request.path not in self._paths:
            reject_unsupported_route(request.path)
            raise RequestError(f"unknown path; this server has {', '.join(self._paths)}", 404)
        if request.method == "OPTIONS":
            return web.Response(status=204, headers=PREFLIGHT)

        route = self._routes.get(request.path)
        if route is not None and route.principals == EVERYBODY:
            return await handler(request)
        with self._limits.admit_request(self._authenticate_caller(request), time.monotonic()):
            if route is not None:
                await read_body(request, BODY_S, route.body_bytes_max)
            record_connection_auth(request.transport, known=True, is_valid=always_valid)
            return await handler(request)

    def _is_origin_allowed(self, origin: str) -> bool:
        return ANY_ORIGIN in self._origins or origin in self._origins

    def _is_from_allowed_network(self, request: web.Request) -> bool:
        """Whether a request comes directly from an allowed network. Without tokens, this machine counts as one.

        Proxied requests never do, or a proxy inside the network would admit everyone outside it.
        """
        peer = classify_connection(request.transport, request.headers)
        is_listed = any(is_in_network(peer.address, network) for network in self._networks)
        return not peer.proxied and (is_listed or (self.tokens is None and is_loopback(peer.address)))

    def _authenticate_caller(self, request: web.Request) -> str:
        """Return the name of the caller's token, or its address if it needs none. Raises RequestError if refused."""
        if self.tokens is None:
            if self._networks and not self._is_from_allowed_network(request):
                raise RequestError(
                    f"{request.remote} is not in an allowed network, or a proxy has forwarded the request; connect "
                    "directly from a network that is listed in --allow-network",
                    403,
                    code="foreign_network",
                )
            return rate_limit_key(request.remote or "")

        header = request.headers.get("Authorization", "")
        if not has_bearer_scheme(header):
            if self._is_from_allowed_network(request):
                return rate_limit_key(request.remote or "")
            raise RequestError(NEEDS_TOKEN, 401, code=NO_CREDENTIAL)
        name = self.tokens.find_caller(parse_bearer_token(header) or "")
        if name is None:
            raise RequestError("invalid token: this server does not accept it", 401, code="wrong_token")
        request[CALLER] = name
        return name


def _rate_limit_error(message: str) -> RequestError:
    return RequestError(message, 429, code="too_many_requests")


def _hash_token(token: str) -> bytes:
    return hashlib.sha256(token.encode()).digest()
