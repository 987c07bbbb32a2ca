"""Runs training as several processes, one on each GPU of its job, with PyTorch's launcher as a child.

The job passes on signals, reports, errors and the exit code of these processes, and none of them outlives it.
`python -m ringrift_core.jobs.torchrun` is PyTorch's launcher, which ends with the job and listens on one address only.
"""

import argparse
import ctypes
import json
import os
import shutil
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
from ringrift_core.jobs.ddp import trusted_interface as binding
from ringrift_core.jobs.runtime.lifecycle import EmitReport, JobControl, exit_with_parent
from ringrift_core.jobs.spec import AnySpec, TrainingSpec

PYTHON_M = (sys.executable, "-P", "-m")
PR_SET_CHILD_SUBREAPER = 36  # prctl(2)
POLL_S = 0.2  # between checks whether the job should stop
STOP_S = 60.0  # for all processes to save and end
END_S = 10.0  # for killed processes to vanish
ERROR_PREFIX = "error: "  # begins the line with which a process reports why it cannot continue
ENDED_EARLY = "(SIGTERM) received by PID"  # what the launcher writes about a process without a handler for it yet
KILLED = "(SIGKILL) received by PID"
SHARED_MEMORY = "/dev/shm"  # noqa: S108 - only its size is of interest
NCCL_SHARED_BYTES = 512 << 20  # enough for 8 GPUs: NCCL puts 10 MB there for each connection between two
REPORTS_MAX = 1024  # that wait to be passed on

Report = dict[str, object]


@dataclass(frozen=True, slots=True)
class Rendezvous:
    """The address of torchrun's store, and this machine's rank among those that meet there."""

    address: str = "127.0.0.1"
    port: int = 0
    machines: int = 1
    node_rank: int = 0
    listen_fd: int | None = None  # of the store, on node 0


ONE_MACHINE = Rendezvous()


def choose_process_count(spec: AnySpec, wanted: int = 0) -> int:
    """How many processes a job has: for a training run `wanted`, or one on each of as many GPUs as divide its batch."""
    if not isinstance(spec, TrainingSpec) or is_torchrun_worker():
        return 1
    if wanted or spec.device == "cpu":
        return max(1, wanted)
    return max(count for count in range(1, max(1, count_visible_gpus()) + 1) if spec.batch % count == 0)


def count_visible_gpus() -> int:
    """The number of GPUs that this process may use; counts them without using one."""
    import torch  # noqa: PLC0415 - takes seconds to import, and jobs without a net do not need it

    return torch.cuda.device_count()


def is_torchrun_worker() -> bool:
    """Whether torchrun started this process; a job that only supervises ranks need not import torch to know."""
    return "TORCHELASTIC_RUN_ID" in copy_environment()


def build_torchrun_command(spec: Path, processes: int, rendezvous: Rendezvous = ONE_MACHINE) -> Sequence[str]:
    """The command that runs a job in several processes; -P: do not import from the current folder."""
    host = f"[{rendezvous.address}]" if ":" in rendezvous.address else rendezvous.address
    options = [
        *(() if rendezvous.listen_fd is None else (f"--listen-fd={rendezvous.listen_fd}",)),
        "--rdzv-backend=static",
        f"--rdzv-endpoint={host}:{rendezvous.port}",
        f"--nnodes={rendezvous.machines}",
        f"--node-rank={rendezvous.node_rank}",
        f"--nproc-per-node={processes}",
    ]
    job = [*PYTHON_M, "ringrift_core.jobs", str(spec)]
    return [*PYTHON_M, "ringrift_core.jobs.torchrun", *options, "--no-python", *job]


def run_local_ranks(spec: Path, processes: int, stop: JobControl, emit: EmitReport | None = None) -> int:
    """Run the job of a spec in several processes of this machine; returns the exit code.

    TrainingError with the reason that the first of them gave when it could not continue.
    """
    with TorchrunProcess(spec, processes, binding.require_interface(binding.LOOPBACK)) as launch:
        for report in launch.poll_reports():
            if report:
                (emit or stop.emit)(report)
            if stop.stop_requested:
                launch.request_stop()
    return launch.exit_code()


class TorchrunProcess:
    """One start of torchrun on this machine; leaving `with` kills whatever remains of it."""

    def __init__(
        self, spec: Path, processes: int, interface: binding.NetworkInterface, rendezvous: Rendezvous = ONE_MACHINE
    ) -> None:
        """Node 0 serves the store on a free port of `interface`."""
        if rendezvous.node_rank == 0:
            descriptor, port = interface.listen_on_free_port()
            rendezvous = replace(rendezvous, address=interface.address, port=port, listen_fd=descriptor)
        descriptors = () if rendezvous.listen_fd is None else (rendezvous.listen_fd,)
        become_subreaper()
        try:
            self._launcher = subprocess.Popen(  # noqa: S603, TID251 - our own module; the parent is not a node
                build_torchrun_command(spec, processes, rendezvous),
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                text=True,
                errors="replace",
                env=interface.gloo_nccl_environment(rank_environment()),
                pass_fds=descriptors,
                process_group=0,  # a signal for the job's group is passed on once, to those that can save
            )
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        assert self._launcher.stdout is not None and self._launcher.stderr is not None  # noqa: PT018
        self.port = rendezvous.port
        self._reports, self._errors = StdoutReportReader(self._launcher.stdout), StderrForwarder(self._launcher.stderr)
        self._stop_at: float | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        kill_descendants()
        self._launcher.wait()
        self._errors.join(END_S)

    @property
    def failure_reason(self) -> str:
        """Why a rank could not continue; "" if none has given a reason."""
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
        """Yield the ranks' reports until torchrun has ended, and an empty one whenever POLL_S passes without any."""
        while self._launcher.poll() is None:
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
                for process in launcher.children() or [launcher]:  # the launcher would report its own end as a failure
                    process.terminate()

    def exit_code(self) -> int:
        """The job's exit code once torchrun has ended; TrainingError if a rank gave a reason."""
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
                    if isinstance(report := json.loads(line), dict) and "event" in report:
                        self.queue.put(report)
                        continue
                sys.stderr.write(line)

    def next_report(self) -> Report:
        """The next report; an empty one after POLL_S."""
        try:
            return self.queue.get(timeout=POLL_S)
        except Empty:
            return {}


class StderrForwarder(Thread):
    """Passes on what the processes write to standard error, up to the line that gives a reason."""

    def __init__(self, pipe: IO[str]) -> None:
        super().__init__(daemon=True)
        self.reason = ""
        self.ended_early = self.killed = False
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
    """The environment of the processes: that of the job; if /dev/shm is small, NCCL does not use it.

    A container often has 64 MB there, and NCCL ends its process when they are used up.
    """
    try:
        small = shutil.disk_usage(SHARED_MEMORY).free < NCCL_SHARED_BYTES
    except OSError:  # not on every system
        small = False
    return {**({"NCCL_SHM_DISABLE": "1"} if small else {}), **copy_environment()}


def become_subreaper() -> None:
    """Become the parent of descendants whose own parent ends, so that `kill_descendants` finds them. Linux only."""
    with suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def kill_descendants() -> None:
    """SIGKILL all processes that this one has started, directly or not."""
    until = monotonic() + END_S
    while (descendants := psutil.Process().children(recursive=True)) and monotonic() < until:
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
    own, arguments = parser.parse_known_args()
    # While this store exists, torchrun shares its socket instead of binding all addresses.
    _store = None if own.listen_fd is None else binding.serve_tcp_store(own.listen_fd)
    launch(arguments)


if __name__ == "__main__":
    main()
