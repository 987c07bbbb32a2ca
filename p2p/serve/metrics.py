"""The metrics of `ringrift serve`, for Prometheus (docs/guide/serve.md)."""

from collections.abc import Callable, Iterator

from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from managers.runtime.condition import ConditionRegistry
from managers.runtime.duties import DutyRegistry
from managers.serving.move_workers import MoveWorkerPool
from p2p.api.health_metrics import build_condition_gauge, collect_duty_metrics
from p2p.api.public.moves import ChampionProvider
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.serving.web_game.worker_protocol import WebTaskResult

BUCKETS_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0)


class ServeMetrics(Collector):
    """Counts requests, and reads the other figures on each scrape."""

    def __init__(
        self,
        workers: MoveWorkerPool,
        champions: ChampionProvider,
        problems: Callable[[], list[str]],
        conditions: ConditionRegistry,
        duties: DutyRegistry,
    ) -> None:
        self._workers = workers
        self._champions = champions
        self._problems = problems
        self._conditions = conditions
        self._duties = duties
        self._registry = CollectorRegistry()
        self._requests = Counter(
            "ringrift_serve_requests", "Requests answered.", ("route", "status", "caller"), registry=self._registry
        )
        self._seconds = Histogram(
            "ringrift_serve_request_seconds",
            "Latency of successful responses.",
            ("route",),
            buckets=BUCKETS_S,
            registry=self._registry,
        )
        self._null_moves = Counter(
            "ringrift_serve_null_moves", "Requests of the web game that got no move.", registry=self._registry
        )
        self._searches = Counter(
            "ringrift_serve_searches", "Moves of the web game that need a search.", registry=self._registry
        )
        self._cut_short = Counter(
            "ringrift_serve_cut_short",
            "Searches and turn checks that were cut short.",
            ("part",),
            registry=self._registry,
        )
        self._registry.register(self)

    def record_request(self, route: str, status: int, caller: str, seconds: float) -> None:
        """Count a request. `caller` is the name of its token or "", which keeps the number of label values small."""
        self._requests.labels(route, status, caller).inc()
        if status == 200:
            self._seconds.labels(route).observe(seconds)

    def count_unplayable_position(self) -> None:
        """Count a position that the web game has to play itself."""
        self._null_moves.inc()

    def count_search(self, result: WebTaskResult) -> None:
        """Count a move of the web game that needed a search."""
        self._searches.inc()
        self._cut_short.labels("search").inc(result.is_search_cut_short)
        self._cut_short.labels("turn_check").inc(result.is_check_cut_short)

    def render(self) -> bytes:
        """Render all metrics in Prometheus's text format."""
        return generate_latest(self._registry)

    def collect(self) -> Iterator[Metric]:
        """Yield the current metrics of the workers, champions, conditions and duties."""
        workers = self._workers
        yield GaugeMetricFamily("ringrift_serve_open_requests", "Requests being worked on.", workers.open_requests)
        yield GaugeMetricFamily("ringrift_serve_workers", "Workers that take requests.", len(workers.pids))
        yield CounterMetricFamily("ringrift_serve_worker_failures", "Workers that have failed.", workers.failures)
        yield GaugeMetricFamily("ringrift_serve_problems", "Problems that /health lists.", len(self._problems()))
        versions = GaugeMetricFamily(
            "ringrift_serve_champion_version", "Version of the champion.", labels=("game", "sha256")
        )
        for game in map(str, CONFIG_KEYS):
            if (player := self._champions.get_champion_info(game)) is not None:
                versions.add_metric((game, player.sha256 or ""), player.version or 0)
        yield versions
        yield build_condition_gauge(self._conditions.active)
        yield from collect_duty_metrics(self._duties.statuses)
