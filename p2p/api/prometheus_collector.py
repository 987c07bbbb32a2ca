"""Computes the Prometheus metrics for each scrape from the node's status and the replicated state.

Counters of games, training runs, promotions and rollbacks come from the replicated state, so they survive restarts.
Those with a fixed set of labels start at 0 for every label. docs/reference/metrics.md lists all metrics.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from itertools import product

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.metrics_core import Metric

from managers.audit.valid_ratings import with_valid_ratings
from managers.cluster.usage_records import WasteCause
from managers.rental.ledger import Ledger, RentalPhase
from managers.rental.ledger_updates import estimate_current_costs
from managers.report.diagnostics.advice import MEMBER_ROW, count_advice_kinds
from managers.report.diagnostics.problems import has_majority, own_conditions, unschedulable_nodes
from managers.report.learning.listings import rated_digests
from managers.report.status_lists import CANONICAL
from managers.report.status_records import GameStatus, NodeStatus
from managers.report.summary.costs import find_rental_stage, split_cost, total_hourly_cost
from managers.report.summary.records import RentalStage
from managers.runtime.condition import ConditionType
from managers.runtime.health import HEALTHY_STATES
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from p2p.api.health_metrics import build_condition_gauge, collect_duty_metrics
from p2p.api.request_metrics import NO_REQUESTS, RequestCounts
from ringrift_core.config.schema import BOARD_TYPES

GAMES = tuple(f"{board}_{players}p" for board in BOARD_TYPES for players in (2, 3, 4))
RUN_OUTCOMES = ("succeeded", "failed", "cancelled", "lost")  # the ways in which a training run can end
ROLLBACK_TRIGGERS = ("manual", "auto_elo", "auto_error")
DIGEST_CHARS = 16  # labels show this many characters of a net's digest
JOB_KINDS = ("selfplay", "training", "gauntlet", "part", "canary", "helper", "rival", "trial", "rating")
JOB_STAGES = {JobStatus.QUEUED: "waiting", JobStatus.LEASED: "assigned", JobStatus.RUNNING: "running"}
PROBLEM_KINDS = (  # the kinds of advice that the `troubles` metric counts
    *("halted", "majority", "failing", "machines", "services", "danger", "gpus"),
    *("stuck", "regression", "no games", "waits", "missing", "canonical", "held", "doubted", "lost", "waste"),
    MEMBER_ROW,
)


class NodeMetricsCollector:
    """Collects the metrics for one scrape."""

    def __init__(
        self,
        status: NodeStatus,
        state: ClusterState,
        counts: RequestCounts,
        baselines: Mapping[str, float],
        ledger: Ledger | None = None,
    ) -> None:
        self._status = status
        self._state = with_valid_ratings(state)
        self._counts = counts
        self._baselines = baselines
        self._ledger = ledger

    def collect(self) -> Iterator[Metric]:
        """Yield every metric with its samples."""
        yield from self._collect_lifetime_counters()
        yield from self._collect_game_metrics()
        yield from self._collect_model_metrics()
        yield from self._collect_job_metrics()
        yield from self._collect_member_metrics()
        yield from self._collect_gpu_efficiency()
        yield from self._collect_spending()
        yield from self._collect_local_metrics()
        yield from collect_duty_metrics(self._status.duties)
        yield from self._collect_http_metrics()
        yield build_condition_gauge(self._status.conditions)

    def _collect_lifetime_counters(self) -> Iterator[Metric]:
        games_counter = empty_counter("games_synced", "Total games played by each node.", ("host",))
        games_by_host: dict[str, int] = {self._status.node_id: 0}
        for learner in self._state.learners.values():
            for node, count in learner.data.items():
                games_by_host[node] = games_by_host.get(node, 0) + count.games
        for host, games in games_by_host.items():
            games_counter.add_metric([host], games)
        yield games_counter

        runs = empty_counter("training_runs", "Finished training runs, by outcome.", ("config", "status"))
        for game, outcome in product(GAMES, RUN_OUTCOMES):
            runs.add_metric([game, outcome], self._read_game_tally(game, f"training.{outcome}"))
        yield runs

        promotions = empty_counter("promotion", "Promotions of nets to champion.", ("config",))
        for game in GAMES:
            promotions.add_metric([game], self._count_promotions(game))
        yield promotions

        rollbacks = empty_counter("model_rollbacks", "Rollbacks of the production net.", ("model_id", "trigger"))
        for game, trigger in product(GAMES, ROLLBACK_TRIGGERS):
            rollbacks.add_metric([game, trigger], self._read_game_tally(game, f"rollback.{trigger}"))
        yield rollbacks

        decisions = empty_counter("promotion_decisions", "Decisions about candidates.", ("outcome",))
        decisions.add_metric(["promoted"], sum(self._count_promotions(game) for game in GAMES))
        decisions.add_metric(["rejected"], sum(self._read_game_tally(game, "verdict.failed") for game in GAMES))
        decisions.add_metric(["undecided"], sum(self._read_game_tally(game, "verdict.undecided") for game in GAMES))
        yield decisions

    def _collect_spending(self) -> Iterator[Metric]:
        ledger = self._ledger
        if ledger is None or find_rental_stage(ledger) is RentalStage.NONE:
            return
        ledger = estimate_current_costs(ledger, self._status.at)
        yield scalar_gauge("rental_spent_dollars", "Total spent on rented machines.", ledger.spent_dollars)
        yield scalar_gauge("rental_budget_dollars", "The limit on that total.", ledger.plan.budget_dollars)
        rate = total_hourly_cost(ledger, self._status.at)
        yield scalar_gauge("rental_dollars_per_hour", "Present cost of rented machines, with traffic.", rate)
        counts = Counter(rental.phase for rental in ledger.rentals.values())
        machines = ((phase.value, counts[phase]) for phase in RentalPhase)
        yield labeled_gauge("rental_machines", "Rented machines, by phase.", "phase", machines)
        game_costs = split_cost(ledger, ledger.spent_dollars, since=0.0).items()
        yield labeled_gauge("rental_game_dollars", "Each game's estimated part of the total.", "config", game_costs)

    def _collect_game_metrics(self) -> Iterator[Metric]:
        games = self._status.games
        ages = field_by_game(games, "freshness_h")
        yield labeled_gauge("data_freshness_hours", "Age of the newest games.", "config", ages)
        rates = field_by_game(games, "games_per_h")
        yield labeled_gauge("selfplay_games_per_hour", "Recent games per hour.", "config", rates)
        losses = ((row.game, row.losses.get("total")) for row in games)
        yield labeled_gauge("training_loss", "Total validation loss of the latest candidate.", "config", losses)

    def _collect_model_metrics(self) -> Iterator[Metric]:
        meaning = "Current Elo of each net and player."
        ratings = GaugeMetricFamily("ringrift_elo_rating", meaning, labels=("model", "config"))
        best_elos = []
        for game, learner in self._state.learners.items():
            ratings_by_digest = {sha256: learner.rating(sha256) for sha256 in sorted(rated_digests(learner))}
            for sha256, rating in ratings_by_digest.items():
                if rating is not None:
                    ratings.add_metric([sha256[:DIGEST_CHARS], game], rating.elo)
            best_elos.append(
                (game, max((rating.elo for rating in ratings_by_digest.values() if rating is not None), default=None))
            )
        yield ratings
        yield labeled_gauge("best_elo", "Highest current Elo of any net or player.", "config", best_elos)

        champions = [(row.game, row.champion) for row in self._status.games if row.champion is not None]
        shares = ((game, champion.vs_bundled.share) for game, champion in champions if champion.vs_bundled is not None)
        meaning = "Share of games that the champion wins against the bundled net."
        yield labeled_gauge("production_model_bundled_win_ratio", meaning, "model_id", shares)
        current_elos = ((game, champion.elo) for game, champion in champions)
        yield labeled_gauge("production_model_elo", "Current Elo of the champion.", "model_id", current_elos)
        margins = ((game, champion.elo_margin) for game, champion in champions)
        yield labeled_gauge("production_model_elo_margin", "95 % margin of the champion's Elo.", "model_id", margins)
        baseline_elos = ((game, self._baselines.get(game, champion.elo_at_start)) for game, champion in champions)
        meaning = "Elo of the champion when it was promoted."
        yield labeled_gauge("production_model_baseline_elo", meaning, "model_id", baseline_elos)

        meaning = "Unix time at which the champion was promoted."
        labels = ("model_id", "version", "how")
        promotion_times = GaugeMetricFamily("ringrift_production_model_since_seconds", meaning, labels=labels)
        for game, champion in champions:
            promotion_times.add_metric([game, f"v{champion.version}", champion.kind], champion.since)
        yield promotion_times
        paused = ((game.game, int(game.paused)) for game in self._status.games)
        yield labeled_gauge("game_paused", "1 if the game is paused.", "config", paused)

    def _collect_job_metrics(self) -> Iterator[Metric]:
        jobs = self._state.jobs.active.values()
        job_counts = Counter((job.kind, job.status) for job in jobs)
        by_stage = GaugeMetricFamily("ringrift_jobs", "Jobs that have not finished.", labels=("kind", "stage"))
        for kind, (status, stage) in product(JOB_KINDS, JOB_STAGES.items()):
            by_stage.add_metric([kind, stage], job_counts[kind, status])
        yield by_stage

        running = [job.kind for job in jobs if job.status is JobStatus.RUNNING]
        yield scalar_gauge("selfplay_jobs_running", "Selfplay jobs that are running.", running.count("selfplay"))
        yield scalar_gauge("training_jobs_running", "Training jobs that are running.", running.count("training"))
        waiting = sum(job.status is JobStatus.QUEUED for job in jobs)
        yield scalar_gauge("work_queue_pending", "Jobs that are waiting for a node.", waiting)

    def _collect_member_metrics(self) -> Iterator[Metric]:
        status = self._status
        idle_nodes = unschedulable_nodes(status)
        members = self._state.members.values()
        alive = {status.node_id, *status.alive_peers}
        silent_flags = ((member.node, member.node not in alive and not member.draining) for member in members)
        yield labeled_gauge("node_silent", "Whether a node has unexpectedly stopped responding.", "host", silent_flags)
        idle_flags = ((member.node, member.node in idle_nodes) for member in members)
        yield labeled_gauge("node_idle", "Whether a node is idle when it should be getting jobs.", "host", idle_flags)
        rows_by_kind = count_advice_kinds(status)
        counts = ((kind, rows_by_kind[kind]) for kind in PROBLEM_KINDS)
        yield labeled_gauge("troubles", "Current problems, as listed by `/advice`.", "kind", counts)
        yield scalar_gauge("schema_version", "Schema version of the replicated state.", status.schema_version)
        if not status.voters or status.node_id in status.voters:
            has_quorum = has_majority(status)
            yield scalar_gauge("majority", "Whether this voter can reach a majority of the voters.", has_quorum)

    def _collect_gpu_efficiency(self) -> Iterator[Metric]:
        if (efficiency := self._status.gpu_efficiency) is not None:
            share = efficiency.share
            yield scalar_gauge("gpu_efficiency_ratio", "Share of recent paid GPU time that reached training.", share)
            wasted = ((cause.value, efficiency.wasted.get(cause, 0.0)) for cause in WasteCause)
            meaning = "Share of recent paid GPU time that was lost, by cause."
            yield labeled_gauge("gpu_waste_ratio", meaning, "cause", wasted)

    def _collect_local_metrics(self) -> Iterator[Metric]:
        status = self._status
        host = status.node_id
        info = GaugeMetricFamily("ringrift_node_info", "Name and version of this node.", labels=("host", "version"))
        info.add_metric([host, status.versions.ringrift], 1)
        yield info

        meaning = "Whether a service of this node is working."
        services = GaugeMetricFamily("ringrift_service_up", meaning, labels=("host", "service"))
        for name, row in status.daemons.items():
            services.add_metric([host, name], row.state in HEALTHY_STATES and not row.stalled)
        yield services

        meaning = "Whether the champion file installed on this node differs from the cluster's champion."
        mismatch_gauge = GaugeMetricFamily("ringrift_canonical_wrong", meaning, labels=("host", "config"))
        file_problems = own_conditions(status, ConditionType.CHAMPION_NOT_INSTALLED)
        mismatched_games = {problem.game for problem in file_problems if problem.reason.lower() in CANONICAL}
        for game in sorted({row.game for row in status.games} | mismatched_games):
            mismatch_gauge.add_metric([host, game], game in mismatched_games)
        yield mismatch_gauge

        free_bytes = [(host, status.self.disk_free_bytes)]
        yield labeled_gauge("disk_free_bytes", "Free space on the node's disk.", "host", free_bytes)
        yield labeled_gauge("disk_bytes", "Size of the node's disk.", "host", [(host, status.self.disk_bytes)])
        yield scalar_gauge("uptime_seconds", "Seconds since the node was started.", self._status.uptime_s)

    def _collect_http_metrics(self) -> Iterator[Metric]:
        requests = empty_counter("http_requests", "Requests that were answered.", ("route", "method", "status"))
        for labels, count in self._counts.requests.items():
            requests.add_metric(labels, count)
        yield requests

        refusals = empty_counter("http_refusals", "Requests and connections that were refused.", ("code",))
        for code, count in self._counts.refusals.items():
            refusals.add_metric([code], count)
        yield refusals

        relayed = empty_counter("relayed_bytes", "Bytes that this node relayed between other nodes.", ())
        relayed.add_metric([], self._counts.relayed_bytes)
        yield relayed
        yield scalar_gauge("event_loop_lag_seconds", "Longest event loop delay in the last minute.", self._counts.lag_s)
        yield scalar_gauge("tasks", "Number of event loop tasks.", self._counts.tasks)

    def _read_game_tally(self, game: str, name: str) -> int:
        learner = self._state.learners.get(game)
        return 0 if learner is None else learner.tally.get(name, 0)

    def _count_promotions(self, game: str) -> int:
        return self._read_game_tally(game, "promotion.gate") + self._read_game_tally(game, "promotion.manual")


def render_metrics(
    status: NodeStatus,
    state: ClusterState,
    counts: RequestCounts = NO_REQUESTS,
    baselines: Mapping[str, float] | None = None,
    ledger: Ledger | None = None,
) -> bytes:
    """Render all metrics in Prometheus' text format. `baselines` has the baseline Elo that users have set, by game."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(NodeMetricsCollector(status, state, counts, baselines or {}, ledger))
    return generate_latest(registry)


def empty_counter(name: str, meaning: str, labels: tuple[str, ...]) -> CounterMetricFamily:
    """Create a counter without samples. Prometheus adds `_total` to its name."""
    return CounterMetricFamily(f"ringrift_{name}", meaning, labels=labels)


def labeled_gauge(name: str, meaning: str, label: str, values: Iterable[tuple[str, float | None]]) -> GaugeMetricFamily:
    """Create a gauge with one label. Values that are None are left out."""
    family = GaugeMetricFamily(f"ringrift_{name}", meaning, labels=(label,))
    for subject, value in values:
        if value is not None:
            family.add_metric([subject], value)
    return family


def scalar_gauge(name: str, meaning: str, value: float) -> GaugeMetricFamily:
    """Create a gauge with one value."""
    return GaugeMetricFamily(f"ringrift_{name}", meaning, value=value)


def field_by_game(games: Iterable[GameStatus], field: str) -> Iterator[tuple[str, float | None]]:
    """Yield each game's name with the value of one field of its status."""
    for game in games:
        yield game.game, getattr(game, field)
