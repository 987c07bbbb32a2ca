"""Lowers the CPU priority of a process, also under Linux's autogroups.

With autogroups the kernel first shares the CPU equally between sessions, and a nice value counts only within one. So
computing children stay in their node's session (`process_group=0`, not `start_new_session`). A process that another
program has given a session, as PyTorch's launcher does, lowers the priority of that session.
"""

import os
import time
from pathlib import Path

NICE = 10  # jobs give way to everything else on the machine
AUTOGROUP = Path("/proc/self/autogroup")
RETRY_S = 0.1  # the kernel allows ordinary users one change in this time, on the whole machine
ATTEMPTS = 30


def lower_priority(nice: int = NICE) -> None:
    """Raise the nice value of this process to at least `nice`, and that of its session if it leads one."""
    nice = os.nice(max(0, nice - os.nice(0)))
    is_session_leader = os.getsid(0) == os.getpid()
    if not is_session_leader:
        return
    for _ in range(ATTEMPTS):
        try:
            AUTOGROUP.write_text(str(nice), encoding="ascii")
        except BlockingIOError:
            time.sleep(RETRY_S)
        except OSError:  # a system without autogroups
            return
        else:
            return
