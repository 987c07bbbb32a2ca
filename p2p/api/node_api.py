"""Builds the aiohttp application that a node serves: the handlers, mounted by the table of routes, behind the guard."""

import asyncio
from collections.abc import Iterable

from aiohttp import web

from p2p.api.first_release import strip_new_fields_middleware
from p2p.api.guard import AuthContext, auth_middleware
from p2p.api.openapi import openapi_json
from p2p.api.request_metrics import RequestMetrics, request_count_middleware
from p2p.api.routes import ROUTES, Route
from p2p.net.errors import error_middleware
from p2p.net.json_answer import Handlers, raw_json_response
from ringrift_core.errors import InvariantError

# The largest limit of any route; the guard enforces the limit of each route
BODY_BYTES_MAX = max(route.body_bytes_max for route in ROUTES)


def build_node_app(
    handlers: Handlers, auth: AuthContext, metrics: RequestMetrics, *, aliased: bool = False
) -> web.Application:
    """An application with these handlers; with `aliased`, only those that the monitoring ports serve."""
    middlewares = [
        request_count_middleware(metrics),
        error_middleware,
        auth_middleware(auth),
        strip_new_fields_middleware,
    ]
    app = web.Application(middlewares=middlewares, client_max_size=BODY_BYTES_MAX)
    routes = [route for route in ROUTES if route.aliased] if aliased else ROUTES
    app.add_routes(build_route_defs(handlers, routes))
    return app


def build_route_defs(handlers: Handlers, routes: Iterable[Route] = ROUTES) -> list[web.RouteDef]:
    """The aiohttp routes of all rows that have a handler; InvariantError for a handler without a row."""
    known = {f"{route.method} {route.pattern}" for route in ROUTES}
    if unknown := sorted(handlers.keys() - known):
        raise InvariantError(f"no route is called {', '.join(unknown)}")
    return [
        web.route(route.method, route.pattern, handler)
        if route.method != "GET"
        else web.get(route.pattern, handler)  # takes HEAD too
        for route in routes
        if (handler := handlers.get(f"{route.method} {route.pattern}")) is not None
    ]


def openapi_handlers() -> Handlers:
    """The handler of `/openapi.json`, which describes the table of routes."""
    cached: list[str] = []

    async def openapi(_request: web.Request) -> web.Response:
        if not cached:
            cached.append(await asyncio.to_thread(openapi_json))
        return raw_json_response(cached[0])

    return {"GET /openapi.json": openapi}
