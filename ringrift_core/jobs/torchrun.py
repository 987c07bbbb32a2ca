"""Runs training as several processes, one on each GPU of its job, with PyTorch's launcher as a child.

The job passes on signals, reports, errors and the exit code of these processes, and none of them outlives it.
`python -m ringrift_core.jobs.torchrun` is PyTorch's launcher, which ends with the job and listens on one address only.
"""

import argparse
import ctypes
import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from queue import Empty, Queue
from threading import Thread
from time import monotonic
from typing import IO, Self

import psutil

from ringrift_core.config.environment import copy_environment
from ringrift_core.errors import TrainingError
from ringrift_core.jobs.ddp.trusted_interface import LOOPBACK, NetworkInterface, require_interface, serve_tcp_store
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobControl
from ringrift_core.jobs.spec import AnySpec, TrainingSpec
from ringrift_core.system.parent_process import exit_with_parent

PYTHON_M = (sys.executable, "-P", "-m")  # -P: do not import from the current folder
JOB_MODULE = "ringrift_core.jobs"
PR_SET_CHILD_SUBREAPER = 36  # prctl(2)
POLL_S = 0.2  # interval between checks whether the job should stop
STOP_S = 60.0  # time for all processes to save and exit
END_S = 10.0  # time for killed processes to disappear
ERROR_PREFIX = "error: "  # begins the line with which a process reports why it cannot continue
ENDED_EARLY = "(SIGTERM) received by PID"  # torchrun's message for a rank that had no SIGTERM handler yet
KILLED = "(SIGKILL) received by PID"
REPORTS_MAX = 1024  # capacity of the queue of reports

Report = dict[str, object]


@dataclass(frozen=True, slots=True)
class Rendezvous:
    """The address of torchrun's store, and this machine's rank among those that meet there."""

    address: str = "127.0.0.1"
    port: int = 0
    machines: int = 1
    node_rank: int = 0
    listen_fd: int | None = None  # the store's listening socket, on node 0


ONE_MACHINE = Rendezvous()


def choose_process_count(spec: AnySpec, wanted: int = 0) -> int:
    """Return the number of processes for a job. Only training uses more than one.

    Unless `wanted` is given, it uses one per GPU, on the largest number of GPUs that divides its batch.
    """
    if not isinstance(spec, TrainingSpec) or is_torchrun_worker():
        return 1
    if wanted or spec.device == "cpu":
        return max(1, wanted)
    gpus = max(1, count_visible_gpus())
    return max(count for count in range(1, gpus + 1) if spec.batch % count == 0)


def count_visible_gpus() -> int:
    """The number of GPUs that this process may use; counts them without using one."""
    import torch  # noqa: PLC0415 - takes seconds to import, and jobs without a net do not need it

    return torch.cuda.device_count()


def is_torchrun_worker() -> bool:
    """Whether torchrun started this process; a job that only supervises ranks need not import torch to know."""
    return "TORCHELASTIC_RUN_ID" in copy_environment()


def build_torchrun_command(
    spec: Path, processes: int, rendezvous: Rendezvous = ONE_MACHINE, module: str = JOB_MODULE
) -> Sequence[str]:
    """Build the command that runs `python -m MODULE SPEC` in several processes."""
    host = f"[{rendezvous.address}]" if ":" in rendezvous.address else rendezvous.address
    options = [
        *(() if rendezvous.listen_fd is None else (f"--listen-fd={rendezvous.listen_fd}",)),
        "--rdzv-backend=static",
        f"--rdzv-endpoint={host}:{rendezvous.port}",
        f"--nnodes={rendezvous.machines}",
        f"--node-rank={rendezvous.node_rank}",
        f"--nproc-per-node={processes}",
    ]
    job = [*PYTHON_M, module, str(spec)]
    return [*PYTHON_M, "ringrift_core.jobs.torchrun", *options, "--no-python", *job]


def run_local_ranks(
    spec: Path, processes: int, stop: JobControl, emit: EmitReport | None = None, module: str = JOB_MODULE
) -> int:
    """Run the job of a spec in several processes of this machine. Return the exit code.

    If a process cannot continue, raise TrainingError with the first reason that was given.
    """
    emit = emit or stop.emit
    with TorchrunProcess(spec, processes, require_interface(LOOPBACK), module=module) as launch:
        for report in launch.poll_reports():
            if report:
                emit(report)
            if stop.stop_requested:
                launch.request_stop()
    return launch.exit_code()


class TorchrunProcess:
    """One start of torchrun on this machine; leaving `with` kills whatever remains of it."""

    def __init__(
        self,
        spec: Path,
        processes: int,
        interface: NetworkInterface,
        rendezvous: Rendezvous = ONE_MACHINE,
        module: str = JOB_MODULE,
    ) -> None:
        """Start torchrun. Node 0 serves the rendezvous store on a free port of `interface`."""
        if rendezvous.node_rank == 0:
            descriptor, port = interface.listen_on_free_port()
            rendezvous = replace(rendezvous, address=interface.address, port=port, listen_fd=descriptor)
        descriptors = () if rendezvous.listen_fd is None else (rendezvous.listen_fd,)

        become_subreaper()
        try:
            self._launcher = subprocess.Popen(  # noqa: S603, TID251 - our own module; the parent is not a node
                build_torchrun_command(spec, processes, rendezvous, module),
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                errors="replace",
                env=interface.gloo_nccl_environment(rank_environment()),
                pass_fds=descriptors,
                process_group=0,  # a separate group, so that ranks get a stop signal only once, through `request_stop`
            )
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

        assert self._launcher.stdout is not None and self._launcher.stderr is not None  # noqa: PT018
        self.port = rendezvous.port
        self._reports = StdoutReportReader(self._launcher.stdout)
        self._errors = StderrForwarder(self._launcher.stderr)
        self._stop_at: float | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        kill_descendants()
        self._launcher.wait()
        self._errors.join(END_S)

    @property
    def failure_reason(self) -> str:
        """Why a rank could not continue, or "" if none has given a reason."""
        return self._errors.reason

    @property
    def was_interrupted(self) -> bool:
        """Whether a request to stop has ended a process that had no handler for it."""
        return self._stop_at is not None and (self._launcher.returncode == -signal.SIGTERM or self._errors.ended_early)

    @property
    def was_killed(self) -> bool:
        """Whether torchrun has reported a rank that SIGKILL ended."""
        return self._errors.killed

    def poll_reports(self) -> Iterator[Report]:
        """Yield the ranks' reports, and an empty one whenever POLL_S passes without any.

        This ends with torchrun, or as soon as a rank has given an error: NCCL may keep that rank from exiting.
        """
        while self._launcher.poll() is None and not self.failure_reason:
            yield self._reports.next_report()
            if self._stop_at is not None and monotonic() > self._stop_at:
                raise TrainingError(
                    f"the processes of this training run were still running {STOP_S:.0f} s after they were asked "
                    "to stop"
                )
        kill_descendants()  # they hold the pipes open
        self._reports.join(END_S)
        self._errors.join(END_S)
        while not self._reports.queue.empty():
            yield self._reports.next_report()

    def request_stop(self) -> None:
        """Have the ranks save and end; further calls do nothing."""
        if self._stop_at is None and self._launcher.returncode is None:
            self._stop_at = monotonic() + STOP_S
            with suppress(psutil.Error):
                launcher = psutil.Process(self._launcher.pid)
                # Signal the ranks if there are any, because the launcher would report its own termination as a failure.
                for process in launcher.children() or [launcher]:
                    process.terminate()

    def exit_code(self) -> int:
        """Return the job's exit code once torchrun has ended. Raises TrainingError if a rank gave a reason."""
        if self.failure_reason:
            raise TrainingError(self.failure_reason)
        return int(self._launcher.returncode != 0 and not self.was_interrupted)


class StdoutReportReader(Thread):
    """Queues the reports of the ranks; what a library prints goes to standard error."""

    def __init__(self, pipe: IO[str]) -> None:
        super().__init__(daemon=True)
        self.queue: Queue[Report] = Queue(REPORTS_MAX)
        self._pipe = pipe
        self.start()

    def run(self) -> None:
        """Read to the end."""
        with self._pipe:
            for line in self._pipe:
                with suppress(ValueError):
                    report = json.loads(line)
                    if isinstance(report, dict) and "event" in report:
                        self.queue.put(report)
                        continue
                sys.stderr.write(line)

    def next_report(self) -> Report:
        """Return the next report, or an empty one if none arrives within POLL_S."""
        try:
            return self.queue.get(timeout=POLL_S)
        except Empty:
            return {}


class StderrForwarder(Thread):
    """Passes on what the processes write to standard error, up to the line that gives a reason."""

    def __init__(self, pipe: IO[str]) -> None:
        super().__init__(daemon=True)
        self.reason = ""
        self.ended_early = False
        self.killed = False
        self._pipe = pipe
        self.start()

    def run(self) -> None:
        """Read to the end."""
        with self._pipe:
            for line in self._pipe:
                self.ended_early |= ENDED_EARLY in line
                self.killed |= KILLED in line
                if line.startswith(ERROR_PREFIX) and not self.reason:
                    self.reason = line.removeprefix(ERROR_PREFIX).strip()
                elif not self.reason:  # after it comes the launcher's own report
                    sys.stderr.write(line)
                    sys.stderr.flush()


def rank_environment() -> dict[str, str]:
    """Return the job's environment, with NCCL's warnings on by default: they are the only clue to a hang."""
    return {"NCCL_DEBUG": "WARN", **copy_environment()}


def become_subreaper() -> None:
    """Become the parent of descendants whose own parent ends, so that `kill_descendants` finds them. Linux only."""
    with suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def kill_descendants() -> None:
    """SIGKILL all processes that this one has started, directly or not."""
    deadline = monotonic() + END_S
    while monotonic() < deadline:
        descendants = psutil.Process().children(recursive=True)
        if not descendants:
            return
        for process in descendants:
            with suppress(psutil.Error):
                process.kill()
        psutil.wait_procs(descendants, timeout=1)


def main() -> None:
    """Run PyTorch's launcher with the arguments of this process."""
    from torch.distributed.run import main as launch  # noqa: PLC0415

    exit_with_parent(sys.exit)
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
    parser.add_argument("--listen-fd", type=int)
    options, arguments = parser.parse_known_args()
    # While this store exists, torchrun shares its socket instead of binding all addresses.
    _store = None if options.listen_fd is None else serve_tcp_store(options.listen_fd)
    launch(arguments)


if __name__ == "__main__":
    main()
