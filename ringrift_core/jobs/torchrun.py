"""Runs training as several processes, one on each GPU of its job, with PyTorch's launcher as a child.

The job passes on signals, errors and the exit code of these processes. They write their reports to its standard output,
and none of them outlives it. `python -m ringrift_core.jobs.torchrun` is PyTorch's launcher, which ends with the job.
"""

import ctypes
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from threading import Thread
from time import monotonic
from typing import IO

import psutil

from config.environment import process_environment
from ringrift_core.errors import TrainingError
from ringrift_core.jobs.job_control import JobControl
from ringrift_core.jobs.parent import end_with_parent
from ringrift_core.jobs.spec import AnySpec, TrainingSpec

MODULE = (sys.executable, "-P", "-m")
PR_SET_CHILD_SUBREAPER = 36  # prctl(2)
POLL_S = 0.2  # between checks whether the job should stop
STOP_S = 60.0  # for all processes to save and end
END_S = 10.0  # for killed processes to vanish
ERROR = "error: "  # begins the line with which a process says why it cannot continue
ENDED_EARLY = "(SIGTERM) received by PID"  # what the launcher writes about a process without a handler for it yet
SHARED_MEMORY = "/dev/shm"  # noqa: S108 - only its size is of interest
NCCL_SHARED_BYTES = 512 << 20  # enough for 8 GPUs: NCCL puts 10 MB there for each connection between two


def processes_for(spec: AnySpec, wanted: int = 0) -> int:
    """How many processes a job has: for a training run `wanted`, or one on each of as many GPUs as divide its batch."""
    if not isinstance(spec, TrainingSpec) or is_rank():
        return 1
    if wanted or spec.device == "cpu":
        return max(1, wanted)
    return max(count for count in range(1, max(1, visible_gpus()) + 1) if spec.batch % count == 0)


def visible_gpus() -> int:
    """The number of GPUs that this process may use; counts them without using one."""
    import torch  # noqa: PLC0415 - takes seconds to import, and jobs without a net do not need it

    return torch.cuda.device_count()


def is_rank() -> bool:
    """Whether torchrun started this process."""
    import torch.distributed as dist  # noqa: PLC0415

    return dist.is_torchelastic_launched()


def arguments_of(spec: Path, processes: int) -> Sequence[str]:
    """The command that runs a job in several processes; -P: do not import from the current folder."""
    launcher = [*MODULE, "ringrift_core.jobs.torchrun", "--standalone", f"--nproc-per-node={processes}", "--no-python"]
    return [*launcher, *MODULE, "ringrift_core.jobs", str(spec)]


def run_ranks(spec: Path, processes: int, stop: JobControl) -> int:
    """Run the job of a spec in several processes; returns the exit code.

    TrainingError with the reason that the first of them gave when it could not continue.
    """
    adopt_orphans()
    launcher = subprocess.Popen(  # noqa: S603 - our own module
        arguments_of(spec, processes),
        stderr=subprocess.PIPE,
        text=True,
        errors="replace",
        env=rank_environment(),
        process_group=0,  # a signal for the job's group is passed on once, to those that can save
    )
    assert launcher.stderr is not None
    errors = ErrorLines(launcher.stderr)
    try:
        code = attend(launcher, stop)
    finally:
        end_descendants()
        launcher.wait()
        errors.join()
    if errors.reason:
        raise TrainingError(errors.reason)
    stopped = stop.stop_requested and (code == -signal.SIGTERM or errors.ended_early)
    return int(code != 0 and not stopped)


def attend(launcher: "subprocess.Popen[str]", stop: JobControl) -> int:
    """Wait for the end and return its exit code; pass on a request to stop."""
    stop_at = None
    while True:
        with suppress(subprocess.TimeoutExpired):
            return launcher.wait(POLL_S)
        if stop_at is None and stop.stop_requested:
            stop_at = monotonic() + STOP_S
            with suppress(psutil.Error):
                process = psutil.Process(launcher.pid)
                for it in process.children() or [process]:  # the launcher would report its own end as a failure
                    it.terminate()
        if stop_at is not None and monotonic() > stop_at:
            raise TrainingError(
                f"the processes of this training run were still running {STOP_S:.0f} s after they were asked to stop"
            )


class ErrorLines(Thread):
    """Passes on what the processes write to standard error, up to the line that gives a reason."""

    def __init__(self, pipe: IO[str]) -> None:
        super().__init__(daemon=True)
        self.reason = ""
        self.ended_early = False
        self._pipe = pipe
        self.start()

    def run(self) -> None:
        """Read to the end."""
        with self._pipe:
            for line in self._pipe:
                self.ended_early |= ENDED_EARLY in line
                if line.startswith(ERROR) and not self.reason:
                    self.reason = line.removeprefix(ERROR).strip()
                elif not self.reason:  # after it comes the launcher's own report
                    sys.stderr.write(line)
                    sys.stderr.flush()


def rank_environment() -> dict[str, str]:
    """The environment of the processes: that of the job; if /dev/shm is small, NCCL does not use it.

    A container often has 64 MB there, and NCCL ends its process when they are used up.
    """
    try:
        small = shutil.disk_usage(SHARED_MEMORY).free < NCCL_SHARED_BYTES
    except OSError:  # not on every system
        small = False
    return {**({"NCCL_SHM_DISABLE": "1"} if small else {}), **process_environment()}


def adopt_orphans() -> None:
    """Become the parent of descendants whose own parent ends, so that `end_descendants` finds them. Linux only."""
    with suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def end_descendants() -> None:
    """SIGKILL all processes that this one has started, directly or not."""
    until = monotonic() + END_S
    while (found := psutil.Process().children(recursive=True)) and monotonic() < until:
        for it in found:
            with suppress(psutil.Error):
                it.kill()
        psutil.wait_procs(found, timeout=1)


def main() -> None:
    """Run PyTorch's launcher with the arguments of this process."""
    from torch.distributed.run import main as launch  # noqa: PLC0415

    end_with_parent(sys.exit)
    launch()


if __name__ == "__main__":
    main()
