"""Turns GPU measurements into check results on speed and memory, and explains failures. No I/O."""

from collections.abc import Iterator
from math import ceil

from managers.runtime.condition import Condition
from managers.state.printable_line import elide_middle
from p2p.doctor.check_result import fail, ok, warn
from p2p.doctor.gpu.results import AllReduceResult, GpuBenchmarkReport, GpuMeasurement, JobThroughput
from ringrift_core.units import GB, MB

SELFPLAY_BUSY = 0.9  # minimum share of the time in which the GPU must compute
TRAINING_BUSY = 0.7
# Allowed error of a probability. With the bundled nets, bf16 differs by up to 0.015 on a CPU.
TOLERANCES = {"fp32": 0.01, "bf16": 0.05, "fp16": 0.05}
FASTER = 1.1  # another precision is reported if it is faster by this factor
FP16_FASTER = 1.25  # the same for fp16, which tuning chooses only for a clear gain
FOREIGN_LOAD = 0.05  # share of the time in which other programs may compute
FOREIGN_BYTES = 500_000_000  # GPU memory that another program may use
RESERVED_BYTES = 2_000_000_000  # GPU memory that a driver may keep for itself
HOT_SHARE = 0.1  # share of the time in which heat may throttle a GPU
CORES_BUSY = 0.7  # a job that uses less of its core is waiting for something else
MACHINE_BUSY = 0.9  # share of all cores: above it the jobs wait for cores
GROWTH_BYTES_MAX = 5 * MB  # per net; a process plays with up to 40 nets
REPORT_BUG = "rerun the test with --json, and include the output in a bug report"


def assess_gpu_benchmark(report: GpuBenchmarkReport) -> tuple[Condition, ...]:
    """Return the results of all checks on all GPUs, with the causes of failures."""
    if report.trouble or not report.gpus:
        return (fail("gpu", report.trouble or "this machine has no NVIDIA GPU; see nvidia-smi"),)
    lines = [line for gpu in report.gpus for line in assess_gpu_measurement(gpu, report)]
    if report.all_reduce is not None and has_usable_gpu(report):
        lines.append(assess_all_reduce(report.all_reduce))
    return tuple(lines)


def assess_all_reduce(result: AllReduceResult) -> Condition:
    """Check that several GPUs can train together."""
    if not result.error:
        return ok("all-reduce", f"{result.gpus} GPUs can train together")
    advice = (
        "a node will train on one GPU; give a container --shm-size=1g, or after a timeout try NCCL_P2P_DISABLE=1 "
        "(--json shows the whole error)"
    )
    return fail("all-reduce", elide_middle(f"{result.gpus} GPUs cannot train together: {result.error}"), advice)


def has_usable_gpu(report: GpuBenchmarkReport) -> bool:
    """Whether a net computes on any GPU."""
    return any(not gpu.net.trouble for gpu in report.gpus)


def assess_gpu_measurement(gpu: GpuMeasurement, report: GpuBenchmarkReport) -> Iterator[Condition]:
    """Yield the results of all checks on one GPU."""
    name = f"GPU {gpu.index}"
    yield assess_gpu_matches_cpu(f"{name} net", gpu)
    yield from report_foreign_gpu_use(f"{name} programs", gpu)
    if gpu.net.trouble:
        return
    yield from warn_if_fp32_is_slower(f"{name} precision", gpu, report)
    yield assess_search(f"{name} search", gpu, report)
    busy = estimate_utilization(gpu.selfplay, gpu.net.best_positions_per_s)
    yield assess_selfplay_gpu_use(f"{name} selfplay", gpu, busy)
    if busy < SELFPLAY_BUSY and not gpu.selfplay.trouble:
        yield explain_gpu_underuse(f"{name} cause", gpu, busy, report)
    yield assess_training_gpu_use(f"{name} training", gpu, report)
    if not gpu.selfplay.trouble:
        yield assess_memory_growth(f"{name} memory", gpu)
    if gpu.heat.slowed_share >= HOT_SHARE:
        degrees = "overheated" if gpu.heat.celsius is None else f"reached {gpu.heat.celsius} °C"
        text = f"it {degrees} and was thermally throttled {gpu.heat.slowed_share:.0%} of the time"
        yield fail(f"{name} heat", text, "clean its fans, or improve the airflow")


def estimate_utilization(work: JobThroughput, bare_per_s: float) -> float:
    """Return the share of the time in which a GPU computed.

    If the driver does not report it, it is estimated from the jobs' speed relative to the bare net.
    """
    if work.busy_share is not None:
        return work.busy_share
    return min(1.0, work.per_s / bare_per_s) if bare_per_s else 0.0


def assess_gpu_matches_cpu(name: str, gpu: GpuMeasurement) -> Condition:
    """Check that the net runs on the GPU and gives the same results as on the CPU."""
    if gpu.net.trouble:
        return fail(name, f"{gpu.name}: {gpu.net.trouble}")
    differences = ", ".join(f"{difference:.4f} in {precision}" for precision, difference in gpu.net.differences.items())
    # `not <=` also catches NaN.
    failed_precisions = [
        precision for precision, difference in gpu.net.differences.items() if not difference <= TOLERANCES[precision]
    ]
    if failed_precisions:
        tolerances = ", ".join(f"{TOLERANCES[precision]:g} in {precision}" for precision in failed_precisions)
        text = f"{gpu.name}: incorrect results: they differ from the CPU's by up to {differences}"
        text += f" (tolerance: {tolerances})"
        return fail(name, text, "do not use this GPU until a different driver or PyTorch version fixes the problem")
    return ok(name, f"{gpu.name}: same results as the CPU (largest difference: {differences})")


def assess_search(name: str, gpu: GpuMeasurement, report: GpuBenchmarkReport) -> Condition:
    """Say where the search runs and how fast, or warn that the CUDA kernels have failed."""
    search = gpu.net.search
    if search.trouble:
        text = f"the CUDA kernels failed their check, so selfplay searches on the cores: {search.trouble}"
        return warn(
            name, text, f"upgrade the NVIDIA driver and reinstall RingRift; if that does not help, {REPORT_BUG}"
        )
    if gpu.selfplay.fallback:
        advice = f"they have now passed their check: delete the folder {report.choices}, and rerun the test"
        return warn(name, gpu.selfplay.fallback, advice)
    place = "in CUDA kernels" if search.search_on == "cuda" else "on the cores"
    speed = f"{search.samples_per_s:,.0f} samples/s, {search.positions_per_s:,.0f} positions/s"
    return ok(name, f"runs {place}: {speed} ({search.share:.0%} of the net alone)")


def assess_selfplay_gpu_use(name: str, gpu: GpuMeasurement, busy: float) -> Condition:
    """Whether selfplay keeps the GPU busy."""
    throughput = gpu.selfplay
    if throughput.trouble:
        return fail(name, throughput.trouble, "selfplay could not be measured; fix this error and rerun the test")
    text = (
        f"{format_utilization(throughput, busy)}: {throughput.per_s:,.0f} positions/s, "
        f"{throughput.games_per_h or 0:,.0f} games/h (the net alone: {gpu.net.best_positions_per_s:,.0f} positions/s)"
    )
    if busy < SELFPLAY_BUSY:
        return fail(name, text, f"at least {SELFPLAY_BUSY:.0%} is expected; the next line explains why")
    return ok(name, text)


def explain_gpu_underuse(name: str, gpu: GpuMeasurement, busy: float, report: GpuBenchmarkReport) -> Condition:
    """Explain why selfplay does not keep a GPU busy."""
    throughput = gpu.selfplay
    usable_gpus = sum(not device.net.trouble for device in report.gpus)
    cores_per_gpu = max(1, report.cores // usable_gpus)
    is_on_cuda = throughput.search_on == "cuda"
    cores_wanted = 1 if is_on_cuda else cores_per_gpu
    larger_net = "a larger net: `ringrift net new` can grow your current one"

    if throughput.cores_busy < CORES_BUSY * cores_wanted:
        cores = f"{throughput.cores_busy:.1f} of {report.cores} cores"
        if throughput.machine_busy_share >= MACHINE_BUSY:
            text = f"other programs are using the cores: selfplay had only {cores}"
            return fail(name, text, "stop the other programs and repeat the test")
        return fail(name, f"cause unclear: selfplay used only {cores} while the GPU was {busy:.0%} busy", REPORT_BUG)
    if is_on_cuda:
        text = f"the core that queues the GPU's work is too slow for a {report.size} net"
        return fail(name, text, f"use {larger_net}")

    # The search uses all its cores. Extrapolate linearly to the load that would pass.
    cores_needed = ceil(cores_per_gpu * SELFPLAY_BUSY / max(busy, 0.01))
    text = f"{cores_per_gpu} cores are not enough for this GPU: a {report.size} net needs about {cores_needed}"
    return fail(name, text, f"use more cores per GPU, or {larger_net}")


def assess_training_gpu_use(name: str, gpu: GpuMeasurement, report: GpuBenchmarkReport) -> Condition:
    """Whether training keeps the GPU busy."""
    throughput = gpu.training
    bare_per_s = gpu.net.best_samples_per_s
    if throughput.trouble:
        return fail(name, throughput.trouble, "training could not be measured; fix this error and rerun the test")
    busy = estimate_utilization(throughput, bare_per_s)
    text = (
        f"{format_utilization(throughput, busy)}: {throughput.per_s:,.0f} samples/s "
        f"(the net alone: {bare_per_s:,.0f} samples/s)"
    )
    if throughput.fallback:
        report_as = fail if busy < TRAINING_BUSY else warn
        return report_as(name, f"{text}; {throughput.fallback}", REPORT_BUG)
    if busy < TRAINING_BUSY:
        advice = f"raise training.batch_size (it is {report.batch})"
        if throughput.cores_busy >= CORES_BUSY * report.threads:  # it waits for samples, which its cores prepare
            advice = f"set training.threads above {report.threads}, so that more cores prepare samples"
        return fail(name, text, f"at least {TRAINING_BUSY:.0%} is expected: {advice}")
    return ok(name, text)


def warn_if_fp32_is_slower(name: str, gpu: GpuMeasurement, report: GpuBenchmarkReport) -> Iterator[Condition]:
    """Yield a failure for each kind of job that computes in fp32 although bf16 or fp16 is faster."""
    retune = f"delete the folder {report.choices} to rerun the precision benchmark"
    for kind, precision, speeds, advice in (
        ("selfplay", gpu.net.precision, gpu.net.positions_per_s, retune),
        ("training", report.precision, gpu.net.samples_per_s, "set training.precision to auto"),
    ):
        fp32 = speeds.get("fp32", 0.0)
        half_precision = (
            "fp16" if speeds.get("fp16", 0.0) > FP16_FASTER * max(fp32, speeds.get("bf16", 0.0)) else "bf16"
        )
        speed = speeds.get(half_precision, 0.0)
        if precision == "fp32" and speed > FASTER * fp32 > 0:
            unit = "positions" if kind == "selfplay" else "samples"
            faster = f"{half_precision} is {speed / fp32:.1f} times as fast ({speed:,.0f}/s)"
            yield fail(name, f"{kind} uses fp32 ({fp32:,.0f} {unit}/s), but {faster}", advice)


def assess_memory_growth(name: str, gpu: GpuMeasurement) -> Condition:
    """Check that selfplay does not take more GPU memory with each new net."""
    growth = gpu.growth_per_net_bytes
    if gpu.memory_free_bytes is None:
        return ok(name, "not measured: the driver does not report this GPU's memory")
    if growth is None:
        return warn(name, "not measured: selfplay was too slow to switch nets", "rerun the test with a smaller --size")
    text = f"GPU memory grows by {growth / MB:,.0f} MB per net ({gpu.net_changes} changes of net)"
    if growth > GROWTH_BYTES_MAX:
        advice = f"selfplay may run out of memory; {REPORT_BUG}"
        return warn(name, text, advice)
    return ok(name, text)


def report_foreign_gpu_use(name: str, gpu: GpuMeasurement) -> Iterator[Condition]:
    """Yield a failure if other programs use the GPU."""
    load = gpu.load_before or 0.0
    programs = [
        program for program in gpu.programs if (program.memory_bytes or 0) >= FOREIGN_BYTES or load >= FOREIGN_LOAD
    ]
    used_bytes = (
        0 if gpu.memory_bytes is None or gpu.memory_free_bytes is None else gpu.memory_bytes - gpu.memory_free_bytes
    )
    if not programs and load < FOREIGN_LOAD and used_bytes < RESERVED_BYTES:
        return

    descriptions = []
    for program in programs[:3]:
        description = f"{program.name or 'a program'} (process {program.pid})"
        if program.memory_bytes is not None:
            description += f" is using {program.memory_bytes / GB:.1f} GB of GPU memory"
        descriptions.append(description)
    if not descriptions:
        descriptions.append(f"an unidentified program is using {used_bytes / GB:.1f} GB of GPU memory")
    text = f"{', '.join(descriptions)}; the GPU was {load:.0%} busy before this test"
    yield fail(name, text, "stop the program; to pause a RingRift node: ringrift nodes pause NODE --for 15m")


def format_utilization(work: JobThroughput, busy: float) -> str:
    """How busy the GPU was, and how that is known."""
    return f"{busy:.0%} busy" if work.busy_share is not None else f"about {busy:.0%} busy, judging by its speed"
