"""OomKillDetector: distinguishes a process killed by the kernel's OOM killer from one killed by a person.

Both end with SIGKILL. The kernel counts its kills, but not per process, so timing is used to attribute them.
"""

import math
import time
from collections.abc import Callable

from ringrift_core.capacity import oom_kill_count

OOM_RECENT_S = 10.0  # a process with much memory takes seconds to end


class OomKillDetector:
    """Watches the count; look often, so that it is known when it rose. Reads files: not for the event loop's thread."""

    def __init__(
        self, count: Callable[[], int] = oom_kill_count, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self._count = count
        self._monotonic = monotonic
        self._known: int | None = None
        self._rose_at = -math.inf

    def poll(self) -> None:
        """Notice whether the count has risen since the last look."""
        count = self._count()
        if self._known is not None and count > self._known:
            self._rose_at = self._monotonic()
        self._known = count

    def has_recent_kill(self) -> bool:
        """Whether the kernel has ended a process for lack of memory within OOM_RECENT_S."""
        self.poll()
        return self._monotonic() - self._rose_at < OOM_RECENT_S
