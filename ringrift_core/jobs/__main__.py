"""`python -m ringrift_core.jobs SPEC_FILE`: run one job, reporting one JSON object per line.

A job runs in this process, except for a training run on several GPUs (torchrun.py) or in a trusted network (ddp/).

SIGTERM and SIGINT stop it gracefully: finished work is written first. It also stops when the process that reads its
reports, or the one that started it, exits.
"""

import argparse
import signal
import sys
from pathlib import Path

import numba

from ringrift_core.config.environment import disable_openmp_spinning, spare_core_count
from ringrift_core.errors import RingriftError
from ringrift_core.fallback_reports import reporting_fallbacks
from ringrift_core.jobs import spec as specs
from ringrift_core.jobs.runtime.lifecycle import ERROR_EXIT_CODE, OUT_OF_MEMORY_EVENT, JobControl
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.torchrun import choose_process_count, is_torchrun_worker, run_local_ranks
from ringrift_core.kernel_cache import KernelSet, can_cache, compile_progress, ensure_compiled, is_compiled
from ringrift_core.system.cpu_priority import NICE, SPARE_NICE, lower_priority
from ringrift_core.system.parent_process import exit_with_parent

NET_FREE_MODELS = frozenset({"heuristic", "random"})  # models that are not nets
NO_MEMORY = "out of memory: choose fewer slots or a smaller batch"
GPU_ERRORS = ("CUDA error", "CUDA out of memory", "CUDA driver error", "cuDNN error", "CUBLAS_STATUS_", "NCCL error")
MEMORY_ERRORS = ("out of memory", "can't allocate memory", "not enough memory", "OUT_OF_MEMORY")
NO_TORCH = "PyTorch is not installed; install it, or play with random and heuristic, which need no net"


def main() -> int:
    """Run the job and return the exit code: 0, or 2 with one line on standard error when the job cannot run."""
    control = JobControl()
    signal.signal(signal.SIGTERM, control.request_stop)
    signal.signal(signal.SIGINT, control.request_stop)
    exit_with_parent(control.request_stop)
    lower_priority(SPARE_NICE if spare_core_count() > 1 else NICE)
    disable_openmp_spinning()
    numba.set_num_threads(1)

    args = parse_arguments()
    try:
        spec = specs.read_spec(args.spec)
        processes = choose_process_count(spec, args.processes)
        if isinstance(spec, specs.TrainingSpec) and spec.group is not None and not is_torchrun_worker():
            return supervise_ddp_ranks(args.spec, spec, spec.group, processes, control)
        if processes > 1:
            return run_local_ranks(args.spec, processes, control)
        with reporting_fallbacks(control.emit):
            run_job(spec, control)
    except RingriftError as error:
        return print_fatal_error(str(error))
    except (MemoryError, RuntimeError) as error:
        if not is_memory_error(error) and not is_gpu_error(error):
            raise
        return print_fatal_error(report_oom_or_gpu_error(error, control))
    except ModuleNotFoundError as error:
        if (error.name or "").partition(".")[0] != "torch":
            raise
        return print_fatal_error(NO_TORCH)
    return 0


def parse_arguments() -> argparse.Namespace:
    """The arguments of this process."""
    parser = argparse.ArgumentParser(prog="python -m ringrift_core.jobs")
    parser.add_argument("spec", type=Path, help="JSON file that describes the job")
    parser.add_argument("--processes", type=int, default=0, help="number of training processes (default: one per GPU)")
    return parser.parse_args()


def supervise_ddp_ranks(
    path: Path, spec: specs.TrainingSpec, group: specs.DdpGroupSpec, processes: int, control: JobControl
) -> int:
    """Supervise this machine's ranks of a run that may span machines. Return the exit code."""
    if group.helper is not None:
        from ringrift_core.jobs.ddp.helper import DdpHelperSupervisor  # noqa: PLC0415 - imports torch

        return DdpHelperSupervisor(path, spec, group, processes, control).run()
    from ringrift_core.jobs.ddp.host import DdpHostSupervisor  # noqa: PLC0415

    return DdpHostSupervisor(path, spec, group, processes, control).run()


def run_job(spec: specs.AnySpec, control: JobControl) -> None:
    """Run the job of a spec, once the kernels that it needs are compiled."""
    ensure_kernels_compiled(required_kernels(spec), control)
    if isinstance(spec, specs.SelfplaySpec):
        run_selfplay(spec, control.emit, control)
    elif isinstance(spec, specs.GauntletSpec):
        from ringrift_core.jobs.gauntlet import run_gauntlet  # noqa: PLC0415 - statistics take a second to import

        run_gauntlet(spec, control.emit, control)
    elif isinstance(spec, specs.GauntletPartSpec):
        from ringrift_core.jobs.gauntlet_part import run_gauntlet_part  # noqa: PLC0415

        run_gauntlet_part(spec, control.emit, control)
    elif isinstance(spec, specs.GauntletVerificationSpec):
        from ringrift_core.jobs.verification import verify_guest_gauntlet  # noqa: PLC0415

        verify_guest_gauntlet(spec, control.emit, control)
    elif isinstance(spec, specs.CanarySpec):
        from ringrift_core.jobs.canary import run_canary_matches  # noqa: PLC0415

        run_canary_matches(spec, control.emit, control)
    elif isinstance(spec, specs.RatingSpec):
        from ringrift_core.jobs.rating import run_rating  # noqa: PLC0415

        run_rating(spec, control.emit, control)
    elif isinstance(spec, specs.ExperimentTrialSpec):
        from ringrift_core.jobs.experiment_trial import run_trial  # noqa: PLC0415

        run_trial(spec, control.emit, control)
    elif spec.group is not None and spec.group.helper is not None:
        from ringrift_core.jobs.training_helper import run_ddp_helper_rank  # noqa: PLC0415

        run_ddp_helper_rank(spec, control.emit, control)
    elif spec.helps is not None:
        from ringrift_core.jobs.training_helper import run_diloco_helper  # noqa: PLC0415

        run_diloco_helper(spec, spec.helps, control.emit, control)
    else:
        from ringrift_core.jobs.training import run_training  # noqa: PLC0415 - torch takes seconds to import

        run_training(spec, control.emit, control)


def ensure_kernels_compiled(kernels: KernelSet, control: JobControl) -> None:
    """Compile the kernels or wait for the process that does, and report how many are ready."""
    if not can_cache() or is_compiled(kernels):
        ensure_compiled(kernels, write_log_line, control)  # nothing to wait for, but this may log a warning
        return
    _, kernel_count = compile_progress(kernels)
    reported = None

    def report_progress() -> bool:
        nonlocal reported
        ready_count, _ = compile_progress(kernels)
        if ready_count != reported:
            reported = ready_count
            control.emit({"event": "compiling", "compiled": ready_count, "kernels": kernel_count})
        return control()

    ensure_compiled(kernels, write_log_line, report_progress)
    control.emit({"event": "compiling", "compiled": kernel_count, "kernels": kernel_count})


def required_kernels(spec: specs.AnySpec) -> KernelSet:
    """The kernels that a job needs: selfplay without nets needs only `KernelSet.FIRST`."""
    models = (
        [spec.model, *(opponent.model for opponent in spec.opponents)] if isinstance(spec, specs.SelfplaySpec) else []
    )
    return KernelSet.FIRST if models and NET_FREE_MODELS.issuperset(models) else KernelSet.ALL


def write_log_line(line: str) -> None:
    """Write a line to the job's log."""
    print(line, file=sys.stderr, flush=True)  # noqa: T201


def print_fatal_error(reason: str) -> int:
    """Print in one line why the job cannot run. Return the exit code."""
    print(f"error: {reason}", file=sys.stderr)  # noqa: T201
    return ERROR_EXIT_CODE


def report_oom_or_gpu_error(error: Exception, control: JobControl) -> str:
    """Report an out-of-memory error or a GPU failure to the node. Return the message for the user."""
    if is_memory_error(error):
        control.emit({"event": OUT_OF_MEMORY_EVENT})
    if not is_gpu_error(error):
        return NO_MEMORY
    control.emit({"event": "device_failed"})  # nothing more can be computed in this process
    detail = " ".join(str(error).split())  # NCCL names the cause in its last line
    return f"out of memory: on the GPU: {detail}" if is_memory_error(error) else f"the GPU failed: {detail}"


def is_gpu_error(error: Exception) -> bool:
    """True when a CUDA device failed, or had too little memory for the smallest batch."""
    return any(text in str(error) for text in GPU_ERRORS)


def is_memory_error(error: Exception) -> bool:
    """True when memory ran out; on a CPU, torch then raises a plain RuntimeError."""
    return isinstance(error, MemoryError) or any(text in str(error) for text in MEMORY_ERRORS)


if __name__ == "__main__":
    sys.exit(main())
