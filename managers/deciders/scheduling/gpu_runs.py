"""Keeps long runs on GPUs: they move to CPUs when no GPU is usable, and back when one is; pure."""

from collections.abc import Collection, Mapping

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.scheduling.free_capacity import FreeCapacity, ReportedCapacity, usable_gpus
from managers.deciders.scheduling.job_resources import GPU_WAIT_S
from managers.deciders.scheduling.training_limits import RUN_S, gpu_trainers
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings

NO_GPU = "it was waiting for a GPU, but none is usable; learning continues on CPUs"
HAS_GPU = "it was running on CPUs, and a GPU can do it much sooner"
ADVICE = "run `ringrift doctor --gpu` on the machines that have one"


def has_usable_gpu(
    state: ClusterState, settings: Settings, unfit: Collection[str], machines: Mapping[str, ReportedCapacity]
) -> bool:
    """Whether a node that may train has a GPU that a run can use, now or after its other jobs."""
    trainers = (member for member in gpu_trainers(state, settings) if member.node not in unfit)
    return any(usable_gpus(member, machines.get(member.node)) for member in trainers)


def nodes_without_gpu(job: Job, capacities: Mapping[str, FreeCapacity], now: float) -> tuple[str, ...]:
    """Return the nodes that must not get a training run because it would run on their CPUs.

    `capacities` holds only the nodes that are trusted with the run. A run that names no device is never replaced,
    so it waits for GPU_WAIT_S at most.
    """
    if not isinstance(job.task, TrainingTask) or job.task.sized_for == "cpu":
        return ()
    if job.task.sized_for is None:
        was_requeued = job.fence > 0
        expects_gpu = any(capacity.member.gpus if was_requeued else capacity.gpus for capacity in capacities.values())
        if not expects_gpu or now - job.queued_at >= GPU_WAIT_S:
            return ()
    return tuple(node for node, capacity in capacities.items() if not capacity.gpus)


def cancel_or_warn_gpuless_runs(state: ClusterState, settings: Settings, now: float) -> Decision:
    """Warn about training runs while no GPU is usable, and cancel those that are waiting for one in vain."""
    decision = Decision()
    may_recover = bool(gpu_trainers(state, settings))
    advice = f": {ADVICE}" if may_recover else ""
    for job in state.jobs.active.values():
        if not isinstance(job.task, TrainingTask):
            continue
        is_waiting = job.task.sized_for == "gpu" and job.status is JobStatus.QUEUED
        waited_s = now - max(job.queued_at, state.running_since)
        if is_waiting and not (may_recover and waited_s < GPU_WAIT_S):
            decision += Decision((Cancel(job=job.id, reason=NO_GPU),))
        elif (may_recover or _had_gpu(state, job.game)) and (is_waiting or job.task.sized_for == "cpu"):
            reason = f"{job.id} is {'waiting' if is_waiting else 'meant for CPUs'} because no GPU is usable"
            decision += Decision(waits=(wait_condition(job.game, "training", reason + advice, is_stuck=may_recover),))
    return decision


def cancel_slow_cpu_runs(state: ClusterState, settings: Settings, now: float) -> Decision:
    """Cancel the planned runs that have long been on a node without GPUs, so that they are queued again for a GPU."""
    if settings.training.steps != "auto" or not gpu_trainers(state, settings):
        return Decision()
    cancellations = []
    for job in state.jobs.active.values():
        is_cpu_run = isinstance(job.task, TrainingTask) and job.task.sized_for == "cpu" and job.task.parent is not None
        member = state.members.get(job.node or "")
        is_slow = job.status is JobStatus.RUNNING and now - (job.started_at or now) > RUN_S
        if is_cpu_run and is_slow and member is not None and not member.gpus:
            cancellations.append(Cancel(job=job.id, reason=HAS_GPU))
    return Decision(tuple(cancellations))


def _had_gpu(state: ClusterState, game: str) -> bool:
    """Whether a game's latest finished run was meant for a GPU."""
    run = next(state.jobs.finished_for_game(game, "training"), None)
    return run is not None and isinstance(run.task, TrainingTask) and run.task.sized_for == "gpu"
