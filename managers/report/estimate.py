"""Estimate: seconds until something happens, with a range."""

from collections.abc import Callable
from dataclasses import dataclass
from operator import add
from statistics import median

RANGE_LEAST = 3  # this many measurements are enough to give a range
FEW = 1.5  # with fewer, the range reaches this factor beyond them


@dataclass(frozen=True, slots=True)
class Estimate:
    """Seconds until something: the likeliest number, and a range; None where they are unknown."""

    likely_s: float | None = None
    low_s: float | None = None
    high_s: float | None = None

    @classmethod
    def of(cls, samples_s: list[float]) -> "Estimate":
        """From how long the same thing took before."""
        if not samples_s:
            return UNKNOWN
        beyond = FEW if len(samples_s) < RANGE_LEAST else 1.0
        return cls(median(samples_s), min(samples_s) / beyond, max(samples_s) * beyond)

    def then(self, other: "Estimate") -> "Estimate":
        """The time until two consecutive things have finished."""
        return self._with(other, add)

    def together(self, other: "Estimate") -> "Estimate":
        """The time until two concurrent things have both finished."""
        return self._with(other, max)

    def after(self, spent_s: float) -> "Estimate":
        """What is left once this many seconds have passed."""
        return self._with(Estimate(spent_s, spent_s, spent_s), lambda whole, spent: max(0.0, whole - spent))

    def _with(self, other: "Estimate", join: Callable[[float, float], float]) -> "Estimate":
        pairs = ((self.likely_s, other.likely_s), (self.low_s, other.low_s), (self.high_s, other.high_s))
        return Estimate(*(None if one is None or two is None else join(one, two) for one, two in pairs))


UNKNOWN = Estimate()
NOW = Estimate(0.0, 0.0, 0.0)
