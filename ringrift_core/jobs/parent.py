"""Stops a job when the process that started it exits.

Linux sends SIGTERM as soon as the thread that started the job ends, so that thread must live as long as the job should
run. On other systems the job notices at its next report that nobody is reading it.
"""

import ctypes
import os
import signal
import sys
from collections.abc import Callable

PR_SET_PDEATHSIG = 1  # prctl(2)


def exit_with_parent(on_orphaned: Callable[[], None]) -> bool:
    """Have the kernel send SIGTERM when the parent ends; False where it cannot. Calls `on_orphaned` if it has ended already."""
    if sys.platform != "linux":
        return False
    parent = os.getppid()
    try:
        refused = ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, int(signal.SIGTERM), 0, 0, 0)
    except (OSError, AttributeError):  # no such library, or one without the call
        return False
    if os.getppid() != parent:  # it ended before the call above, so no signal will come
        on_orphaned()
    return int(refused) == 0
