"""Measures the speed of a run, so that its host can tell whether a group pays off."""

from collections.abc import Callable
from dataclasses import dataclass
from time import monotonic

SPEED_EVENT = "speed"
REPORT_EVERY_S = 1.0


class StepRateReporter:
    """Reports the steps of a rank about every second; the first step is slow, and is not timed."""

    def __init__(self, report: Callable[..., None]) -> None:
        self._report = report
        self._since: float | None = None
        self._steps = 0

    def after_step(self, remaining_steps: int) -> None:
        """Call this after each step."""
        now = monotonic()
        if self._since is None:
            self._since = now
            return
        self._steps += 1
        if now - self._since >= REPORT_EVERY_S:
            elapsed_s = now - self._since
            self._report(SPEED_EVENT, timed_steps=self._steps, seconds=elapsed_s, remaining_steps=remaining_steps)
            self._since = now
            self._steps = 0


@dataclass(slots=True)
class StepRate:
    """The sum of some speed reports."""

    steps: int = 0
    seconds: float = 0.0

    @property
    def steps_per_s(self) -> float:
        """The mean speed, or 0 before the first report."""
        return self.steps / self.seconds if self.seconds else 0.0
