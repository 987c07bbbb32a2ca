"""Runs under the slowed clock: prints what it observes as one line of JSON, and then computes until it is killed."""

import json
import os
import select
import sys
import threading
import time
from pathlib import Path

WAIT_S = 0.01


def measure(wait):
    started = time.monotonic()
    wait(WAIT_S)
    return time.monotonic() - started


def main():
    waits = {
        "sleep": time.sleep,
        "lock": threading.Event().wait,
        "epoll": select.epoll().poll,
        "poll": lambda seconds: select.poll().poll(1000 * seconds),
        "select": lambda seconds: select.select([], [], [], seconds),
    }
    waited_s = {name: measure(wait) for name, wait in waits.items()}
    path = Path(sys.argv[1])
    path.touch()
    observations = {
        "pid": os.getpid(),
        "waited_s": waited_s,
        "dates": [time.time(), path.stat().st_mtime],
        "uptime_s": time.clock_gettime(int(sys.argv[2])),
        "cores": len(os.sched_getaffinity(0)),
    }
    print(json.dumps(observations), flush=True)
    while True:
        pass


if __name__ == "__main__":
    main()
