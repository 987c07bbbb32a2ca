"""ProgressEstimator: estimates a job's progress, speed and finish time from its reports; pure.

Reports are not trusted: one without the expected numbers changes nothing.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from managers.jobs.progress_summary import GAUGE_MAX, ProgressMetrics, RunTimeEstimate, get_number
from managers.state.records.tasks import CanaryTask, GauntletTask, SelfplayTask, Task, TrainingTask
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.thresholds import GAMES_MIN, TWO_PLAYER_RULES

Report = Mapping[str, object]

WINDOW_S = 60.0  # the speed of training and selfplay is measured over this period
POINTS_MAX = 128
FINISH_S = 5.0  # a training run validates and saves its net after the last step
# Changes in the machine's load may scale the remaining time by a factor between these two.
FASTER = 0.8
SLOWER = 1.5
UNDECIDED_SHARE_MAX = 0.99  # highest progress that a gauntlet shows before its verdict
CHUNK_GAMES = 64  # games that a gauntlet plays between two decisions
# How many games it typically takes to decide a matchup, by the opponent's role
USUAL_GAMES = {"random": 114, "heuristic": 114, "no_solver": 50, "no_net": 50, "champion": 800, "anchor": 200}
GAME_CAPS = {rule.opponent.value: rule.cap for rule in TWO_PLAYER_RULES}
NET_ROLES = frozenset({OpponentRole.CHAMPION.value, OpponentRole.ANCHOR.value})  # games of two nets cost twice as much
NO_NET_COST = 3  # games against the search without a net take two to five times as long as those against a baseline


@dataclass(frozen=True, slots=True)
class MatchupLengthForecast:
    """How many games were played against one opponent, and how many will follow at least, probably and at most."""

    role: str
    played: float
    least: float
    likely: float
    most: float

    @classmethod
    def not_started(cls, role: str) -> "MatchupLengthForecast":
        """Return the forecast for a matchup that has not begun."""
        return cls(role, played=0, least=GAMES_MIN, likely=USUAL_GAMES[role], most=GAME_CAPS[role])

    @classmethod
    def finished(cls, role: str, played: float) -> "MatchupLengthForecast":
        """Return the forecast for a matchup that needs no more games."""
        return cls(role, played, least=0, likely=0, most=0)

    @property
    def cost_per_game(self) -> int:
        """The relative cost of one game, which is 1 if the opponent does not search."""
        if self.role == OpponentRole.NO_NET:
            return NO_NET_COST
        return 2 if self.role in NET_ROLES else 1


def gauntlet_opponent_roles(*, has_champion: bool, anchors: int) -> list[str]:
    """Return the opponents of a gauntlet, in order."""
    deciding = ["champion"] if has_champion else ["no_solver", "no_net"]
    return ["random", "heuristic", *deciding, *["anchor"] * anchors]


class ProgressEstimator:
    """Estimates the metrics of one attempt of a job."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self._points: deque[tuple[float, float]] = deque(maxlen=POINTS_MAX)  # (seconds, count of steps or games)
        self._matchups: dict[tuple[str, str], MatchupLengthForecast] = {}  # by role and name
        self._qualified = 0.0  # games played in the qualification
        self._resumed = 0.0  # games of an earlier attempt, which take no time
        self._began = (0.0, 0.0, 0.0)  # seconds, games and their cost when this attempt began to play
        self.gauge: ProgressMetrics | None = None  # the latest estimate

    def record_report(self, report: Report, spent_s: float) -> None:
        """Record a report that arrives `spent_s` after the start of the job."""
        if (metrics := self._estimate_from_report(report, spent_s)) is None:
            return
        if self.gauge is not None and self.gauge.share is not None:
            metrics = metrics.model_copy(update={"share": max(self.gauge.share, metrics.share or 0.0)})
        self.gauge = metrics

    def _estimate_from_report(self, report: Report, spent_s: float) -> ProgressMetrics | None:
        match report.get("event"), self._task:
            case "compiling", _:
                self._began = (spent_s, 0.0, 0.0)
                share = _fraction(get_number(report, "compiled"), get_number(report, "kernels"))
                return ProgressMetrics(compiled=share if share is not None and share < 1 else None)
            case "progress", _ if "stage" in report:  # of a trial or a rating
                return ProgressMetrics(share=_fraction(get_number(report, "share"), 1.0))
            case "progress", SelfplayTask() as task:
                return self._estimate_selfplay(task, report, spent_s)
            case "progress", TrainingTask() as task:
                return self._estimate_training(task, report, spent_s)
            case "resumed", TrainingTask():
                return ProgressMetrics(share=_fraction(get_number(report, "step"), get_number(report, "steps")))
            case "resumed", GauntletTask():
                self._resumed = get_number(report, "games") or 0.0
            case "progress" | "qualified", GauntletTask() as task:
                return self._estimate_gauntlet(task, report, spent_s)
            case "progress", CanaryTask():
                if share := _fraction(get_number(report, "met"), get_number(report, "opponents")):
                    return ProgressMetrics(share=share, run=_estimate_run_time(spent_s, spent_s / share - spent_s))
        return None

    def _estimate_selfplay(self, task: SelfplayTask, report: Report, spent_s: float) -> ProgressMetrics | None:
        games = get_number(report, "games")
        written = get_number(report, "written_games")
        if games is None:
            return None
        per_s = self._update_rate(spent_s, games)
        run = _estimate_run_time(spent_s, (task.games - games) / per_s) if task.games and per_s else None
        unsaved = 0 if written is None else int(_clamp_metric(games - written))
        return ProgressMetrics(share=_fraction(games, task.games), per_s=per_s, run=run, unsaved_games=unsaved)

    def _estimate_training(self, task: TrainingTask, report: Report, spent_s: float) -> ProgressMetrics | None:
        step = get_number(report, "step")
        steps = get_number(report, "steps")
        loss = get_number(report, "total")
        if step is None or steps is None:
            return None
        reported_per_s = _clamp_metric((get_number(report, "samples_per_s") or 0.0) / task.batch)
        per_s = self._update_rate(spent_s, step) or reported_per_s or None
        run = None if per_s is None else _estimate_run_time(spent_s, max(0.0, steps - step) / per_s + FINISH_S)
        loss = None if loss is None else _clamp_metric(loss)
        return ProgressMetrics(share=_fraction(step, steps), per_s=per_s, run=run, loss=loss)

    def _estimate_gauntlet(self, task: GauntletTask, report: Report, spent_s: float) -> ProgressMetrics | None:
        role = report.get("opponent")
        games = get_number(report, "games")
        heuristic_share = None if self.gauge is None else self.gauge.heuristic_share
        if games is None or games <= 0:
            return None
        if report["event"] == "qualified":
            self._qualified = games
        elif isinstance(role, str) and role in GAME_CAPS and len(self._matchups) < POINTS_MAX:
            self._matchups[role, str(report.get("name"))] = _forecast_matchup_length(role, games, report)
            if role == OpponentRole.HEURISTIC:
                heuristic_share = _fraction(get_number(report, "wins"), games)
        else:
            return None

        # Progress is measured in cost, because games between two searches take longer.
        matchups = list(self._all_matchup_forecasts(task))
        played_games = sum(matchup.played for matchup in matchups)
        played_cost = sum(matchup.played * matchup.cost_per_game for matchup in matchups)
        least_cost = sum(matchup.least * matchup.cost_per_game for matchup in matchups)
        likely_cost = sum(matchup.likely * matchup.cost_per_game for matchup in matchups)
        most_cost = sum(matchup.most * matchup.cost_per_game for matchup in matchups)
        share = min(UNDECIDED_SHARE_MAX, played_cost / (played_cost + likely_cost))

        # The speed counts only the games of this attempt, since resumed games take no time.
        if played_games <= self._resumed:
            self._began = (spent_s, played_games, played_cost)
        began_s, played_before, cost_before = self._began
        if spent_s <= began_s or played_cost <= cost_before:
            return ProgressMetrics(share=share, heuristic_share=heuristic_share)
        seconds_per_cost = (spent_s - began_s) / (played_cost - cost_before)
        run = _estimate_run_time(
            spent_s, likely_cost * seconds_per_cost, least_cost * seconds_per_cost, most_cost * seconds_per_cost
        )
        per_s = _clamp_metric((played_games - played_before) / (spent_s - began_s))
        return ProgressMetrics(share=share, per_s=per_s, run=run, heuristic_share=heuristic_share)

    def _all_matchup_forecasts(self, task: GauntletTask) -> Iterator[MatchupLengthForecast]:
        """Yield forecasts for the qualification, the finished matchups, the current one and those still to come."""
        started_matchups = list(self._matchups.values())
        yield MatchupLengthForecast.finished(OpponentRole.CHAMPION.value, self._qualified)
        yield from (MatchupLengthForecast.finished(matchup.role, matchup.played) for matchup in started_matchups[:-1])
        yield from started_matchups[-1:]
        roles = gauntlet_opponent_roles(has_champion=task.champion is not None, anchors=len(task.anchors))
        yield from map(MatchupLengthForecast.not_started, roles[len(started_matchups) :])

    def _update_rate(self, spent_s: float, count: float) -> float | None:
        """Record a count, and return its recent increase per second, or None if it has not risen."""
        points = self._points
        points.append((spent_s, count))
        while len(points) > 2 and spent_s - points[1][0] >= WINDOW_S:
            points.popleft()
        began_s, first_count = points[0]
        return (
            _clamp_metric((count - first_count) / (spent_s - began_s))
            if count > first_count and spent_s > began_s
            else None
        )


def _forecast_matchup_length(role: str, games: float, report: Report) -> MatchupLengthForecast:
    """Forecast a matchup's length, assuming that its log-likelihood ratio grows linearly until it reaches a bound."""
    llr = get_number(report, "llr") or 0.0
    cap = get_number(report, "cap") or GAME_CAPS[role]
    bound = get_number(report, "high" if llr > 0 else "low") or 0.0
    most = max(0.0, cap - games)
    share_of_bound = llr / bound if bound else 0.0
    if share_of_bound >= 1:
        return MatchupLengthForecast.finished(role, games)
    least = min(most, CHUNK_GAMES)
    likely = min(most, max(least, games / share_of_bound - games)) if share_of_bound > 0 else most
    return MatchupLengthForecast(role, games, least, likely, most)


def _estimate_run_time(
    spent_s: float, left_s: float, least_s: float | None = None, most_s: float | None = None
) -> RunTimeEstimate:
    """Return the run time of a job with this many seconds left. The range allows for changes in the machine's load."""
    least_s = left_s if least_s is None else least_s
    most_s = left_s if most_s is None else most_s
    remaining_s = FASTER * least_s, left_s, SLOWER * most_s
    low_s, likely_s, high_s = (_clamp_metric(spent_s + max(0.0, seconds)) for seconds in remaining_s)
    return RunTimeEstimate(low_s=low_s, likely_s=likely_s, high_s=high_s)


def _fraction(part: float | None, whole: float | None) -> float | None:
    return None if part is None or not whole else min(1.0, max(0.0, part / whole))


def _clamp_metric(value: float) -> float:
    return min(GAUGE_MAX, max(0.0, value))
