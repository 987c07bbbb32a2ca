"""TimeEstimate: seconds until something happens, with a range."""

from collections.abc import Callable
from dataclasses import dataclass
from operator import add
from statistics import median

RANGE_SAMPLES_MIN = 3  # this many measurements are enough to give a range
FEW_SAMPLES_FACTOR = 1.5  # with fewer, the range reaches this factor beyond them


@dataclass(frozen=True, slots=True)
class TimeEstimate:
    """Seconds until something: the likeliest number, and a range; None where they are unknown."""

    likely_s: float | None = None
    low_s: float | None = None
    high_s: float | None = None

    @classmethod
    def from_durations(cls, samples_s: list[float]) -> "TimeEstimate":
        """From how long the same thing took before."""
        if not samples_s:
            return UNKNOWN
        beyond = FEW_SAMPLES_FACTOR if len(samples_s) < RANGE_SAMPLES_MIN else 1.0
        return cls(median(samples_s), min(samples_s) / beyond, max(samples_s) * beyond)

    def followed_by(self, other: "TimeEstimate") -> "TimeEstimate":
        """The time until two consecutive things have finished."""
        return self._combine(other, add)

    def in_parallel(self, other: "TimeEstimate") -> "TimeEstimate":
        """The time until two concurrent things have both finished."""
        return self._combine(other, max)

    def minus_elapsed(self, spent_s: float) -> "TimeEstimate":
        """What is left once this many seconds have passed."""
        return self._combine(TimeEstimate(spent_s, spent_s, spent_s), lambda whole, spent: max(0.0, whole - spent))

    def _combine(self, other: "TimeEstimate", join: Callable[[float, float], float]) -> "TimeEstimate":
        pairs = ((self.likely_s, other.likely_s), (self.low_s, other.low_s), (self.high_s, other.high_s))
        return TimeEstimate(*(None if one is None or two is None else join(one, two) for one, two in pairs))


UNKNOWN = TimeEstimate()
NOW = TimeEstimate(0.0, 0.0, 0.0)
