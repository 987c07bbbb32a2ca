"""How victims are started, killed and found again."""

import os
import signal
import traceback
from collections.abc import Callable, Collection
from contextlib import suppress
from time import monotonic, monotonic_ns, sleep
from typing import NoReturn

import psutil

MARKER = "RINGRIFT_KILLED_LIFE"  # environment variable that all processes of one life inherit
LOOK_S = 0.1


def fork(run: Callable[[], object]) -> int:
    """Start a copy of this process, which has everything imported already; it exits with 1 if `run` raises."""
    if pid := os.fork():
        return pid
    try:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        run()
        os._exit(0)
    except Exception:  # noqa: BLE001 - printed as at the end of any program
        traceback.print_exc()
    finally:
        os._exit(1)


def exit_code(pid: int) -> int:
    """Wait for a fork; the negative number of the signal if one ended it."""
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def die() -> NoReturn:
    """Kill this process."""
    os.kill(os.getpid(), signal.SIGKILL)
    raise AssertionError("SIGKILL was survived")


def signal_process(process: psutil.Process, number: int = signal.SIGKILL) -> None:
    """Signal a process that may have ended."""
    with suppress(psutil.Error):
        process.send_signal(number)


def living(wanted: Callable[[psutil.Process], bool]) -> list[psutil.Process]:
    """The processes of this machine that are wanted and have not ended."""
    found = []
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            if wanted(process) and process.status() != psutil.STATUS_ZOMBIE:
                found.append(process)
    return found


class ProcessTags:
    """Marks the processes of each life of a victim, to find them after their parent is dead."""

    def __init__(self) -> None:
        self._prefix = f"{os.getpid()}-{monotonic_ns()}."

    def environment(self, life: str) -> dict[str, str]:
        """What a life adds to its environment."""
        return {MARKER: self._prefix + life}

    def of(self, life: str) -> list[psutil.Process]:
        """The processes of one life."""
        return living(lambda process: self._life(process) == life)

    def left(self, but: Collection[str] = (), within_s: float = 0.0) -> list[psutil.Process]:
        """The processes of all lives but these that do not end within some time."""
        deadline = monotonic() + within_s
        while (found := living(lambda process: self._life(process) not in {None, *but})) and monotonic() < deadline:
            sleep(LOOK_S)
        return found

    def end_all(self) -> list[psutil.Process]:
        """Kill the processes of all lives, and return them."""
        found = self.left()
        for process in found:
            signal_process(process)
        return found

    def _life(self, process: psutil.Process) -> str | None:
        mark: str = process.environ().get(MARKER, "")
        return mark.removeprefix(self._prefix) if mark.startswith(self._prefix) else None
