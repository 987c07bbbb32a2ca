"""The node's clock: unix seconds that never decrease and never jump.

It is set once, at startup, and then follows the monotonic clock. So changing the machine's clock affects file times
and log lines, but not the node's decisions. `apart_s` reports the difference, so that a person can correct the machine.
"""

import time
from collections.abc import Callable


class SteadyClock:
    """A clock; calling it returns the time."""

    def __init__(
        self,
        at_least: float = 0.0,
        *,
        wall: Callable[[], float] = time.time,  # noqa: TID251 - the one place where the loop's clock is set
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        """`at_least` is the latest time in the replicated state; this clock starts there if the machine's is behind."""
        self._wall = wall
        self._monotonic = monotonic
        self._offset = max(at_least, wall()) - monotonic()

    def __call__(self) -> float:
        """Unix seconds."""
        return self._monotonic() + self._offset

    @property
    def machine_ahead_s(self) -> float:
        """How many seconds the machine's clock is ahead of this one."""
        return self._wall() - self()
