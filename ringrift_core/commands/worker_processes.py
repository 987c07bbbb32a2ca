"""Runs a command's worker processes, one per job spec: assigns their GPUs, reads their reports and stops them."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from queue import Queue
from threading import Thread
from time import monotonic
from types import FrameType
from typing import IO, Any, NoReturn

from pydantic import BaseModel

from ringrift_core.config.environment import copy_environment, visible_gpus
from ringrift_core.errors import RingriftError

CUDA_DEVICE = re.compile(r"cuda:[0-9]+")  # one device, as PyTorch names it
SIGNAL_EXIT_BASE = 128  # a command that a signal ends exits with this plus the signal's number
STOP_TIMEOUT_S = 60.0  # how long a worker may take to write what it has finished
ECHO_S = 0.5  # signals within this time count as one, since `timeout` sends one to the command and one to its group
JOB_ARGUMENTS = ["-m", "ringrift_core.jobs"]
OnReport = Callable[[int, dict[str, Any]], None]


class WorkerError(RingriftError):
    """A worker process ended with an error."""


class StopSignalError(BaseException):
    """A signal requested the end of the run."""

    def __init__(self, number: int) -> None:
        super().__init__(number)
        self.number = number


class WorkerProcesses:
    """The processes of one run, one per spec."""

    def __init__(
        self, specs: Sequence[BaseModel], arguments: Sequence[str] = JOB_ARGUMENTS, gpus: Sequence[str] = ()
    ) -> None:
        """Prepare one worker per spec.

        `arguments` are passed to Python before the spec's path. The workers are assigned `gpus` in turn; by default
        each sees all GPUs.
        """
        self.signal = 0  # number of the signal that ended the run early
        self._specs = specs
        self._arguments = arguments
        self._gpus = gpus
        self._processes: list[subprocess.Popen[str]] = []  # noqa: TID251
        self._errors: dict[int, str] = {}
        self._closed = 0  # workers whose reports have ended
        self._readers: list[Thread] = []

    def run(self, on_report: OnReport) -> None:
        """Start the workers and wait for all; WorkerError when one failed.

        SIGINT and SIGTERM end the run early: the workers write what they have finished. A second signal ends this
        process at once.
        """
        for signal_number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(signal_number, raise_on_signal)

        reports: Queue[tuple[int, str | None]] = Queue()
        with tempfile.TemporaryDirectory(prefix="ringrift-") as folder:
            for number, spec in enumerate(self._specs):
                path = Path(folder) / f"job-{number}.json"
                path.write_text(spec.model_dump_json(), encoding="utf-8")
                self._start_worker(number, path, reports)
            try:
                self._forward_reports(reports, on_report)
            except StopSignalError as received:
                self.signal = received.number
                for signal_number in (signal.SIGINT, signal.SIGTERM):
                    signal.signal(signal_number, partial(exit_on_later_signal, monotonic()))
                self._terminate_all()
                self._forward_reports(reports, on_report)
            finally:
                self._stop_and_join()
        self._raise_if_any_failed()

    def _raise_if_any_failed(self) -> None:
        failed = [number for number, process in enumerate(self._processes) if process.returncode != 0]
        stopped = {
            number
            for number in failed
            if ended_by_signal(self._processes[number].returncode, self._errors.get(number, ""))
        }
        if self.signal:
            failed = [number for number in failed if number not in stopped]
        # Blame a worker that failed by itself, rather than one that was stopped as a result.
        if failed:
            cause = min(failed, key=lambda number: (number in stopped, number))
            prefix = f"worker {cause}: " if len(self._processes) > 1 else ""
            raise WorkerError(
                f"{prefix}{failure_reason(self._errors.get(cause, ''), self._processes[cause].returncode)}"
            )

    def _start_worker(self, number: int, spec: Path, reports: "Queue[tuple[int, str | None]]") -> None:
        process = subprocess.Popen(  # noqa: S603, TID251 - our own module; the parent is not a node
            [sys.executable, "-P", *self._arguments, str(spec)],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=worker_environment(self._gpus[number % len(self._gpus)] if self._gpus else None),
        )
        assert process.stdout is not None and process.stderr is not None  # noqa: PT018
        self._processes.append(process)

        def read(pipe: IO[str]) -> None:
            with pipe:
                for line in pipe:
                    reports.put((number, line))
            reports.put((number, None))

        def read_errors(pipe: IO[str]) -> None:
            with pipe:
                self._errors[number] = pipe.read()

        for target, pipe in ((read, process.stdout), (read_errors, process.stderr)):
            self._readers.append(Thread(target=target, args=(pipe,), daemon=True))
            self._readers[-1].start()

    def _forward_reports(self, reports: "Queue[tuple[int, str | None]]", on_report: OnReport) -> None:
        """Pass on reports until every worker has closed its pipe; if one fails, stop the others."""
        while self._closed < len(self._processes):
            number, line = reports.get()
            if line is None:
                self._closed += 1
                if self._processes[number].wait(timeout=STOP_TIMEOUT_S) != 0:
                    self._terminate_all()
            elif line.startswith("{"):  # skips what libraries print
                on_report(number, json.loads(line))

    def _terminate_all(self) -> None:
        for process in self._processes:
            if process.poll() is None:
                process.terminate()

    def _stop_and_join(self) -> None:
        self._terminate_all()
        for process in self._processes:
            try:
                process.wait(timeout=STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
        for reader in self._readers:
            reader.join(STOP_TIMEOUT_S)


def worker_gpus(device: str) -> tuple[str, ...]:
    """Return the GPUs to assign to workers, as values for CUDA_VISIBLE_DEVICES.

    `device` is auto, cpu (no GPUs), cuda (all GPUs) or cuda:N (one of them). This imports torch to count the GPUs.
    """
    if device == "cpu":
        return ()
    from ringrift_core.nn.backends import cuda_devices  # noqa: PLC0415 - torch takes seconds to import

    names = visible_gpu_names(visible_gpus(), cuda_devices.gpu_count())
    if CUDA_DEVICE.fullmatch(device):
        index = int(device.removeprefix("cuda:"))
        return (names[index],)
    return names


def visible_gpu_names(visible: str | None, count: int) -> tuple[str, ...]:
    """Return the names by which a child process can select the `count` GPUs that this process sees.

    `visible` is this process's CUDA_VISIBLE_DEVICES. Without it, the indices are the same in both processes.
    """
    if visible is None:
        return tuple(map(str, range(count)))
    return tuple(name.strip() for name in visible.split(",")[:count])


def raise_on_signal(number: int, _frame: FrameType | None) -> NoReturn:
    """Handle a signal by raising `StopSignalError`."""
    raise StopSignalError(number)


def exit_on_later_signal(first_at: float, number: int, _frame: FrameType | None) -> None:
    """Handle a second signal by ending this process, unless it only repeats the first."""
    if monotonic() - first_at >= ECHO_S:
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)


def worker_environment(gpu: str | None) -> dict[str, str]:
    """Return this process's environment for a worker, restricted to one GPU unless `gpu` is None."""
    return copy_environment() | ({} if gpu is None else {"CUDA_VISIBLE_DEVICES": gpu})


def ended_by_signal(code: int, errors: str) -> bool:
    """Whether a worker was ended by a signal: before it had a handler for it, or through torchrun."""
    return code in {-signal.SIGTERM, -signal.SIGINT} or (
        "SignalException: " in errors and not any(line.startswith("error: ") for line in errors.splitlines())
    )


def failure_reason(errors: str, code: int) -> str:
    """Why a worker failed: its first error line, else all that it wrote to standard error, else its exit code."""
    lines = [line.removeprefix("error: ") for line in errors.splitlines() if line.startswith("error: ")]
    return lines[0] if lines else errors.strip() or f"the process exited with code {code}"
