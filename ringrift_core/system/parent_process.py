"""Ends a process when its parent ends. Linux sends the signal as soon as the thread that started the process ends."""

import ctypes
import os
import signal
import sys
from collections.abc import Callable

PR_SET_PDEATHSIG = 1  # prctl(2)


def exit_with_parent(on_orphaned: Callable[[], None]) -> bool:
    """Have the kernel send SIGTERM when the parent ends, and return whether that is possible.

    `on_orphaned` is called if the parent ends before the request takes effect.
    """
    if sys.platform != "linux":
        return False
    parent = os.getppid()
    try:
        status = ctypes.CDLL(None, use_errno=True).prctl(PR_SET_PDEATHSIG, int(signal.SIGTERM), 0, 0, 0)
    except OSError, AttributeError:  # no such library, or one without the call
        return False
    if os.getppid() != parent:  # it ended before the call above, so no signal will come
        on_orphaned()
    return int(status) == 0
