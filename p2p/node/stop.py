"""Stops a process on signals: the first one lets it finish cleanly, the next one stops it at once."""

import asyncio
import signal
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Protocol

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
# Signals that announce the loss of the machine, by the environment variable that shows the provider: add others here.
# Without a row it is SIGTERM, if anything.
NOTICES = {"SLURM_JOB_ID": signal.SIGUSR1}  # of jobs that were submitted with --signal=USR1@60


class MessageScreen(Protocol):
    """Shows messages to people."""

    def show_message(self, text: str) -> None:
        """Show a message."""


class Stop:
    """Whether a signal has asked the process to stop, and the exit code for it."""

    def __init__(self) -> None:
        self.requested = asyncio.Event()
        self.at_once = asyncio.Event()  # set by a second signal
        self.code = 0
        self._number = signal.SIGINT  # the first signal
        self.kill_now: Callable[[], None] = lambda: None

    def signalled(self, number: signal.Signals, screen: MessageScreen) -> None:
        """Handle a signal."""
        if self.requested.is_set():
            screen.show_message("stopping immediately")
            self.at_once.set()
            self.kill_now()
            return
        self._number, self.code = number, 130 if number is signal.SIGINT else 0
        self.requested.set()
        screen.show_message("stopping: jobs return to the queue; a second signal stops immediately")

    def taken_away(self, *, spot: bool) -> bool:
        """Whether the signal means that the machine will soon be gone; on a spot machine SIGTERM means that."""
        return self._number in NOTICES.values() or (spot and self._number is signal.SIGTERM)


def notices(environment: Mapping[str, str]) -> tuple[signal.Signals, ...]:
    """The signals by which the provider of this machine announces its loss, besides SIGTERM."""
    return tuple(number for variable, number in NOTICES.items() if variable in environment)


@contextmanager
def signals(stop: Stop, screen: MessageScreen, more: Sequence[signal.Signals] = ()) -> Iterator[None]:
    """Pass SIGINT, SIGTERM, SIGHUP and `more` signals to `stop` until the block ends."""
    loop = asyncio.get_running_loop()
    for number in (*SIGNALS, *more):
        loop.add_signal_handler(number, stop.signalled, number, screen)
    try:
        yield
    finally:
        for number in (*SIGNALS, *more):
            loop.remove_signal_handler(number)
