"""Finds problems with the GPUs of a cluster that a person should fix; pure.

These are a GPU that idles while work waits for it, a job that is not running on the GPU it was granted, and
what the nodes themselves have noticed (managers/machine/gpu_problems.py).
"""

from collections.abc import Iterable, Iterator, Mapping

from managers.cluster.hardware_reports import GpuReport, MachineReport, NodeGpus
from managers.deciders.scheduling.job_resources import uses_gpu
from managers.jobs.gpu.allocator import FREE_BYTES_MIN
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus
from ringrift_core.units import GB

IDLE_S = 60.0  # how long work may wait while a GPU is idle before that is reported: a job takes seconds to start


def find_gpu_conditions(
    state: ClusterState, now: float, gpus: Mapping[str, NodeGpus], machines: Mapping[str, MachineReport] | None = None
) -> Iterator[Condition]:
    """Yield the conditions of the GPUs that this node knows about. `gpus` and `machines` are keyed by node."""
    for node, machine in (machines or {}).items():
        for condition in machine.conditions:
            if condition.type is ConditionType.GPU_DEGRADED:
                yield _degraded_condition(node, f"device {condition.subject}", f"{node}: {condition.summary}")

    # Find the jobs that have been queued or running long enough to have been given a GPU.
    jobs = [job for job in state.jobs.active.values() if uses_gpu(job.task)]
    waiting = (job for job in jobs if job.status is JobStatus.QUEUED and (job.gpus or job.kind == "training"))
    overdue_job = next((job for job in waiting if queue_wait_s(job, now) >= IDLE_S), None)
    jobs_by_node: dict[str | None, list[Job]] = {}
    for job in jobs:
        if job.started_at is not None and now - job.started_at >= IDLE_S:
            jobs_by_node.setdefault(job.node, []).append(job)

    for node, node_gpus in gpus.items():
        if node_gpus.astray:
            yield _degraded_condition(node, "placement", f"{node}: {node_gpus.astray}")
        member = state.members.get(node)
        if state.halt is None and member is not None and member.cores and not member.draining:
            idle_gpus = [device for device in node_gpus.devices if not device.jobs and not device.trouble]
            cpu_job = find_job_running_on_cpu(jobs_by_node.get(node, ()), node_gpus)
            text = _describe_idle_gpus(node, idle_gpus, cpu_job, overdue_job)
            if text:
                yield _degraded_condition(node, "idle", text)


def _degraded_condition(node: str, subject: str, message: str) -> Condition:
    remedy = "run `ringrift doctor --gpu` on the machine for details"
    return Condition(type=ConditionType.GPU_DEGRADED, message=message, remedy=remedy, node=node, subject=subject)


def describe_gpu(gpu: GpuReport) -> str:
    """Describe a GPU in one line. Figures that its driver does not give are shown as "unknown"."""
    if gpu.trouble:
        return f"GPU {gpu.index} {gpu.name}: {gpu.trouble}"
    busy = "load unknown" if gpu.busy_percent is None else f"{gpu.busy_percent:.0f} % busy"
    memory = "memory unknown"
    if gpu.memory_bytes is not None and gpu.memory_free_bytes is not None:
        memory = f"{(gpu.memory_bytes - gpu.memory_free_bytes) / GB:.1f} of {gpu.memory_bytes / GB:.1f} GB in use"
    return f"GPU {gpu.index} {gpu.name}: {busy}, {memory}, {', '.join(gpu.jobs) or 'no job'}"


def find_job_running_on_cpu(running: Iterable[Job], gpus: NodeGpus) -> Job | None:
    """Return the first of a node's running jobs that was granted no GPU, or None if all have one."""
    jobs_with_gpu = {name for device in gpus.devices for name in device.jobs}
    return next((job for job in running if job.id not in jobs_with_gpu), None)


def queue_wait_s(job: Job, now: float) -> float:
    """Return how long a queued job has been ready to start."""
    return now - max(job.queued_at, job.not_before)


def _describe_idle_gpus(node: str, idle: list[GpuReport], cpu_job: Job | None, queued: Job | None) -> str:
    """Describe a node's idle GPUs and the likely cause. The text is empty if no work is waiting for them."""
    job = cpu_job or queued
    if job is None or not idle:
        return ""

    gpu_indices = ", ".join(str(device.index) for device in idle)
    activity = "is running on CPU cores there" if job is cpu_job else "is waiting"
    free_bytes = max((device.memory_free_bytes or 0 for device in idle), default=0)
    if all(device.memory_free_bytes is not None for device in idle) and free_bytes < FREE_BYTES_MIN:
        reason = (
            f"only {free_bytes / GB:.1f} GB of its memory is free: stop other programs that use it (nvidia-smi "
            "lists them)"
        )
    elif job is cpu_job:
        reason = (
            "the GPU had failed or was in use when the job started; the next job will use it. See the node's log "
            "for the failure"
        )
    else:
        reason = f"`ringrift jobs {job.id}` shows what it is waiting for"
    return f"GPU {gpu_indices} of {node} is idle while {job.id} {activity}; {reason}"
