"""Stops a process on signals: the first one lets it finish cleanly, the next one stops it at once."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Protocol

# The signal by which a provider announces that it is reclaiming the machine, keyed by an environment variable that
# identifies the provider. Providers without an entry send SIGTERM, or nothing.
# Slurm sends SIGUSR1 to jobs that were submitted with --signal=B:USR1@60, or run by srun.
PREEMPTION_SIGNALS = {"SLURM_JOB_ID": signal.SIGUSR1}
TERMINAL_CLOSE_S = 2.0  # some terminals send SIGHUP just before they close


class MessageDisplay(Protocol):
    """Shows messages to people."""

    def show_message(self, text: str) -> None:
        """Show a message."""


class ShutdownState:
    """Whether a signal has asked the process to stop, and the exit code for it."""

    def __init__(self) -> None:
        self.requested = asyncio.Event()
        self.at_once = asyncio.Event()  # set by a second signal
        self.exit_code = 0
        self._first_signal = signal.SIGINT
        self.kill_now: Callable[[], None] = lambda: None
        self.reload: Callable[[], None] = lambda: None

    def handle_signal(self, number: signal.Signals, display: MessageDisplay) -> None:
        """Request a clean stop at the first signal, and an immediate one at any later signal."""
        if self.requested.is_set():
            display.show_message("stopping immediately")
            self.at_once.set()
            self.kill_now()
            return
        self._first_signal = number
        self.exit_code = 128 + signal.SIGINT if number is signal.SIGINT else 0  # the shell's convention for Ctrl-C
        self.requested.set()
        display.show_message("stopping: jobs are returning to the queue; send the signal again to stop immediately")

    @property
    def is_from_terminal(self) -> bool:
        """Whether a person has pressed Ctrl-C or closed the terminal. A service manager sends SIGTERM instead."""
        return self.requested.is_set() and self._first_signal in {signal.SIGINT, signal.SIGHUP}

    def is_preempted(self, *, spot: bool) -> bool:
        """Whether the signal means that the machine will soon be gone; on a spot machine SIGTERM means that."""
        return self._first_signal in PREEMPTION_SIGNALS.values() or (spot and self._first_signal is signal.SIGTERM)


def preemption_signals(environment: Mapping[str, str]) -> tuple[signal.Signals, ...]:
    """Return the signals by which the provider of this machine announces its loss, besides SIGTERM."""
    return tuple(number for variable, number in PREEMPTION_SIGNALS.items() if variable in environment)


@contextmanager
def handle_stop_signals(
    stop: ShutdownState, display: MessageDisplay, more: Sequence[signal.Signals] = ()
) -> Iterator[None]:
    """Pass SIGINT, SIGTERM and `more` signals to `stop` until the block ends; child processes do not get `more`.

    SIGHUP calls `stop.reload`, as `handle_sighup` describes.
    """
    loop = asyncio.get_running_loop()
    stop_signals = (signal.SIGINT, signal.SIGTERM, *more)

    def reload() -> None:
        stop.reload()  # looked up at each signal, because it is set later

    def hang_up() -> None:
        if not stop.requested.is_set():
            stop.handle_signal(signal.SIGHUP, display)

    for number in stop_signals:
        loop.add_signal_handler(number, stop.handle_signal, number, display)
    try:
        with _mask_signals_for_children(more), handle_sighup(reload, hang_up):
            yield
    finally:
        for number in stop_signals:
            loop.remove_signal_handler(number)


@contextmanager
def handle_sighup(reload: Callable[[], None], hang_up: Callable[[], None]) -> Iterator[None]:
    """Call `reload` on SIGHUP until the block ends, and `hang_up` too if the terminal of the process has closed.

    Child processes do not get the signal.
    """
    loop = asyncio.get_running_loop()
    previous_handler = signal.getsignal(signal.SIGHUP)
    needs_terminal = previous_handler is not signal.SIG_IGN and _has_terminal()  # nohup ignores the signal

    def check_terminal() -> None:
        if needs_terminal and not _has_terminal():
            hang_up()

    def on_signal() -> None:
        reload()
        check_terminal()
        loop.call_later(TERMINAL_CLOSE_S, check_terminal)

    loop.add_signal_handler(signal.SIGHUP, on_signal)
    # If the command `guard` or `up` started this process, it has inherited SIGHUP as blocked.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGHUP])
    try:
        with _mask_signals_for_children([signal.SIGHUP]):
            yield
    finally:
        loop.remove_signal_handler(signal.SIGHUP)
        signal.signal(signal.SIGHUP, previous_handler)


@contextmanager
def _mask_signals_for_children(numbers: Sequence[signal.Signals]) -> Iterator[None]:
    """Block signals in this thread, and so in the threads and processes that it starts; another thread receives them.

    Under srun, all processes of a node get the preemption signal, which would kill its jobs before they have saved
    their work.
    """
    ended = threading.Event()
    if numbers:
        threading.Thread(target=ended.wait, name="notices", daemon=True).start()
    previous_mask = signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous_mask)
        ended.set()


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True
