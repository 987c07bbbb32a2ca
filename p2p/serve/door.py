"""Door: checks each request before its handler runs, and counts it afterwards.

The order is: the page that sent it, the route, the token, the limits of the caller, the body. So a caller that is
refused costs no parsing.
"""

import time
from collections.abc import Collection, Sequence

from aiohttp import web

from p2p.api.guard import BODY_S, CHALLENGE, NEEDS_TOKEN, NO_CREDENTIAL
from p2p.api.routes import Route
from p2p.net.connection_limits import admitted
from p2p.net.credentials import bearer_of
from p2p.net.errors import Handler, RequestError, errors_as_answers
from p2p.net.json_body import read_body
from p2p.net.peer import site_of
from p2p.net.principals import EVERYBODY, always
from p2p.serve.callers import CallerLimits, Tokens
from p2p.serve.metrics import ServeMetrics

ANY_ORIGIN = "*"
CALLER = web.RequestKey("caller", str)  # the name of the request's token
PREFLIGHT = {
    "Access-Control-Allow-Methods": "GET, POST",
    "Access-Control-Allow-Headers": "Authorization, Content-Type",
    "Access-Control-Max-Age": "7200",
}
HEADERS = {401: CHALLENGE, 429: {"Retry-After": "1"}, 503: {"Retry-After": "1"}}  # by status


class Door:
    """Its `middleware` is the only one of the server."""

    def __init__(
        self, routes: Sequence[Route], limits: CallerLimits, origins: Collection[str], metrics: ServeMetrics
    ) -> None:
        """`origins`: the websites whose pages may call the server."""
        self._routes = {route.pattern: route for route in routes}
        self._limits = limits
        self._origins = origins
        self._metrics = metrics
        self.tokens: Tokens | None = None  # None: anyone may call
        self.is_closing = False  # each connection ends with its next answer

    @web.middleware
    async def middleware(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Answer a request, errors included."""
        begun = time.monotonic()
        answer = await errors_as_answers(request, lambda _: self._checked(request, handler))
        answer.headers.update(HEADERS.get(answer.status, {}))
        if (origin := request.headers.get("Origin")) is not None and self._is_allowed(origin):
            answer.headers.update({"Access-Control-Allow-Origin": origin, "Vary": "Origin"})
        if self.is_closing:
            answer.force_close()
        route = request.path if request.path in self._routes else "other"
        self._metrics.count(route, answer.status, request.get(CALLER, ""), time.monotonic() - begun)
        return answer

    async def _checked(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if (origin := request.headers.get("Origin")) is not None and not self._is_allowed(origin):
            raise RequestError(
                "this website is not allowed to call the server; start the server with --allow-origin",
                403,
                code="foreign_page",
            )
        route = self._routes.get(request.path)
        if route is None:
            raise RequestError(f"unknown path; this server has {', '.join(self._routes)}", 404)
        if request.method == "OPTIONS":
            return web.Response(status=204, headers=PREFLIGHT)
        if route.principals == EVERYBODY:
            return await handler(request)
        with self._limits.admitted(self._caller(request), time.monotonic()):
            await read_body(request, BODY_S, route.body_bytes_max)
            admitted(request.transport, known=True, stands=always)
            return await handler(request)

    def _is_allowed(self, origin: str) -> bool:
        return ANY_ORIGIN in self._origins or origin in self._origins

    def _caller(self, request: web.Request) -> str:
        """The name of the token or, on a server without tokens, the address."""
        if self.tokens is None:
            return site_of(request.remote or "")
        header = request.headers.get("Authorization")
        if header is None:
            raise RequestError(NEEDS_TOKEN, 401, code=NO_CREDENTIAL)
        name = self.tokens.name_of(bearer_of(header) or "")
        if name is None:
            raise RequestError("invalid token: this server does not accept it", 401, code="wrong_token")
        request[CALLER] = name
        return name
