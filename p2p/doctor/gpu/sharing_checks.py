"""Checks how selfplay and training share a GPU, and whether new nets leak its memory; pure."""

from collections.abc import Iterator

from managers.runtime.condition import Condition
from p2p.doctor.finding import fail, ok, warn
from p2p.doctor.gpu.measured import GpuMeasurement, GpuSharingResult

TRAINING_SHARE_MIN = 0.8  # of its speed alone
BUSY_MIN = 0.9
SELFPLAY_SHARE_MAX = 0.2  # of its speed alone; beside a slow run, selfplay with more has not yielded
MB = 1_000_000
GROWTH_BYTES_MAX = 5 * MB  # per net and process; a process plays with up to 40 nets
REPORT_BUG = "rerun the test with --json, and include the output in a bug report"


def check_gpu_sharing(name: str, gpu: GpuMeasurement) -> Iterator[Condition]:
    """The lines about a GPU on which both kinds of job ran."""
    if gpu.sharing is not None and not gpu.selfplay.trouble and not gpu.training.trouble:
        yield _check_shared_speed(f"{name} sharing", gpu, gpu.sharing)
        yield _check_memory_leak(f"{name} memory", gpu, gpu.sharing)


def _check_shared_speed(name: str, gpu: GpuMeasurement, sharing: GpuSharingResult) -> Condition:
    share, busy = sharing.training_share, sharing.training.busy_share
    if sharing.selfplay.trouble:
        return fail(name, f"selfplay failed after a new net or beside training: {sharing.selfplay.trouble}", REPORT_BUG)
    if share is None:
        return warn(name, "training made too few steps to be measured", "rerun the test with a smaller --size")
    text = f"beside selfplay, training runs at {share:.0%} of its speed alone"
    if not sharing.selfplay.jobs:
        text = "selfplay leaves the GPU during training"
    if busy is not None:
        text += f", and the GPU is {busy:.0%} busy"
    if sharing.selfplay.jobs and share < TRAINING_SHARE_MIN:
        advice = "selfplay has paused, so look for other programs that use the GPU or the cores"
        if sharing.selfplay.per_s > SELFPLAY_SHARE_MAX * gpu.selfplay.per_s:
            advice = f"selfplay does not yield; lower jobs.gpu_slots_per_device, or {REPORT_BUG}"
        return warn(name, text, f"at least {TRAINING_SHARE_MIN:.0%} of its speed is expected: {advice}")
    if busy is not None and busy < BUSY_MIN:
        return warn(
            name, text, f"at least {BUSY_MIN:.0%} busy is expected: raise training.batch_size or the net's size"
        )
    return ok(name, text)


def _check_memory_leak(name: str, gpu: GpuMeasurement, sharing: GpuSharingResult) -> Condition:
    growth = sharing.growth_per_net_bytes
    if gpu.memory_free_bytes is None:
        return ok(name, "not measured: the driver does not report this GPU's memory")
    if growth is None:
        return warn(name, "not measured: selfplay was too slow to switch nets", "rerun the test with a smaller --size")
    text = f"GPU memory grows by {growth / MB:,.0f} MB per net ({sharing.net_changes} changes of net)"
    if growth > GROWTH_BYTES_MAX * gpu.selfplay.jobs:
        advice = f"this can crowd out training; lower jobs.gpu_slots_per_device to slow it down, then {REPORT_BUG}"
        return warn(name, text, advice)
    return ok(name, text)
