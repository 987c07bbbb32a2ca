"""The time since boot, which includes sleep, and which a change of the machine's clock does not move."""

import sys
import time
from datetime import UTC, datetime, timedelta

# Linux always has CLOCK_BOOTTIME (number 7), but some of conda's Python builds do not define the constant.
BOOT_CLOCK = getattr(time, "CLOCK_BOOTTIME", 7 if sys.platform == "linux" else time.CLOCK_MONOTONIC)


def seconds_since_boot() -> float:
    """Return monotonic seconds that keep counting while the machine sleeps, as CLOCK_MONOTONIC does on macOS."""
    return time.clock_gettime(BOOT_CLOCK)


class JumpProofClock:
    """The machine's clock, without any jump ahead since this was created. Nodes refuse files from the future."""

    def __init__(self) -> None:
        self._booted_at = datetime.now(UTC) - timedelta(seconds=seconds_since_boot())

    def now(self) -> datetime:
        """Return the time. It follows the machine's clock backward, so that a correction applies at once."""
        return min(datetime.now(UTC), self._booted_at + timedelta(seconds=seconds_since_boot()))
