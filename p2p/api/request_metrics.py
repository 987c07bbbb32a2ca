"""Counts HTTP requests by route, method and status, and records refusals and the lag of the event loop.

Counts begin with the process. Requests are labelled by their route pattern, so there are few labels.
"""

from collections import Counter, deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from aiohttp import web
from aiohttp.typedefs import Middleware

from p2p.api.routes import find_route
from p2p.transport.server.error_responses import CLIENT_GONE, Handler

METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8"
METHODS = frozenset({"GET", "HEAD", "POST", "DELETE"})
OTHER = "other"
LAGS_MAX = 120  # how many lag measurements are kept, which is one minute's worth


@dataclass(frozen=True, slots=True)
class RequestCounts:
    """The counts at one moment."""

    requests: Mapping[tuple[str, str, str], int]  # by route, method, status
    refusals: Mapping[str, int]  # by code
    lag_s: float  # the event loop's longest lag in the last minute
    tasks: int = 0  # the number of tasks in the event loop
    relayed_bytes: int = 0  # bytes that this node has relayed between other nodes


NO_REQUESTS = RequestCounts({}, {}, 0.0)


class RequestMetrics:
    """Counts requests; use it only on the event loop's thread."""

    def __init__(self, refusals: Mapping[str, int], relayed_bytes: Callable[[], int] = lambda: 0) -> None:
        """Begin with all counts at zero.

        `refusals` is the live counter of the refusal log, by code.
        """
        self._requests: Counter[tuple[str, str, str]] = Counter()
        self._refusals = refusals
        self._relayed_bytes = relayed_bytes
        self._lags: deque[float] = deque(maxlen=LAGS_MAX)

    def count_request(self, method: str, path: str, status: int) -> None:
        """Count a request with the status of its response."""
        route = find_route(method, path)
        route_label = route.pattern if route else OTHER
        method_label = method if method in METHODS else OTHER
        self._requests[route_label, method_label, str(status)] += 1

    def record_event_loop_lag(self, seconds: float) -> None:
        """Record by how many seconds the event loop was late."""
        self._lags.append(max(0.0, seconds))

    def snapshot(self, tasks: int = 0) -> RequestCounts:
        """Return the current counts. `tasks` is the number of tasks in the event loop."""
        lag_s = max(self._lags, default=0.0)
        return RequestCounts(dict(self._requests), dict(self._refusals), lag_s, tasks, self._relayed_bytes())


def request_count_middleware(metrics: RequestMetrics) -> Middleware:
    """Return the middleware that counts requests. It must be outermost, to see each response as it is sent."""

    @web.middleware
    async def counting(request: web.Request, handler: Handler) -> web.StreamResponse:
        status = CLIENT_GONE
        try:
            response = await handler(request)
            status = response.status
            return response
        finally:
            metrics.count_request(request.method, request.raw_path.partition("?")[0], status)

    return counting
