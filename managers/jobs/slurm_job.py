"""`python -m managers.jobs.slurm_job OPTION... SPEC_FILE`: runs a job on a machine that Slurm chooses.

It stands in for `python -m ringrift_core.jobs SPEC_FILE` on the node's own machine: it submits the job with these
options of sbatch, passes on its output and its exit code, and cancels it on a stop signal or when the node stops. When
the node's machine is lost, the job stops on its own. The folder of the spec must be on a filesystem that the machines
of Slurm share (slurm_channel.py). Slurm retries nothing: a job that was preempted, timed out or lost its
machine has failed, and the leader assigns it again. Only options that Slurm 20.11 has are used.
"""

import hashlib
import json
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from pathlib import Path
from time import monotonic, sleep

from managers.jobs.slurm_channel import SlurmSharedFiles
from managers.runtime.child_processes import run_child
from ringrift_core.backoff import backoff_s
from ringrift_core.config.environment import copy_environment
from ringrift_core.errors import RingriftError
from ringrift_core.jobs.runtime.lifecycle import OUT_OF_MEMORY_EVENT
from ringrift_core.system.parent_process import exit_with_parent

NOT_INSTALLED = "Slurm is not installed here ({program} is not on the PATH); install it, or set execution_backend=local"
CALL_S = 30.0  # a controller that is down keeps a call waiting for ten seconds
POLL_S = 0.5  # interval between polls of the output
QUERY_S = 30.0  # interval between queries to the controller about a job
END_QUERY_S = 2.0  # replaces QUERY_S once the job is cancelled
LAG_S = 150.0  # time for an ended job's files to appear; NFS clients cache for up to 60 s, on both machines
KILL_LAG_S = 20.0  # time for Slurm and the files to agree about a job that was killed
OUT_OF_MEMORY = "OUT_OF_MEMORY"
KILLED = 128 + signal.SIGKILL  # the exit code that a shell reports for a command killed by SIGKILL
NOT_LAUNCHED = "launch failed requeued held"  # the reason of a pending job that nothing will start
WAITING = frozenset({"PENDING", "CONFIGURING", "SUSPENDED", "STOPPED"})  # states in which a job cannot report activity
RAN_TO_END = frozenset({"COMPLETED", "FAILED", ""})  # "": the controller has forgotten the job
ENDED = RAN_TO_END | {
    "BOOT_FAIL", "CANCELLED", "DEADLINE", "NODE_FAIL", OUT_OF_MEMORY, "PREEMPTED", "REQUEUE_HOLD", "REQUEUED",
    "REVOKED", "SPECIAL_EXIT", "TIMEOUT", NOT_LAUNCHED,
}  # fmt: skip
# A job gets the variables whose names have one of these prefixes, or this suffix.
FORWARDED_PREFIXES = ("RINGRIFT_", "PYTHON", "LD_LIBRARY_PATH", "CUDA_DEVICE_ORDER")
THREADS_SUFFIX = "_NUM_THREADS"


class SlurmError(Exception):
    """A command of Slurm has failed."""


def run_slurm_command(*args: str) -> str:
    """Run a Slurm command and return its output. Raises SlurmError if it fails."""
    try:
        result = run_child(args, CALL_S)
    except FileNotFoundError:
        raise SlurmError(NOT_INSTALLED.format(program=args[0])) from None
    except OSError as error:  # includes the timeout
        raise SlurmError(f"{args[0]}: {error}") from None
    if result.returncode != 0:
        raise SlurmError(f"{args[0]}: {result.stderr.strip() or result.returncode}")
    return result.stdout.strip()


def slurm_unavailable_reason() -> str:
    """Return why no job can be submitted on this machine, or "" if the commands exist and the controller responds."""
    try:
        run_slurm_command("sbatch", "--version")
        run_slurm_command("squeue", "-h", f"--user={os.getuid()}")
    except SlurmError as error:
        return str(error)
    return ""


class SlurmJob:
    """One job in the queue of Slurm."""

    def __init__(self, spec: Path, options: Sequence[str]) -> None:
        """Write the job's files. `options` are those of sbatch."""
        self._folder = spec.parent
        self._options = options
        digest = hashlib.sha256(str(self._folder).encode()).hexdigest()  # other clusters may have jobs of equal names
        self._name = f"ringrift-{digest[:8]}-{self._folder.name}"
        environment = {name: value for name, value in copy_environment().items() if should_forward_env(name)}
        self._cores = environment.get(f"OMP{THREADS_SUFFIX}", "1")
        self.files = SlurmSharedFiles(spec, environment)
        self.id = ""

    def submit(self) -> None:
        """Cancel any earlier attempt of this job, and submit it."""
        run_slurm_command("scancel", f"--user={os.getuid()}", f"--name={self._name}")
        args = [f"--job-name={self._name}", "--parsable", "--export=PATH,HOME", "--open-mode=append"]
        args += [f"--cpus-per-task={self._cores}", f"--output={self.files.errors}", f"--chdir={self._folder}"]
        args += [*self._options, "--no-requeue"]  # the last option wins
        self.id = run_slurm_command("sbatch", *args, str(self.files.script)).partition(";")[0]

    @property
    def state(self) -> str:
        """Its state as Slurm names it, or "" if the controller no longer knows it."""
        try:
            output = run_slurm_command("squeue", "-h", "-j", self.id, "-t", "all", "-o", "%T %r")
        except SlurmError as error:
            if "Invalid job id" in str(error):
                return ""
            raise
        state, _, reason = output.partition(" ")
        return NOT_LAUNCHED if reason.replace("_", " ") == NOT_LAUNCHED else state

    def cancel(self) -> None:
        """Ask Slurm to end the job. Slurm kills it if it does not stop."""
        run_slurm_command("scancel", self.id)


def should_forward_env(name: str) -> bool:
    """Return whether a variable of the environment is passed on to the job."""
    return name.startswith(FORWARDED_PREFIXES) or name.endswith(THREADS_SUFFIX)


def main() -> int:
    """Run the job, and return its exit code."""
    stops: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _frame: stops.append(number))
    signal.signal(signal.SIGINT, lambda number, _frame: stops.append(number))
    exit_with_parent(lambda: stops.append(signal.SIGTERM))

    job = SlurmJob(Path(sys.argv[-1]).resolve(), sys.argv[1:-1])
    try:
        job.submit()
        code = relay_output_until_exit(job, stops)
        if code == 0:
            job.files.register_candidate()
    except (SlurmError, RingriftError) as error:
        code = print_fatal_error(str(error))
    job.files.remove_all()
    return code


def relay_output_until_exit(job: SlurmJob, stops: list[int]) -> int:
    """Relay a job's output until it has ended, and return its exit code. Cancel it once `stops` is not empty."""
    queried_at = -QUERY_S
    ended_at = None
    is_cancelled = False
    cancel_attempts = 0
    cancel_at = -inf  # the earliest time for the next attempt
    beats = 0
    state = "PENDING"
    while (code := job.files.forward_output()) is None:
        sleep(POLL_S)
        now = monotonic()
        should_cancel = bool(stops) and not is_cancelled and now >= cancel_at
        if should_cancel or now - queried_at > (END_QUERY_S if is_cancelled else QUERY_S):
            queried_at = now
            job.files.touch_keepalive()
            try:
                if should_cancel:
                    cancel_attempts += 1
                    cancel_at = now + backoff_s(POLL_S, cancel_attempts, QUERY_S)
                    job.cancel()
                    is_cancelled = True
                state = job.state if ended_at is None else state
            except SlurmError as error:  # the controller may be down, while the job works on
                print(error, file=sys.stderr, flush=True)  # noqa: T201
            if state in WAITING:
                # Report activity for a job that Slurm is not running, so that it is not taken for hung.
                beats += 1
                print(json.dumps({"event": "alive", "beats": f"waits {beats}"}), flush=True)  # noqa: T201

        # The job's files may appear later than Slurm reports its end, so wait for them before giving up.
        if state in ENDED:
            ended_at = ended_at or now
            lag_s = LAG_S if state in RAN_TO_END else KILL_LAG_S
            if now - ended_at > (END_QUERY_S if is_cancelled else lag_s):
                with suppress(SlurmError):
                    job.cancel()  # Slurm may have requeued the job and be holding it
                return 0 if is_cancelled else report_abnormal_end(state)

    if code == KILLED and not is_cancelled and wait_for_final_state(job) == OUT_OF_MEMORY:
        return report_abnormal_end(OUT_OF_MEMORY)
    return code


def wait_for_final_state(job: SlurmJob) -> str:
    """Wait for Slurm's final state of a job whose process has ended. Return "" if it does not come in time."""
    deadline = monotonic() + KILL_LAG_S
    while monotonic() < deadline:
        with suppress(SlurmError):
            if (state := job.state) in ENDED:
                return state
        sleep(POLL_S)
    return ""


def report_abnormal_end(state: str) -> int:
    """Report that Slurm ended the job in this state without a result, and return the exit code."""
    if state == OUT_OF_MEMORY:  # on a new line, because the job may have been killed in the middle of one
        print(f"\n{json.dumps({'event': OUT_OF_MEMORY_EVENT})}", flush=True)  # noqa: T201
    return print_fatal_error(describe_end_state(state))


def describe_end_state(state: str) -> str:
    """Return the reason for a job that has ended without a result."""
    if state == OUT_OF_MEMORY:
        return "out of memory: Slurm stopped the job; request more memory in slurm.options (--mem)"
    if state in RAN_TO_END:
        return (
            f"Slurm ended the job ({state or 'it no longer knows the job'}), but no result was found; check that "
            "all machines have the data folder at the same path"
        )
    return f"Slurm ended the job: {state}"


def print_fatal_error(reason: str) -> int:
    """Report why no result exists, and return the exit code."""
    print(f"error: {reason}", file=sys.stderr)  # noqa: T201
    return 2


if __name__ == "__main__":
    sys.exit(main())
