"""Puts this process on the clock of a Scheduler: whoever sleeps or waits for an HTTP response lets the nodes run."""

import asyncio
import datetime
import math
import select
import socket
import sys
import time
from functools import cache
from types import FunctionType

from managers.runtime.clock import BOOT_CLOCK

PACKAGES = ("p2p.", "managers.", "ringrift_core.system.", "ringrift_core.config.", "tests.")


@cache
class Switch:
    """Stands for a function. A module that is imported during a test keeps it, so it calls the real one afterwards."""

    def __init__(self, real):
        self.current = real

    def __call__(self, *arguments):
        return self.current(*arguments)


def rebind(patch, replacements):
    """Replace functions wherever our modules have bound them: as globals, and as default arguments."""
    for real, virtual in replacements.items():
        patch.setattr(Switch(real), "current", virtual)
        patch.setattr(sys.modules[real.__module__], real.__name__, Switch(real))
    by_id = {id(real): Switch(real) for real in replacements}
    for module_name, module in list(sys.modules.items()):
        if not module_name.startswith(PACKAGES) or module_name.startswith(__package__):
            continue
        for name, value in list(vars(module).items()):
            if id(value) in by_id:
                patch.setattr(module, name, by_id[id(value)])
            elif type(value) is FunctionType:
                _rebind_defaults(patch, value, by_id)
            elif isinstance(value, type) and type(value.__init__) is FunctionType:
                _rebind_defaults(patch, value.__init__, by_id)


def _rebind_defaults(patch, function, by_id):
    if function.__defaults__ and any(id(value) in by_id for value in function.__defaults__):
        patch.setattr(function, "__defaults__", tuple(by_id.get(id(value), value) for value in function.__defaults__))
    for name, value in (function.__kwdefaults__ or {}).items():
        if id(value) in by_id:
            patch.setitem(function.__kwdefaults__, name, by_id[id(value)])


class VirtualDatetime(datetime.datetime):
    @classmethod
    def now(cls, tz=None):
        return datetime.datetime.fromtimestamp(time.time(), tz)


def is_readable(file):
    poll = select.poll()
    poll.register(file, select.POLLIN)
    return bool(poll.poll(0))


def install_clock(patch, scheduler):
    real_monotonic = time.monotonic
    real_sleep = time.sleep
    real_clock_gettime = time.clock_gettime
    read_socket = socket.SocketIO.readinto

    def monotonic():
        return scheduler.current.time() if scheduler.current else scheduler.now

    def wall_time():
        return scheduler.true_time() + (scheduler.current.clocks.ahead_s if scheduler.current else 0.0)

    def sleep(seconds):
        if scheduler.current is None:
            scheduler.run(seconds)
        else:  # work for a thread waits for something real
            real_sleep(seconds)

    def clock_gettime(clock):
        return scheduler.now if clock == BOOT_CLOCK else real_clock_gettime(clock)

    def run_until_readable(stream, buffer):
        if not scheduler.run(stream._sock.gettimeout() or math.inf, lambda: is_readable(stream)):
            raise TimeoutError("timed out")
        return read_socket(stream, buffer)

    replacements = {
        time.monotonic: monotonic,
        time.time: wall_time,
        time.sleep: sleep,
        time.clock_gettime: clock_gettime,
    }
    rebind(patch, replacements)
    for name, module in list(sys.modules.items()):
        if (
            name.startswith(("p2p.", "managers.", "ringrift_core.system."))
            and vars(module).get("datetime") is datetime.datetime
        ):
            patch.setattr(module, "datetime", VirtualDatetime)
    patch.setattr(socket.SocketIO, "readinto", run_until_readable)
    patch.setattr(asyncio.BaseEventLoop, "time", lambda _: real_monotonic())  # the loops of commands
