"""Turns the ratings of runs into times to a target strength, and those into speedups. Pure."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import exp, hypot, log, sqrt
from statistics import fmean, geometric_mean, variance

import numpy as np
from scipy import stats

from benchmarks.speedup.records import NetRating
from ringrift_core.errors import PreconditionError
from ringrift_core.evaluation.confidence_intervals import Z
from ringrift_core.evaluation.ratings.estimates import EloBound

BOUND_SIGNS = {None: "", "lower": "> ", "upper": "< "}


@dataclass(frozen=True, slots=True)
class Estimate:
    """A measured value, or a bound on it."""

    value: float
    bound: EloBound | None = None  # "lower" means that the true value is greater
    interval: tuple[float, float] | None = None  # 95 % confidence

    def __format__(self, spec: str) -> str:
        text = f"{BOUND_SIGNS[self.bound]}{self.value:{spec}}"
        if self.interval is None:
            return text
        low, high = self.interval
        return f"{text} ({low:{spec}} to {high:{spec}})"


@dataclass(frozen=True, slots=True)
class StrengthCurve:
    """A run's Elo as `intercept + slope * ln(minutes)`, between its first and its last rated net."""

    intercept: float
    slope: float
    slope_margin: float  # 95 %
    first_minutes: float
    last_minutes: float
    end_minutes: float  # the end of the run, until which the last net stayed current

    def covers(self, minutes: float) -> bool:
        """Whether the strength at a time is known without extrapolation."""
        return self.first_minutes <= minutes <= self.end_minutes

    def elo_at(self, minutes: float) -> float:
        """Return the fitted strength at a time that the curve covers."""
        return self.intercept + self.slope * log(min(minutes, self.last_minutes))

    def minutes_to(self, elo: float) -> Estimate:
        """Return when the run reached a strength."""
        if self.elo_at(self.last_minutes) < elo:
            return Estimate(self.end_minutes, "lower")
        if self.elo_at(self.first_minutes) >= elo:
            return Estimate(self.first_minutes, "upper")
        return Estimate(exp((elo - self.intercept) / self.slope))


@dataclass(frozen=True, slots=True)
class Target:
    """The mean strength of the baseline's runs at one time."""

    baseline: Sequence[StrengthCurve]
    minutes: float

    def __post_init__(self) -> None:
        if not all(curve.covers(self.minutes) for curve in self.baseline):
            raise PreconditionError(
                f"the baseline's rated nets do not span minute {self.minutes:g}; extend and rate its runs, "
                "or choose other --target-minutes"
            )

    @property
    def seed_elos(self) -> list[float]:
        """The strength of each of the baseline's runs."""
        return [curve.elo_at(self.minutes) for curve in self.baseline]

    @property
    def elo(self) -> float:
        """The strength to reach."""
        return fmean(self.seed_elos)

    @property
    def is_rising(self) -> bool:
        """Whether the baseline gains strength significantly. Otherwise a strength says nothing about time."""
        return sum(curve.slope for curve in self.baseline) > hypot(*(curve.slope_margin for curve in self.baseline))

    def speedup(self, curves: Sequence[StrengthCurve]) -> Estimate | None:
        """Return the geometric mean speedup of some runs, or None if not even a bound is known."""
        times = [curve.minutes_to(self.elo) for curve in curves]
        bounds = {time.bound for time in times if time.bound}
        if not self.is_rising or len(bounds) > 1:
            return None
        # A baseline run whose last net came before the target time had its strength that much earlier.
        baseline_minutes = geometric_mean(min(self.minutes, curve.last_minutes) for curve in self.baseline)
        speedup = baseline_minutes / geometric_mean(time.value for time in times)
        if bounds:
            return Estimate(speedup, "upper" if "lower" in bounds else "lower")

        # The target is uncertain too. The slope converts the baseline's spread from Elo to log time.
        slope = fmean(curve.slope for curve in self.baseline)
        margin = _welch_margin([elo / slope for elo in self.seed_elos], [log(time.value) for time in times])
        interval = None if margin is None else (speedup / exp(margin), speedup * exp(margin))
        return Estimate(speedup, interval=interval)

    def elo_lead(self, curves: Sequence[StrengthCurve]) -> Estimate | None:
        """Return how much stronger some runs are at the target time, or None unless all of them cover it."""
        if not all(curve.covers(self.minutes) for curve in curves):
            return None
        elos = [curve.elo_at(self.minutes) for curve in curves]
        lead = fmean(elos) - self.elo
        margin = _welch_margin(elos, self.seed_elos)
        return Estimate(lead, interval=None if margin is None else (lead - margin, lead + margin))


def fit_curve(ratings: Collection[NetRating], end_minutes: float) -> StrengthCurve | None:
    """Fit a line by weighted least squares. Return None with fewer than two ratings that are more than bounds."""
    points = [rating for rating in ratings if rating.bound is None]
    if len(points) < 2:
        return None
    minutes = [point.minutes for point in points]
    elos = [point.elo for point in points]
    weights = [Z / point.margin for point in points]
    (slope, intercept), covariance = np.polyfit(np.log(minutes), elos, 1, w=weights, cov="unscaled")
    slope_margin = Z * sqrt(covariance[0, 0])
    return StrengthCurve(float(intercept), float(slope), slope_margin, min(minutes), max(minutes), end_minutes)


def nearest_net(minutes_by_net: Mapping[str, float], minutes: float) -> str:
    """Return the net that is nearest to a time on a logarithmic scale."""
    return min(minutes_by_net, key=lambda net: abs(log(minutes_by_net[net] / minutes)))


def _welch_margin(one: Sequence[float], other: Sequence[float]) -> float | None:
    """Return the 95 % margin of the difference of two means, or None if a side has only one value."""
    if min(len(one), len(other)) < 2:
        return None
    one_variance = variance(one) / len(one)
    other_variance = variance(other) / len(other)
    total_variance = one_variance + other_variance
    if total_variance == 0:
        return 0.0
    degrees = total_variance**2 / (one_variance**2 / (len(one) - 1) + other_variance**2 / (len(other) - 1))
    return float(stats.t.ppf(0.975, degrees)) * sqrt(total_variance)
