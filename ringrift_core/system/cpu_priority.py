"""Lowers the CPU priority of a process, also under Linux's autogroups.

With autogroups, the kernel first shares the CPU equally between sessions, and a nice value only counts within its
session. Job processes therefore stay in their node's session (`process_group=0`, not `start_new_session`). If another
program, such as PyTorch's launcher, gives a process its own session, the priority of that session is lowered too.
"""

import os
import time
from pathlib import Path

NICE = 10  # jobs give way to everything else on the machine
SPARE_NICE = 19  # jobs that use spare cores also give way to other jobs
AUTOGROUP = Path("/proc/self/autogroup")
RETRY_S = 0.1  # unprivileged users may change an autogroup only once per interval, across the whole machine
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
