"""With this folder on PYTHONPATH, time.monotonic leaves out the seconds in the file SUSPENDED_FILE, as after a suspend.

The wall clock and CLOCK_BOOTTIME keep counting. The file holds one double, and changes while the process is stopped.
"""

import mmap
import os
import time
from pathlib import Path

with Path(os.environ["SUSPENDED_FILE"]).open("rb") as file:
    suspended_s = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)).cast("d")
real_monotonic = time.monotonic


def monotonic() -> float:
    while True:
        offset_s, now = suspended_s[0], real_monotonic()
        if offset_s == suspended_s[0]:  # else the process was stopped between the two reads
            return now - offset_s


time.monotonic = monotonic
