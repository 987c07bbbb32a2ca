"""Timers of one node, on a clock that stops while the process is paused or the machine sleeps."""

from collections.abc import Callable
from heapq import heappop, heappush

ROUNDING_S = 1e-6  # tolerance for rounding between the two clocks, so that a timer is always due at `next_due_at`


class TimerQueue:
    """Scheduled actions. `now` is by the node's own clock; `driver_now` and `next_due_at` are by the driver's."""

    def __init__(self, now: float, lag_s: float) -> None:
        self.now = now
        self.driver_now = now
        self._lag_s = lag_s
        self._paused_s = 0.0  # total lag of the protocol's clock behind the driver's
        # A heap of (due time, number, action, arguments).
        self._timers: list[tuple[float, int, Callable[..., None], tuple[object, ...]]] = []
        self._count = 0
        self._postponed = 0  # number of the timer that was missed last

    def call_later(self, delay_s: float, action: Callable[..., None], *arguments: object) -> None:
        """Call an action after `delay_s` seconds."""
        self._count += 1
        heappush(self._timers, (self.now + delay_s, self._count, action, arguments))

    @property
    def next_due_at(self) -> float:
        """When the next action is due."""
        due_at, _, _, _ = self._timers[0]
        return due_at + self._paused_s

    def advance_clock(self, now: float) -> bool:
        """Move to the driver's time.

        Returns False if it comes so late that the node must have been paused. Then this node's clock continues from
        just before the timer that was missed, so responses that arrived in the meantime and are waiting to be read are
        not late. Each timer is postponed only once: a node that is always late still makes progress.
        """
        late_s = now - self.next_due_at if self._timers else 0.0
        in_time = late_s <= self._lag_s
        if not in_time:
            _, missed, _, _ = self._timers[0]
            self._paused_s += late_s + (self._lag_s if missed != self._postponed else 0.0)
            self._postponed = missed
        self.driver_now = now
        self.now = now - self._paused_s
        return in_time

    def run_due(self) -> None:
        """Call all actions that are due."""
        while self._timers and self._timers[0][0] <= self.now + ROUNDING_S:
            _, _, action, arguments = heappop(self._timers)
            action(*arguments)
