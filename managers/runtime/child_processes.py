"""Starts every child process of a node, without the node's secrets. Ruff bans other ways to start a process.

|                   | blocking      | on the event loop   |
|-------------------|---------------|---------------------|
| run to completion | `run_child`   | `run_child_async`   |
| long-lived child  | `start_child` | `start_child_async` |

A *worker* is a child that computes or reads large files. Its numerical libraries use one thread unless its variables
say otherwise, and when memory runs out, the system kills it before the node.

All four functions raise OSError if the process cannot be started.
"""

import asyncio
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, CompletedProcess
from typing import IO, TypedDict, Unpack

from ringrift_core.config.environment import copy_environment, without_secrets

THREAD_VARS = ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "NUMEXPR_NUM_THREADS", "NUMBA_NUM_THREADS")
OOM_SCORE = "600"  # a worker's oom_score_adj; the maximum is 1000
LINE_BYTES_MAX = 1 << 20  # the longest line that the event loop reads from a child
REAP_S = 5.0  # how long the event loop waits for a killed child; one that waits for a dead drive cannot end

type ChildProcess = subprocess.Popen[bytes]  # noqa: TID251


class StartOptions(TypedDict, total=False):
    """The options of `subprocess.Popen` that a caller may choose."""

    stdin: int
    stdout: int
    stderr: int | IO[bytes] | None
    pass_fds: Sequence[int]
    process_group: int
    start_new_session: bool


def start_child(
    command: Sequence[str],
    *,
    is_worker: bool = False,
    variables: Mapping[str, str] | None = None,
    inherit: bool = True,
    **options: Unpack[StartOptions],
) -> ChildProcess:
    """Start a child with unbuffered pipes. The caller must end and reap it.

    The child gets `variables` on top of this process's environment, or instead of it if `inherit` is false.
    """
    environment = _build_environment(variables, is_worker=is_worker, inherit=inherit)
    child = subprocess.Popen(command, env=environment, bufsize=0, **options)  # noqa: S603, TID251
    if is_worker:
        _raise_oom_score(child.pid)
    return child


def run_child(command: Sequence[str], timeout_s: float, *, is_worker: bool = False) -> CompletedProcess[str]:
    """Run a child and return its exit code and output. After `timeout_s`, kill it and raise TimeoutError."""
    with start_child(command, is_worker=is_worker, stdin=DEVNULL, stdout=PIPE, stderr=PIPE) as child:
        try:
            output, errors = child.communicate(timeout=timeout_s)
        except subprocess.TimeoutExpired:
            raise TimeoutError(f"timed out after {timeout_s:g} s") from None
        finally:
            child.kill()  # does nothing if the child has ended
    return _decode_result(command, child.returncode, output, errors)


async def start_child_async(
    command: Sequence[str],
    *,
    is_worker: bool = False,
    variables: Mapping[str, str] | None = None,
    **options: Unpack[StartOptions],
) -> asyncio.subprocess.Process:
    """Start a child whose pipes the event loop serves. The caller must end it, usually with `kill_child`."""
    environment = _build_environment(variables, is_worker=is_worker, inherit=True)
    child = await asyncio.create_subprocess_exec(  # noqa: TID251
        *command, env=environment, limit=LINE_BYTES_MAX, **options
    )
    if is_worker:
        try:
            await asyncio.to_thread(_raise_oom_score, child.pid)
        except asyncio.CancelledError:
            await kill_child(child)
            raise
    return child


async def run_child_async(
    command: Sequence[str], timeout_s: float, *, is_worker: bool = False
) -> CompletedProcess[str]:
    """Do what `run_child` does without blocking. A cancellation also kills the child."""
    child = await start_child_async(command, is_worker=is_worker, stdin=DEVNULL, stdout=PIPE, stderr=PIPE)
    try:
        async with asyncio.timeout(timeout_s):
            output, errors = await child.communicate()
    finally:
        await kill_child(child)
    return _decode_result(command, await child.wait(), output, errors)


async def kill_child(child: asyncio.subprocess.Process) -> None:
    """Kill a child if it is still running, and discard its remaining output. Waits for at most REAP_S."""
    if child.returncode is None:
        with suppress(ProcessLookupError):
            child.kill()
    with suppress(TimeoutError):
        async with asyncio.timeout(REAP_S):
            await child.communicate()


def _build_environment(variables: Mapping[str, str] | None, *, is_worker: bool, inherit: bool) -> dict[str, str]:
    environment = copy_environment() if inherit else {}
    if is_worker:
        environment.update(dict.fromkeys(THREAD_VARS, "1"))
    environment.update(variables or {})
    return without_secrets(environment)


def _raise_oom_score(pid: int) -> None:
    with suppress(OSError):  # Linux only
        Path(f"/proc/{pid}/oom_score_adj").write_text(OOM_SCORE, encoding="ascii")


def _decode_result(command: Sequence[str], exit_code: int, output: bytes, errors: bytes) -> CompletedProcess[str]:
    return CompletedProcess(command, exit_code, output.decode(errors="replace"), errors.decode(errors="replace"))
