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

WINDOW_S = 60.0  # over which the speed of a training run or of selfplay is measured
POINTS_MAX = 128
FINISH_S = 5.0  # a training run validates and saves its net after the last step
FASTER, SLOWER = 0.8, 1.5  # by which other work on the machine changes the time that is left
UNDECIDED_SHARE_MAX = 0.99  # the share of a gauntlet that has no verdict yet
CHUNK_GAMES = 64  # that a gauntlet plays between two decisions
# Until a matchup is decided
USUAL_GAMES = {"random": 114, "heuristic": 114, "no_solver": 50, "no_net": 50, "champion": 800, "anchor": 200}
GAME_CAPS = {rule.opponent.value: rule.cap for rule in TWO_PLAYER_RULES}
NET_ROLES = frozenset({OpponentRole.CHAMPION.value, OpponentRole.ANCHOR.value})  # games of two nets cost twice as much


@dataclass(frozen=True, slots=True)
class MatchupLengthForecast:
    """The games against one opponent: those that are played, and how many will follow."""

    role: str
    played: float
    least: float
    likely: float
    most: float

    @classmethod
    def not_started(cls, role: str) -> "MatchupLengthForecast":
        """A matchup that has not begun."""
        return cls(role, 0, GAMES_MIN, USUAL_GAMES[role], GAME_CAPS[role])

    @property
    def cost_per_game(self) -> int:
        """Of one of its games, in games against a player without a net."""
        return 2 if self.role in NET_ROLES else 1


def gauntlet_opponent_roles(*, has_champion: bool, anchors: int) -> list[str]:
    """The opponents of a gauntlet, in order."""
    deciding = ["champion"] if has_champion else ["no_solver", "no_net"]
    return ["random", "heuristic", *deciding, *["anchor"] * anchors]


class ProgressEstimator:
    """Estimates the metrics of one attempt of a job."""

    def __init__(self, task: Task) -> None:
        self._task = task
        self._points: deque[tuple[float, float]] = deque(maxlen=POINTS_MAX)  # seconds, steps or games
        self._matchups: dict[tuple[str, str], MatchupLengthForecast] = {}  # by role and name
        self._qualified = 0.0  # games
        self._resumed = 0.0  # games of an earlier attempt, which take no time
        self._began = (0.0, 0.0, 0.0)  # seconds, games and their cost when this attempt began to play
        self.gauge: ProgressMetrics | None = None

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
        step, steps, loss = (get_number(report, name) for name in ("step", "steps", "total"))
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
        won = None if self.gauge is None else self.gauge.heuristic_share
        if games is None or games <= 0:
            return None
        if report["event"] == "qualified":
            self._qualified = games
        elif isinstance(role, str) and role in GAME_CAPS and len(self._matchups) < POINTS_MAX:
            self._matchups[role, str(report.get("name"))] = _forecast_matchup_length(role, games, report)
            won = _fraction(get_number(report, "wins"), games) if role == OpponentRole.HEURISTIC else won
        else:
            return None
        matchups = list(self._all_matchup_forecasts(task))
        played = sum(it.played for it in matchups)
        done = sum(it.played * it.cost_per_game for it in matchups)
        least, likely, most = (
            sum(getattr(it, name) * it.cost_per_game for it in matchups) for name in ("least", "likely", "most")
        )
        if played <= self._resumed:
            self._began = (spent_s, played, done)
        share = min(UNDECIDED_SHARE_MAX, done / (done + likely))
        began_s, played_before, done_before = self._began
        if spent_s <= began_s or done <= done_before:
            return ProgressMetrics(share=share, heuristic_share=won)
        each_s = (spent_s - began_s) / (done - done_before)
        run = _estimate_run_time(spent_s, likely * each_s, least * each_s, most * each_s)
        per_s = _clamp_metric((played - played_before) / (spent_s - began_s))
        return ProgressMetrics(share=share, per_s=per_s, run=run, heuristic_share=won)

    def _all_matchup_forecasts(self, task: GauntletTask) -> Iterator[MatchupLengthForecast]:
        """The qualification, the matchups that have begun, of which only the last continues, and those ahead."""
        begun = list(self._matchups.values())
        yield MatchupLengthForecast(OpponentRole.CHAMPION.value, self._qualified, 0, 0, 0)
        yield from (MatchupLengthForecast(it.role, it.played, 0, 0, 0) for it in begun[:-1])
        yield from begun[-1:]
        roles = gauntlet_opponent_roles(has_champion=task.champion is not None, anchors=len(task.anchors))
        yield from map(MatchupLengthForecast.not_started, roles[len(begun) :])

    def _update_rate(self, spent_s: float, count: float) -> float | None:
        """How fast a count has risen recently; None until it has."""
        points = self._points
        points.append((spent_s, count))
        while len(points) > 2 and spent_s - points[1][0] >= WINDOW_S:
            points.popleft()
        began_s, first = points[0]
        return _clamp_metric((count - first) / (spent_s - began_s)) if count > first and spent_s > began_s else None


def _forecast_matchup_length(role: str, games: float, report: Report) -> MatchupLengthForecast:
    """A matchup that continues until its log-likelihood ratio, growing as it has so far, reaches a bound."""
    llr = get_number(report, "llr") or 0.0
    cap = get_number(report, "cap") or GAME_CAPS[role]
    bound = get_number(report, "high" if llr > 0 else "low") or 0.0
    most = max(0.0, cap - games)
    reached = llr / bound if bound else 0.0
    if reached >= 1:
        return MatchupLengthForecast(role, games, 0, 0, 0)
    least = min(most, CHUNK_GAMES)
    likely = min(most, max(least, games / reached - games)) if reached > 0 else most
    return MatchupLengthForecast(role, games, least, likely, most)


def _estimate_run_time(
    spent_s: float, left_s: float, least_s: float | None = None, most_s: float | None = None
) -> RunTimeEstimate:
    """The run time of a job with this many seconds left; the range allows for changes in the machine's load."""
    least_s = left_s if least_s is None else least_s
    most_s = left_s if most_s is None else most_s
    remaining_s = FASTER * least_s, left_s, SLOWER * most_s
    low_s, likely_s, high_s = (_clamp_metric(spent_s + max(0.0, it)) for it in remaining_s)
    return RunTimeEstimate(low_s=low_s, likely_s=likely_s, high_s=high_s)


def _fraction(part: float | None, whole: float | None) -> float | None:
    return None if part is None or not whole else min(1.0, max(0.0, part / whole))


def _clamp_metric(value: float) -> float:
    return min(GAUGE_MAX, max(0.0, value))
