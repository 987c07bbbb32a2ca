"""ServeRequestGuard: checks each request before its handler runs, and counts it afterwards.

The order is: the page that sent it, the route, the network or token, the limits of the caller, the body. So a
caller that is refused costs no parsing.
"""

import time
from collections.abc import Collection, Sequence

from aiohttp import web

from p2p.api.auth_middleware import BODY_S, CHALLENGE, NEEDS_TOKEN, NO_CREDENTIAL
from p2p.api.routes import Route
from p2p.auth.credentials import parse_bearer_token
from p2p.auth.principals import EVERYBODY, always_valid
from p2p.auth.refusal import Refusal
from p2p.serve.callers import CallerRateLimiter, CallerTokens
from p2p.serve.metrics import ServeMetrics
from p2p.serve.options import ServeOptions
from p2p.serve.web_game_api import reject_unsupported_route
from p2p.transport.peer_address import identify_peer, is_loopback, rate_limit_key
from p2p.transport.server.acceptor import mark_authenticated
from p2p.transport.server.error_responses import CLIENT_GONE, CODES, Handler, RequestError, error_middleware
from p2p.transport.server.json_io import read_body
from p2p.transport.server.refusal_log import RefusalLog
from ringrift_core.config.addresses import is_in_network

ANY_ORIGIN = "*"
CALLER = web.RequestKey("caller", str)  # the name of the request's token
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, POST",
    "Access-Control-Allow-Headers": "Authorization, Content-Type",
    "Access-Control-Max-Age": "7200",
}
HEADERS = {401: CHALLENGE, 429: {"Retry-After": "1"}, 503: {"Retry-After": "1"}}  # by status


class ServeRequestGuard:
    """Its `middleware` is the only one of the server."""

    def __init__(
        self, routes: Sequence[Route], web_game_paths: Collection[str], options: ServeOptions, metrics: ServeMetrics
    ) -> None:
        """The handlers of `web_game_paths` read their own bodies."""
        self._routes = {route.pattern: route for route in routes}
        self._web_game_paths = web_game_paths
        self._paths = (*self._routes, *web_game_paths)
        self._limits = CallerRateLimiter(options.open_max, options.per_s)
        self._origins = options.origins
        self._networks = options.networks
        self._refusals = RefusalLog(time.monotonic)
        self._metrics = metrics
        self.tokens: CallerTokens | None = None  # None: nobody needs a token
        self.is_closing = False  # each connection ends with its next answer

    @web.middleware
    async def middleware(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Answer a request, errors included."""
        started = time.monotonic()
        response = await error_middleware(request, lambda _: self._check_and_handle(request, handler))
        response.headers.update(HEADERS.get(response.status, {}))
        if (origin := request.headers.get("Origin")) is not None and self._is_origin_allowed(origin):
            response.headers.update({"Access-Control-Allow-Origin": origin, "Vary": "Origin"})
        if self.is_closing:
            response.force_close()
        route = request.path if request.path in self._paths else "other"
        if route in self._web_game_paths and response.status >= 400 and response.status != CLIENT_GONE:
            # The game hides failures behind random moves, so its operator may notice them only here.
            refusal = Refusal(CODES.get(response.status, response.reason), response.status, response.reason)
            self._refusals.record(refusal, request.method, route, request.remote or "")
        self._metrics.record_request(route, response.status, request.get(CALLER, ""), time.monotonic() - started)
        return response

    async def _check_and_handle(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if (origin := request.headers.get("Origin")) is not None and not self._is_origin_allowed(origin):
            raise RequestError(
                "this website is not allowed to call the server; start the server with --allow-origin",
                403,
                code="foreign_page",
            )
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
            mark_authenticated(request.transport, known=True, is_valid=always_valid)
            return await handler(request)

    def _is_origin_allowed(self, origin: str) -> bool:
        return ANY_ORIGIN in self._origins or origin in self._origins

    def _is_from_allowed_network(self, request: web.Request) -> bool:
        """A proxy inside the network must not admit everyone outside it. Without tokens, this machine is allowed."""
        peer = identify_peer(request.transport, request.headers)
        is_listed = any(is_in_network(peer.address, network) for network in self._networks)
        return not peer.proxied and (is_listed or (self.tokens is None and is_loopback(peer.address)))

    def _authenticate_caller(self, request: web.Request) -> str:
        """The name of the token or, for a caller that needs none, the address."""
        header = request.headers.get("Authorization")
        if self.tokens is None:
            if self._networks and not self._is_from_allowed_network(request):
                raise RequestError(
                    f"{request.remote} is not in an allowed network, or a proxy has forwarded the request; connect "
                    "directly from a network that is listed in --allow-network",
                    403,
                    code="foreign_network",
                )
            return rate_limit_key(request.remote or "")
        if header is None and self._is_from_allowed_network(request):
            return rate_limit_key(request.remote or "")
        if header is None:
            raise RequestError(NEEDS_TOKEN, 401, code=NO_CREDENTIAL)
        name = self.tokens.find_caller(parse_bearer_token(header) or "")
        if name is None:
            raise RequestError("invalid token: this server does not accept it", 401, code="wrong_token")
        request[CALLER] = name
        return name
