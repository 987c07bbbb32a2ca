"""Axes of charts: maps values to pixels and chooses round values for the ticks."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import ceil, floor, log10

TICK_STEPS_MAX = 7  # maximum number of steps between ticks
DECADES_MIN = 1.5  # positive values that span at least this many powers of ten get a logarithmic axis
MANY_DECADES = 3


@dataclass(frozen=True, slots=True)
class AxisScale:
    """Maps values to px, linearly or by log(1 + value / knee), which also has a place for 0."""

    low: float  # of the values shown
    high: float
    start: float  # px
    end: float  # px
    knee: float = 0.0  # 0: linear; else the least positive value, below which the axis is nearly linear

    def to_px(self, value: float) -> float:
        """Position of a value, px."""
        low, high = self._log_transform(self.low), self._log_transform(self.high)
        return self.start + (self.end - self.start) * (self._log_transform(value) - low) / (high - low)

    def ticks(self) -> list[float]:
        """Round values between `low` and `high`, for the ticks."""
        if not self.knee:
            return round_ticks(self.low, self.high)
        decades = log10(self.high / self.knee)
        steps = (1,) if decades >= MANY_DECADES else (1, 2, 5)
        powers = range(floor(log10(self.knee)), ceil(log10(self.high)) + 1)
        found = [0.0, *(float(step * 10**power) for power in powers for step in steps)]
        return [value for value in found if self.low <= value <= self.high and (value == 0 or value >= self.knee / 2)]

    def _log_transform(self, value: float) -> float:
        return log10(1 + value / self.knee) if self.knee else value


def axis_from_zero(values: Sequence[float], start: float, end: float) -> AxisScale:
    """An axis for values >= 0, logarithmic if they span decades; it includes 0 if it is linear or if a value is 0."""
    positive = [value for value in values if value > 0]
    high = max(positive, default=1.0)
    knee = min(positive, default=1.0)
    if log10(high / knee) < DECADES_MIN:
        return AxisScale(0.0, high * 1.04, start, end)
    return AxisScale(0.0 if min(values) <= 0 else knee * 0.8, high * 1.2, start, end, knee)


def padded_axis(values: Sequence[float], start: float, end: float, padding: float) -> AxisScale:
    """A linear axis with `padding` (a share of the range of values) below the least and above the greatest value."""
    low, high = min(values), max(values)
    spare = (high - low) * padding or 1.0
    return AxisScale(low - spare, high + spare, start, end)


def round_ticks(low: float, high: float) -> list[float]:
    """Multiples of 1, 2 or 5 times a power of ten between the two."""
    rough = (high - low) / TICK_STEPS_MAX
    power = 10 ** floor(log10(rough))
    step = next(factor * power for factor in (1, 2, 5, 10) if factor * power >= rough)
    return [number * step for number in range(ceil(low / step), floor(high / step) + 1)]


def separate_labels(positions: Sequence[float], gap: float) -> list[float]:
    """Increase places where needed, so that neighbours are at least `gap` apart; their order stays the same."""
    order = sorted(range(len(positions)), key=positions.__getitem__)
    moved = list(positions)
    for before, after in pairwise(order):
        moved[after] = max(moved[after], moved[before] + gap)
    return moved


def format_compact(value: float) -> str:
    """Format a number briefly: 950, 12 k, 2.5 M."""
    for unit, letter in ((1e9, "G"), (1e6, "M"), (1e3, "k")):
        if abs(value) >= unit:
            return f"{value / unit:.3g} {letter}"
    return f"{value:.3g}"
