"""The node's clock: unix seconds that a change of the machine's clock alone does not move.

It is set at startup and then follows the time since boot, which includes sleep. Some pauses are missing from that
time, as when the host of a virtual machine sleeps. The machine's clock then jumps ahead, just as a wrong clock would.
So the node's clock catches up only when a peer confirms the new time. Until then, `machine_ahead_s` shows the gap.
It goes back only if the voters have never accepted its time (p2p/node/clock_check.py).
"""

import time
from collections.abc import Callable

from ringrift_core.system.boot_clock import BOOT_CLOCK, seconds_since_boot

__all__ = ["AGREEMENT_S", "BOOT_CLOCK", "STEP_MIN_S", "SteadyClock", "machine_lag_s", "seconds_since_boot"]

AGREEMENT_S = 60.0  # two clocks agree if they differ by at most this much
STEP_MIN_S = 5.0  # the clock catches up only if it is at least this far behind


class SteadyClock:
    """A clock that follows the time since boot. Calling it returns the time."""

    def __init__(
        self,
        at_least: float = 0.0,
        *,
        wall: Callable[[], float] = time.time,  # noqa: TID251 - the one place where the loop's clock is set
        monotonic: Callable[[], float] = seconds_since_boot,
    ) -> None:
        """Start at the machine's time, or at `at_least`, the latest time in the replicated state, if that is later."""
        self._wall = wall
        self._monotonic = monotonic
        self.offset_s = max(at_least, wall()) - monotonic()  # changes only when the clock steps

    def __call__(self) -> float:
        """Return the time in unix seconds."""
        return self._monotonic() + self.offset_s

    @property
    def machine_ahead_s(self) -> float:
        """How many seconds the machine's clock is ahead of this one."""
        return self._wall() - self()

    def catch_up_with_peer(self, peer_time: float) -> float:
        """Move forward if a peer's clock and this machine's agree that it is later. Return the step in seconds."""
        wall = self._wall()
        step_s = min(wall, peer_time) - self()
        if step_s < STEP_MIN_S or abs(wall - peer_time) > AGREEMENT_S:
            return 0.0
        self.offset_s += step_s
        return step_s

    def reset(self, at_least: float) -> float:
        """Set the clock as at startup, even if it goes back. Return the step in seconds."""
        step_s = max(at_least, self._wall()) - self()
        self.offset_s += step_s
        return step_s


def machine_lag_s(clock: Callable[[], float]) -> float:
    """Return how far the machine's clock is behind a node's, as after the correction of a clock that was ahead.

    Subtract it from a node's time to compare that with the date of a file, or to send it outside the cluster.
    """
    return max(0.0, -clock.machine_ahead_s) if isinstance(clock, SteadyClock) else 0.0
