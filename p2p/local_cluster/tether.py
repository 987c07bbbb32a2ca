"""Runs a module so that it exits with its parent: `python -m p2p.local_cluster.tether SECONDS MODULE ARGUMENTS...`.

The module runs as with `python -m`. Standard input is a pipe whose other end only the parent holds and never writes to:
however the parent exits, kill -9 included, the kernel closes that end. Then this process sends itself SIGTERM, and
SIGKILL after SECONDS more. Unlike the parent-death signal of Linux, this works on every system and does not depend on
which thread of the parent is alive.
"""

import os
import runpy
import signal
import sys
import threading
import time

STDIN = 0


def main(arguments: list[str]) -> None:
    """Run the module that the arguments name in this process."""
    grace_s = float(arguments[0])
    module = arguments[1]
    pipe = os.dup(STDIN)  # child processes do not inherit it
    devnull = os.open(os.devnull, os.O_RDONLY)
    os.dup2(devnull, STDIN)
    os.close(devnull)
    threading.Thread(target=exit_when_pipe_closes, args=(pipe, grace_s), daemon=True, name="tether").start()
    sys.argv[1:] = arguments[2:]
    runpy.run_module(module, run_name="__main__", alter_sys=True)


def exit_when_pipe_closes(pipe: int, grace_s: float) -> None:
    """Wait until the other end of a pipe is closed, then end this process."""
    while os.read(pipe, 1):
        pass
    os.kill(os.getpid(), signal.SIGTERM)
    time.sleep(grace_s)
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    main(sys.argv[1:])
