"""Decides when the production net is rolled back, by a sequential test that can run any number of times.

H0: the net has lost no more strength than the thresholds allow. With betting_bounds.py, a sound net is
rolled back with a probability of at most 1 % in 30 days over all checks together, even when its loss is exactly at a
threshold. Two tests share this probability. One covers the whole time since the install, and rejects only if the last
window is bad too. The other covers windows of `elo_drop_window_hours`, a new one every half window, each with only its
own games. docs/design/registry.md has the details.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import Enum, StrEnum

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.elo_conversion import win_rate_after_drop
from ringrift_core.registry.betting_bounds import (
    BISECTION_STEPS,
    FloatArray,
    log_betting_capital,
    log_e_value,
)
from ringrift_core.registry.canary_observations import (
    HOUR_S,
    Baseline,
    CanaryBlock,
    CanaryScores,
    JobReport,
    Observations,
    canary_win_scores,
    estimated_drop_elo,
    job_success_scores,
)

__all__ = [
    "Action", "Baseline", "CanaryBlock", "JobReport", "Observations", "RollbackDecision", "RollbackPolicy",
    "RollbackStatistics", "RollbackThresholds", "Trigger",
]  # fmt: skip

MONTH_H = 720.0  # the time in which at most 1 % of sound nets are rolled back
ROLLBACKS_MAX = 2  # automatic ones within DAY; after that a person is alerted
DAY = timedelta(hours=24)
ELO_MAX = 2000.0  # estimates and bounds of a drop stay within plus and minus this
CLAIM_MARGIN = 1e-9  # distance that claimed means keep from 0 and 1


@dataclass(frozen=True, slots=True)
class FalseAlarmBudget:
    """Probabilities of a false trigger: of the test since the install, and of all windows that begin in a month."""

    reign: float
    month: float


STRENGTH_BUDGET = FalseAlarmBudget(reign=0.005, month=0.003)
ERROR_BUDGET = FalseAlarmBudget(reign=0.001, month=0.0005)
ALPHA_BASELINES = 0.0005  # probability that a baseline's lower bound is wrong; all of them sum to 1 %


@dataclass(frozen=True, slots=True)
class RollbackThresholds:
    """The largest losses that are tolerated; InvalidArgumentError for values out of range."""

    elo_drop_threshold: float = 50.0  # Elo points
    elo_drop_window_hours: float = 24.0
    win_rate_drop_threshold: float = 0.10  # of the share of won games; a drop of 50 Elo is always reached first
    error_rate_threshold: float = 0.05  # of the games
    min_games_for_evaluation: int = 50
    settling_seconds: float = 120.0  # no decision so soon after an install: jobs and caches may use the old net

    def __post_init__(self) -> None:
        if not 0 <= self.elo_drop_threshold <= ELO_MAX / 2:
            raise InvalidArgumentError(f"elo_drop_threshold must be between 0 and {ELO_MAX / 2:.0f}")
        if not 1 <= self.elo_drop_window_hours <= MONTH_H:
            raise InvalidArgumentError(f"elo_drop_window_hours must be between 1 and {MONTH_H:.0f}")
        if not (0 < self.win_rate_drop_threshold < 1 and 0 < self.error_rate_threshold < 1):
            raise InvalidArgumentError("win_rate_drop_threshold and error_rate_threshold must be between 0 and 1")
        if not 0 <= self.settling_seconds <= DAY.total_seconds():
            raise InvalidArgumentError("settling_seconds must be between 0 and 86400")
        if self.min_games_for_evaluation < 1:
            raise InvalidArgumentError(
                "min_games_for_evaluation must be at least 1: a rollback cannot be decided without games"
            )

    def claimed_share(self, expected: FloatArray) -> FloatArray:
        """The lowest share [n] at which no threshold is exceeded, for baseline shares [n]."""
        by_elo = win_rate_after_drop(expected, self.elo_drop_threshold)
        return np.maximum(by_elo, expected - self.win_rate_drop_threshold)

    def claimed_success(self, expected: FloatArray) -> FloatArray:
        """The lowest share [n] of games that do not fail, where `expected` [n] do not."""
        return expected - self.error_rate_threshold


class Trigger(StrEnum):
    """The cause of a rollback; also a label of the metric."""

    MANUAL = "manual"
    AUTO_ELO = "auto_elo"
    AUTO_ERROR = "auto_error"


class Action(Enum):
    """The action to take."""

    KEEP = "keep"
    ROLL_BACK = "roll_back"
    HALT = "halt"  # a rollback is due but would not help: stop automatic ones, alert a person


@dataclass(frozen=True, slots=True)
class RollbackStatistics:
    """The numbers behind a decision. Bounds are lower bounds of the loss, the highest one of all tests.

    None without observations, and for bounds also while no test has enough games.
    """

    games: int = 0
    share: float | None = None
    expected_share: float | None = None  # mean of the baselines
    drop_elo: float | None = None  # the estimate
    drop_bound_elo: float | None = None
    drop_bound_share: float | None = None
    error_games: int = 0
    error_rate: float | None = None
    error_bound: float | None = None


@dataclass(frozen=True, slots=True)
class RollbackDecision:
    """An action with its cause, its reason and the numbers behind it."""

    action: Action
    trigger: Trigger | None
    reason: str
    bound: float | None  # lower bound of the loss that triggered: Elo points, or share of failed games
    statistics: RollbackStatistics

    @property
    def should_roll_back(self) -> bool:
        """True to roll back now."""
        return self.action is Action.ROLL_BACK


@dataclass(frozen=True, slots=True)
class EvidenceWindow:
    """The time that one test covers, from `start_h` until now."""

    name: str
    start_h: float  # hours since the install
    alpha: float
    recent: bool  # the last window must be bad too


def active_test_windows(now_h: float, window_h: float, budget: FalseAlarmBudget) -> Iterator[EvidenceWindow]:
    """The tests at `now_h` hours after the install: since the install, and over the one or two open windows."""
    yield EvidenceWindow("since the install", -math.inf, budget.reign, recent=True)
    step_h = window_h / 2
    alpha = budget.month * step_h / MONTH_H
    last = math.floor(now_h / step_h)
    for number in (last - 1, last):
        if number >= 1 and number * step_h < now_h:  # the test since the install covers the first window
            yield EvidenceWindow(f"over a window of {window_h:g} h", number * step_h, alpha, recent=False)


class RollbackPolicy:
    """Decides about rollbacks, without side effects: the same observations and time give the same decision."""

    def __init__(self, thresholds: RollbackThresholds | None = None) -> None:
        self.thresholds = RollbackThresholds() if thresholds is None else thresholds

    def should_rollback(self, observations: Observations, now: datetime) -> RollbackDecision:
        """The decision at `now`. Needs all observations since the install; those later than `now` are ignored."""
        if now.tzinfo is None:
            raise InvalidArgumentError("the time must include a time zone")
        if (now - observations.installed_at).total_seconds() < self.thresholds.settling_seconds:
            reason = f"installed less than {self.thresholds.settling_seconds:g} seconds ago"
            return RollbackDecision(Action.KEEP, None, reason, None, RollbackStatistics())
        now_h = (now - observations.installed_at).total_seconds() / HOUR_S
        limits = self.thresholds
        blocks = canary_win_scores(observations, ALPHA_BASELINES)
        jobs = job_success_scores(observations)
        strength = _DegradationTest.from_scores(blocks, now_h, limits, STRENGTH_BUDGET, limits.claimed_share)
        errors = _DegradationTest.from_scores(jobs, now_h, limits, ERROR_BUDGET, limits.claimed_success)
        found = _build_statistics(strength, errors)
        if errors.degraded_window_names:
            trigger = Trigger.AUTO_ERROR
            bound = found.error_bound
            reason = (
                f"{found.error_rate:.1%} of {found.error_games} games failed, significantly more than "
                f"{limits.error_rate_threshold:.1%} (tested {errors.degraded_window_names})"
            )
        elif strength.degraded_window_names:
            trigger = Trigger.AUTO_ELO
            bound = found.drop_bound_elo
            reason = (
                f"about {found.drop_elo:.0f} Elo lost over {found.games} games, significantly more than "
                f"{limits.elo_drop_threshold:g} Elo or {limits.win_rate_drop_threshold:.1%} of the games (tested "
                f"{strength.degraded_window_names})"
            )
        else:
            return RollbackDecision(Action.KEEP, None, self._explain_no_rollback(found), None, found)
        return _choose_rollback_or_halt(
            observations, now, RollbackDecision(Action.ROLL_BACK, trigger, reason, bound, found)
        )

    def manual(self, reason: str) -> RollbackDecision:
        """A rollback that a user requests; no limit applies to it. InvalidArgumentError without a reason."""
        if not reason.strip():
            raise InvalidArgumentError("a manual rollback needs a reason")
        return RollbackDecision(Action.ROLL_BACK, Trigger.MANUAL, reason, None, RollbackStatistics())

    def _explain_no_rollback(self, found: RollbackStatistics) -> str:
        least = self.thresholds.min_games_for_evaluation
        if found.games < least and found.error_games < least:
            return (
                f"too few games to judge: {found.games} canary games and {found.error_games} games from jobs so "
                f"far; {least} are needed"
            )
        return "no rollback threshold is significantly exceeded"


@dataclass(frozen=True, slots=True)
class _DegradationTest:
    """Observations up to `now_h`, the tests that run over them, and the claim that these test."""

    scores: CanaryScores
    now_h: float
    window_h: float
    claim: Callable[[FloatArray], FloatArray]  # the least mean [n] that the thresholds allow, for baselines [n]
    spans: tuple[EvidenceWindow, ...]  # only tests with enough games

    @staticmethod
    def from_scores(
        scores: CanaryScores,
        now_h: float,
        thresholds: RollbackThresholds,
        budget: FalseAlarmBudget,
        claim: Callable[[FloatArray], FloatArray],
    ) -> "_DegradationTest":
        seen = scores.in_time_range(0.0, now_h)
        spans = tuple(
            span
            for span in active_test_windows(now_h, thresholds.elo_drop_window_hours, budget)
            if seen.in_time_range(span.start_h, now_h).games.sum() >= thresholds.min_games_for_evaluation
        )
        return _DegradationTest(seen, now_h, thresholds.elo_drop_window_hours, claim, spans)

    @property
    def degraded_window_names(self) -> str:
        """The names of the tests that reject the claim; "" when none does."""
        return " and ".join(span.name for span in self.spans if self._shows_degradation(span))

    def _shows_degradation(self, span: EvidenceWindow) -> bool:
        if span.recent:
            last = self.scores.in_time_range(self.now_h - self.window_h, self.now_h)
            above = last.scores - self.claim(last.expected)
            if above.sum() >= 0 and (above * (1 - last.measured)).sum() >= 0:
                return False
        return _ScoreCounts.from_scores(self._window_scores(span)).log_evidence(self.claim) >= -math.log(span.alpha)

    def drop_lower_bound(self, after: Callable[[FloatArray, float], FloatArray], most: float) -> float | None:
        """The largest drop, within -most .. most, that a test rejects; None when there is none."""
        found = [_largest_proven_drop(self._window_scores(span), span.alpha, after, most) for span in self.spans]
        return max((bound for bound in found if bound is not None), default=None)

    def _window_scores(self, span: EvidenceWindow) -> CanaryScores:
        return self.scores.in_time_range(span.start_h, self.now_h)


def _build_statistics(strength: _DegradationTest, errors: _DegradationTest) -> RollbackStatistics:
    blocks = strength.scores
    jobs = errors.scores
    any_blocks = len(blocks.scores) > 0
    any_jobs = len(jobs.scores) > 0
    return RollbackStatistics(
        games=int(blocks.games.sum()),
        share=float(blocks.scores.mean()) if any_blocks else None,
        expected_share=float(blocks.expected.mean()) if any_blocks else None,
        drop_elo=estimated_drop_elo(blocks, ELO_MAX),
        drop_bound_elo=strength.drop_lower_bound(win_rate_after_drop, ELO_MAX),
        drop_bound_share=strength.drop_lower_bound(np.subtract, 1.0),
        error_games=int(jobs.games.sum()),
        error_rate=float(((1 - jobs.scores) * jobs.games).sum() / jobs.games.sum()) if any_jobs else None,
        error_bound=errors.drop_lower_bound(np.subtract, 1.0),
    )


@dataclass(frozen=True, slots=True)
class _ScoreCounts:
    """The distinct observations of a test, [kinds], and how often each occurred."""

    expected: FloatArray
    scores: FloatArray
    measured: FloatArray
    counts: FloatArray

    @staticmethod
    def from_scores(seen: CanaryScores) -> "_ScoreCounts":
        kinds, counts = np.unique(np.stack([seen.expected, seen.scores, seen.measured]), axis=1, return_counts=True)
        return _ScoreCounts(kinds[0], kinds[1], kinds[2], counts.astype(np.float64))

    def log_evidence(self, claim: Callable[[FloatArray], FloatArray]) -> float:
        """The logarithm of the evidence against a claim.

        Half of the capital is staked on all scores, half only on those whose baseline was not measured. A measured
        baseline counts with its lower bound, which may hide a drop; such games must not outweigh the others.
        """
        claimed = np.clip(claim(self.expected), CLAIM_MARGIN, 1 - CLAIM_MARGIN)
        exact = self.counts * (1 - self.measured)
        capitals = [log_betting_capital(claimed, self.scores, chosen) for chosen in (self.counts, exact)]
        return float(log_e_value(np.concatenate(capitals, axis=-1)))


def _largest_proven_drop(
    scores: CanaryScores, alpha: float, after: Callable[[FloatArray, float], FloatArray], most: float
) -> float | None:
    """The largest drop within -most .. most that the test rejects, by bisection; None when it rejects none.

    The claim is that the net lost at most this drop, so the evidence against it falls as the drop grows.
    """
    kinds = _ScoreCounts.from_scores(scores)

    def rejected(drop: float) -> bool:
        return kinds.log_evidence(lambda expected: after(expected, drop)) >= -math.log(alpha)

    low = -most
    high = most
    if not rejected(low):
        return None
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        low, high = (middle, high) if rejected(middle) else (low, middle)
    return low


def _choose_rollback_or_halt(observations: Observations, now: datetime, decision: RollbackDecision) -> RollbackDecision:
    """The wanted rollback, or a halt when recent ones did not help or no previous net exists."""
    recent = sum(timedelta(0) <= now - at < DAY for at in observations.rollbacks)
    if recent >= ROLLBACKS_MAX:
        reason = f"{recent} rollbacks in the last 24 hours did not help; {decision.reason}"
    elif observations.previous is None:
        reason = f"no earlier champion is available to roll back to; {decision.reason}"
    else:
        return decision
    return RollbackDecision(Action.HALT, decision.trigger, reason, decision.bound, decision.statistics)
