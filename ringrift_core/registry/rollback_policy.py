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
    Baseline,
    CanaryBlock,
    CanaryScores,
    JobReport,
    Observations,
    canary_win_scores,
    estimated_drop_elo,
    job_success_scores,
)
from ringrift_core.units import HOUR_S

__all__ = [
    "Action", "Baseline", "CanaryBlock", "JobReport", "Observations", "RollbackDecision", "RollbackPolicy",
    "RollbackStatistics", "RollbackThresholds", "Trigger",
]  # fmt: skip

MONTH_H = 720.0  # the period over which the probability of a false rollback is at most 1 %
ROLLBACKS_MAX = 2  # automatic rollbacks allowed within DAY; after that a person is alerted
DAY = timedelta(hours=24)
ELO_MAX = 2000.0  # estimates and bounds of a drop stay within plus and minus this
CLAIM_MARGIN = 1e-9  # distance that claimed means keep from 0 and 1


@dataclass(frozen=True, slots=True)
class FalseAlarmBudget:
    """The allowed probabilities of a false rollback."""

    reign: float  # for the test since the install
    month: float  # for all windows that begin in one month


STRENGTH_BUDGET = FalseAlarmBudget(reign=0.005, month=0.003)
ERROR_BUDGET = FalseAlarmBudget(reign=0.001, month=0.0005)
# The probability that a baseline's lower bound is wrong. With the two budgets above, it adds up to 1 %.
ALPHA_BASELINES = 0.0005


@dataclass(frozen=True, slots=True)
class RollbackThresholds:
    """The largest losses that are tolerated. Raises InvalidArgumentError for values out of range."""

    elo_drop_threshold: float = 50.0  # Elo points
    elo_drop_window_hours: float = 24.0
    win_rate_drop_threshold: float = 0.10  # drop in the share of games won; a drop of 50 Elo is reached first
    error_rate_threshold: float = 0.05  # share of the games that may fail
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
        """Return the lowest tolerated win rate for each baseline win rate in `expected`."""
        by_elo = win_rate_after_drop(expected, self.elo_drop_threshold)
        return np.maximum(by_elo, expected - self.win_rate_drop_threshold)

    def claimed_success(self, expected: FloatArray) -> FloatArray:
        """Return the lowest tolerated share of games without a failure, for each share in `expected`."""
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
    """The numbers behind a decision. Each bound is the highest lower bound of the loss that any test gives.

    Estimates are None without observations. Bounds are also None while no test has enough games.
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
    """Yield the tests that run `now_h` hours after the install: one since the install, and one per open window."""
    yield EvidenceWindow("since the install", -math.inf, budget.reign, recent=True)
    step_h = window_h / 2
    alpha = budget.month * step_h / MONTH_H  # the windows of a month share its budget equally
    last = math.floor(now_h / step_h)
    for number in (last - 1, last):
        if number >= 1 and number * step_h < now_h:  # the test since the install covers the first window
            yield EvidenceWindow(f"over a window of {window_h:g} h", number * step_h, alpha, recent=False)


class RollbackPolicy:
    """Decides about rollbacks, without side effects: the same observations and time give the same decision."""

    def __init__(self, thresholds: RollbackThresholds | None = None) -> None:
        self.thresholds = RollbackThresholds() if thresholds is None else thresholds

    def should_rollback(self, observations: Observations, now: datetime) -> RollbackDecision:
        """Decide whether to roll back at `now`. Pass all observations since the install; later ones are ignored."""
        if now.tzinfo is None:
            raise InvalidArgumentError("the time must include a time zone")
        if (now - observations.installed_at).total_seconds() < self.thresholds.settling_seconds:
            reason = f"installed less than {self.thresholds.settling_seconds:g} seconds ago"
            return RollbackDecision(Action.KEEP, None, reason, None, RollbackStatistics())

        limits = self.thresholds
        strength_test, errors = self._build_tests(observations, now)
        statistics = _build_statistics(strength_test, errors)

        if errors.degraded_window_names:
            trigger = Trigger.AUTO_ERROR
            bound = statistics.error_bound
            reason = (
                f"{statistics.error_rate:.1%} of {statistics.error_games} games failed, significantly more than "
                f"{limits.error_rate_threshold:.1%} (tested {errors.degraded_window_names})"
            )
        elif strength_test.degraded_window_names:
            trigger = Trigger.AUTO_ELO
            bound = statistics.drop_bound_elo
            reason = (
                f"about {statistics.drop_elo:.0f} Elo lost over {statistics.games} games, significantly more than "
                f"{limits.elo_drop_threshold:g} Elo or {limits.win_rate_drop_threshold:.1%} of the games (tested "
                f"{strength_test.degraded_window_names})"
            )
        else:
            return RollbackDecision(Action.KEEP, None, self._explain_no_rollback(statistics), None, statistics)
        decision = RollbackDecision(Action.ROLL_BACK, trigger, reason, bound, statistics)
        return _choose_rollback_or_halt(observations, now, decision)

    def shows_degradation(self, observations: Observations, now: datetime) -> bool:
        """Whether any test rejects H0, which every rollback needs. This skips the costly bounds of a decision."""
        return any(test.degraded_window_names for test in self._build_tests(observations, now))

    def _build_tests(self, observations: Observations, now: datetime) -> tuple["_DegradationTest", "_DegradationTest"]:
        """Return the test of strength and the test of failed games."""
        now_h = (now - observations.installed_at).total_seconds() / HOUR_S
        limits = self.thresholds
        blocks = canary_win_scores(observations, ALPHA_BASELINES)
        jobs = job_success_scores(observations)
        return (
            _DegradationTest.from_scores(blocks, now_h, limits, STRENGTH_BUDGET, limits.claimed_share),
            _DegradationTest.from_scores(jobs, now_h, limits, ERROR_BUDGET, limits.claimed_success),
        )

    def manual(self, reason: str) -> RollbackDecision:
        """Return the decision for a rollback that a user has requested. No limit applies to it.

        Raises InvalidArgumentError if the reason is empty.
        """
        if not reason.strip():
            raise InvalidArgumentError("a manual rollback needs a reason")
        return RollbackDecision(Action.ROLL_BACK, Trigger.MANUAL, reason, None, RollbackStatistics())

    def _explain_no_rollback(self, statistics: RollbackStatistics) -> str:
        games_min = self.thresholds.min_games_for_evaluation
        if statistics.games < games_min and statistics.error_games < games_min:
            return (
                f"too few games to judge: {statistics.games} canary games and {statistics.error_games} games from "
                f"jobs so far; {games_min} are needed"
            )
        return "no rollback threshold is significantly exceeded"


@dataclass(frozen=True, slots=True)
class _DegradationTest:
    """Tests over several time spans whether the scores up to `now_h` fall below what the thresholds allow."""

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
        scores_so_far = scores.in_time_range(0.0, now_h)
        spans = tuple(
            span
            for span in active_test_windows(now_h, thresholds.elo_drop_window_hours, budget)
            if scores_so_far.in_time_range(span.start_h, now_h).games.sum() >= thresholds.min_games_for_evaluation
        )
        return _DegradationTest(scores_so_far, now_h, thresholds.elo_drop_window_hours, claim, spans)

    @property
    def degraded_window_names(self) -> str:
        """Return the names of the tests that reject the claim. Return "" when none does."""
        return " and ".join(span.name for span in self.spans if self._shows_degradation(span))

    def _shows_degradation(self, span: EvidenceWindow) -> bool:
        if span.recent:
            # Keep a net that has recovered: its scores in the last window are within the thresholds, both overall and
            # against the opponents whose baseline is exact rather than measured.
            last_window = self.scores.in_time_range(self.now_h - self.window_h, self.now_h)
            surplus = last_window.scores - self.claim(last_window.expected)
            exact_surplus = surplus * (1 - last_window.measured)
            if surplus.sum() >= 0 and exact_surplus.sum() >= 0:
                return False
        counts = _ScoreCounts.from_scores(self._window_scores(span))
        return counts.log_evidence(self.claim) >= -math.log(span.alpha)

    def drop_lower_bound(self, apply_drop: Callable[[FloatArray, float], FloatArray], drop_max: float) -> float | None:
        """Return the largest drop, up to `drop_max`, that some test proves to be exceeded, or None.

        `apply_drop` gives the mean scores that are expected after a drop.
        """
        bounds = [
            _largest_proven_drop(self._window_scores(span), span.alpha, apply_drop, drop_max) for span in self.spans
        ]
        return max((bound for bound in bounds if bound is not None), default=None)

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
    def from_scores(scores: CanaryScores) -> "_ScoreCounts":
        kinds, counts = np.unique(
            np.stack([scores.expected, scores.scores, scores.measured]), axis=1, return_counts=True
        )
        return _ScoreCounts(kinds[0], kinds[1], kinds[2], counts.astype(np.float64))

    def log_evidence(self, claim: Callable[[FloatArray], FloatArray]) -> float:
        """The logarithm of the evidence against a claim.

        Half of the capital is staked on all scores, half only on those whose baseline was not measured. A measured
        baseline counts with its lower bound, which may hide a drop; such games must not outweigh the others.
        """
        claimed = np.clip(claim(self.expected), CLAIM_MARGIN, 1 - CLAIM_MARGIN)
        exact_counts = self.counts * (1 - self.measured)
        capitals = [log_betting_capital(claimed, self.scores, counts) for counts in (self.counts, exact_counts)]
        return float(log_e_value(np.concatenate(capitals, axis=-1)))


def _largest_proven_drop(
    scores: CanaryScores, alpha: float, apply_drop: Callable[[FloatArray, float], FloatArray], drop_max: float
) -> float | None:
    """Find by bisection the largest drop within +-`drop_max` that the test rejects, or None if it rejects none.

    The claim is that the net lost at most this drop, so the evidence against it falls as the drop grows.
    """
    counts = _ScoreCounts.from_scores(scores)

    def rejected(drop: float) -> bool:
        return counts.log_evidence(lambda expected: apply_drop(expected, drop)) >= -math.log(alpha)

    low = -drop_max
    high = drop_max
    if not rejected(low):
        return None
    for _ in range(BISECTION_STEPS):
        middle = (low + high) / 2
        if rejected(middle):
            low = middle
        else:
            high = middle
    return low


def _choose_rollback_or_halt(observations: Observations, now: datetime, decision: RollbackDecision) -> RollbackDecision:
    """Return the decision to roll back, or a halt if recent rollbacks did not help or there is no previous net."""
    recent_count = sum(timedelta(0) <= now - at < DAY for at in observations.rollbacks)
    if recent_count >= ROLLBACKS_MAX:
        reason = f"{recent_count} rollbacks in the last 24 hours did not help; {decision.reason}"
    elif observations.previous is None:
        reason = f"no earlier champion is available to roll back to; {decision.reason}"
    else:
        return decision
    return RollbackDecision(Action.HALT, decision.trigger, reason, decision.bound, decision.statistics)
