"""Protocols for the consensus, job files and the job launcher, so that managers never import the network code."""

import re
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from ringrift_core.errors import InvalidArgumentError, RingriftError

if TYPE_CHECKING:
    from managers.state.cluster_state import ClusterState
    from managers.state.records.jobs import Job

JOB_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,99}")  # also the name of files
GPU_NAME = re.compile(r"[0-9]{1,3}|(GPU|MIG)-[A-Za-z0-9/-]{1,120}")
JobMessage = dict[str, object]  # one JSON line of a job, with at least a text "event" (docs/formats/job.md)


class BusyError(RingriftError):
    """Too many proposals are already waiting; this one was not queued, so it may be tried again."""


class StateSource(Protocol):
    """Read-only access to the replicated state. A node's consensus and its LocalNode both provide it."""

    @property
    def state(self) -> "ClusterState":
        """The replicated state now."""


class Consensus[S, R](Protocol):
    """An immutable, replicated state S. Every node applies the same commands (bytes); a proposer gets the result R."""

    @property
    def state(self) -> S:
        """The state after the latest command that was applied on this node."""

    @property
    def version(self) -> int:
        """How many commands have led to `state`, counted from the beginning of the log."""

    async def propose(self, body: bytes, timeout_s: float) -> R:
        """Append a command to the log and return its result, once it is durable and applied here.

        Raises InvalidArgumentError if the command is too large, BusyError if too many are waiting, and StorageError if
        it could not be made durable. After a TimeoutError, a cancellation or a StorageError, the command may or may not
        be applied.
        """

    async def changed(self, version: int, timeout_s: float) -> int:
        """Wait up to `timeout_s` until the version exceeds the given one; return the version in any case."""


class LeaderAwareConsensus[S, R](Consensus[S, R], Protocol):
    """A consensus that also reports whether this node leads and why commands cannot be written."""

    @property
    def leader_term(self) -> int | None:
        """The term in which this node is leader, 0 in a cluster of one; None while it is not leader."""

    @property
    def write_problem(self) -> str:
        """Why commands cannot be written now; "" when no problem is known."""

    def on_applied(self, listener: Callable[[S, S, R], None]) -> None:
        """Call `listener` with the states before and after, and the result, of each command applied from now on."""

    def on_snapshot(self, listener: Callable[[int, S, S], None]) -> None:
        """Call `listener` with the old version, the old state and the new state when a snapshot replaces the state."""


class LaunchError(RingriftError):
    """The machine cannot start another process; the job itself may be sound."""


class LaunchMemoryError(LaunchError):
    """The machine has too little memory to start another process."""


class JobInputs(Protocol):
    """Fetches the files that a job needs from other nodes."""

    async def fetch(self, job: "Job") -> None:
        """Fetch all inputs of a job. On failure, raise a LaunchError that names the file and its sources."""

    async def fetch_net(self, game: str, sha256: str, holder: str | None = None) -> None:
        """Fetch a net, trying the node `holder` first. Raise RingriftError if it cannot be fetched."""


class NoOpInputFetcher:
    """JobInputs for a node that has all files already."""

    async def fetch(self, job: "Job") -> None:
        """Return at once."""

    async def fetch_net(self, game: str, sha256: str, holder: str | None = None) -> None:
        """Return at once."""


NO_INPUTS = NoOpInputFetcher()


class ExitCause(StrEnum):
    """Why a job's process ended. If the launcher ended it for several reasons, the first one counts."""

    DONE = "done"  # on its own, with exit code 0; its reports hold the result
    FAILED = "failed"  # another exit code, or it crashed
    STOPPED = "stopped"  # `stop` was called
    MEMORY = "memory"  # used more memory than it may
    HANG = "hang"  # no sign of work for too long
    KILLED = "killed"  # a signal that we did not send: a person, or the system short of memory


@dataclass(frozen=True, slots=True)
class LaunchRequest:
    """A job to run on this node. InvalidArgumentError for an invalid name or GPU and for numbers out of range."""

    name: str
    fence: int  # the fencing token of this attempt
    kind: str  # selfplay, training, ...
    spec: bytes  # JSON
    folder: Path  # the job's private folder, whose files stay when the process has ended
    cores: int = 1
    gpu: str | None = None  # visible devices in the format of CUDA_VISIBLE_DEVICES, or None for no GPU
    memory_bytes_max: int | None = None  # limit for all of the job's processes together
    spare_cores: int = 1  # cores on which it may evaluate nets while other jobs leave them idle

    def __post_init__(self) -> None:
        if not JOB_NAME.fullmatch(self.name):
            raise InvalidArgumentError(
                f"{self.name[:120]!r} is not a valid job name: use letters, digits, '-', '_' and '.'"
            )
        if self.cores < 1 or self.fence < 0 or (self.memory_bytes_max or 1) < 1:
            raise InvalidArgumentError(f"job {self.name}: cores, fence or memory are out of range")
        for gpu in () if self.gpu is None else self.gpu.split(","):
            if not GPU_NAME.fullmatch(gpu):
                raise InvalidArgumentError(f"job {self.name}: {gpu[:120]!r} is not the name of a GPU")


@dataclass(frozen=True, slots=True)
class JobExit:
    """How a job's process ended."""

    cause: ExitCause
    code: int | None  # exit code, None when a signal ended it
    signal: int | None
    error: str  # one or a few lines for a person; empty for DONE and STOPPED
    cpu_s: float  # CPU time of all the job's processes that were waited for
    out_of_memory: bool = False  # set whether the job, its node, the kernel or Slurm noticed it


@dataclass(frozen=True, slots=True)
class JobUsage:
    """Resources that a job uses, as last sampled."""

    rss_bytes: int  # sum over the job's processes, in which shared pages count more than once
    cpu_s: float  # sum over the job's processes, including ended ones where known; it never decreases
    silent_s: float  # since the last sign of work


@dataclass(frozen=True, slots=True)
class LeftoverJob:
    """A job from before this node's last restart whose processes were still running."""

    name: str
    fence: int
    pids: tuple[int, ...]
    ended: bool  # False if the processes could not be stopped


class JobProcess(Protocol):
    """A job's process."""

    @property
    def name(self) -> str:
        """The job's name."""

    @property
    def pid(self) -> int:
        """Id of the job's first process; valid until that has ended."""

    def reports(self) -> AsyncIterator[JobMessage]:
        """Yield the job's reports in order, for a single reader; ends after the process has ended.

        Of `progress` and of `alive` only the newest unread report is kept. When too many others are unread, the job
        is blocked until they are read.
        """

    async def wait(self) -> JobExit:
        """Wait for the end and return how it ended. By then no process is left and all reports can be read."""

    async def stop(self, grace_s: float) -> None:
        """Ask the job to end and kill it after `grace_s`; return when it has ended, or cannot be killed."""

    def usage(self) -> JobUsage:
        """The latest sample of the resources it uses."""


class Launcher(Protocol):
    """Starts jobs as processes on this node."""

    async def start(self, request: LaunchRequest) -> JobProcess:
        """Start a job. A cancelled start leaves no process.

        Raises StorageError if its files cannot be written, LaunchError if no process can be started, and
        PreconditionError if this node cannot run the request, for example because the job is already running.
        """

    async def sweep(self) -> list[LeftoverJob]:
        """Stop the processes that jobs left behind before this node's restart; call it before the first start."""
