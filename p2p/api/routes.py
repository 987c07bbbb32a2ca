"""The table of all HTTP routes, and finding the one that a request matches.

The server mounts this table and the auth middleware reads permissions from it. `/openapi.json` and
docs/reference/http.md are generated from it. A request that matches no route is refused.
"""

import re
from collections.abc import Iterator
from functools import cache, lru_cache

from p2p.api.admin.routes import ADMIN_ROUTES
from p2p.api.peer.routes import PEER_ROUTES
from p2p.api.public.routes import PUBLIC_ROUTES
from p2p.api.route_spec import Route
from p2p.auth.principals import Principal

SEGMENT = "[A-Za-z0-9._~-]{1,128}"  # what a {name} in a path matches; no characters that need escaping
PATH_CHARS_MAX = 1024
ROUTE_CACHE_SIZE = 1024  # how many recent lookups are cached
ROUTES = (*PUBLIC_ROUTES, *ADMIN_ROUTES, *PEER_ROUTES)


def is_route_allowed(method: str, path: str, principal: Principal) -> bool:
    """Return whether a principal may use a route."""
    route = find_route(method, path)
    return route is not None and principal in route.principals


@lru_cache(ROUTE_CACHE_SIZE)
def find_route(method: str, path: str) -> Route | None:
    """Return the route for a method and a raw path without its query, or None if the table has none.

    HEAD counts as GET. A path with a percent-escape, an empty segment, `.` or `..` matches no route.
    """
    route_method = "GET" if method == "HEAD" else method
    return next((route for route in _routes_matching_path(path) if route.method == route_method), None)


def allowed_methods(path: str) -> list[str]:
    """Return the methods that are allowed at a path, sorted."""
    methods = {route.method for route in _routes_matching_path(path)}
    return sorted(methods | ({"HEAD"} if "GET" in methods else set()))


@lru_cache(ROUTE_CACHE_SIZE)
def strip_param_names(pattern: str) -> str:
    """Return a pattern without its parameter names. Patterns of the same shape match the same paths."""
    return re.sub(r"\{[^{}]*\}", "{}", pattern)


def _routes_matching_path(path: str) -> Iterator[Route]:
    if len(path) > PATH_CHARS_MAX:
        return
    for pattern, matcher in _compile_path_patterns():
        if matcher.fullmatch(path):
            yield from (route for route in ROUTES if route.pattern == pattern)


@cache
def _compile_path_patterns() -> tuple[tuple[str, re.Pattern[str]], ...]:
    patterns = dict.fromkeys(route.pattern for route in ROUTES)
    segment = f"(?!\\.\\.?(?:/|\\Z)){SEGMENT}"  # the lookahead excludes the segments `.` and `..`
    matchers = []
    for pattern in patterns:
        regex = re.escape(strip_param_names(pattern)).replace(r"\{\}", segment)
        matchers.append((pattern, re.compile(regex)))
    return tuple(matchers)
