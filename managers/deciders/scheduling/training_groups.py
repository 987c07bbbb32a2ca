"""Plans the group of machines that shares each training run, queues its helpers, and describes it; pure.

Groups are elastic: a run starts alone and never waits for a queued helper, so two groups cannot deadlock. All inputs
are in the replicated state, so a new leader continues where the old one stopped.
"""

from collections.abc import Collection, Iterator
from math import ceil
from typing import NamedTuple

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.scheduling.child_jobs import CHILD_PRIORITY, FAILURES
from managers.deciders.scheduling.ddp_groups import SLOW_PAUSE_S, DdpGroupPlanner
from managers.deciders.scheduling.training_limits import (
    diloco_group_size,
    mark_silent_as_draining,
)
from managers.runtime.condition import Condition, ConditionType
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.records.jobs import Job, JobEndCause, JobStatus, SoloTrainingTime, assigned_helpers
from managers.state.records.tasks import TrainingEngine, TrainingHelperTask, TrainingTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

HELPERS_MAX = 32  # most helper jobs for one net of a run, replacements included
ENGINE_NAMES = {"ddp": "torch.distributed", "diloco": "DiLoCo"}
REPORT_S = 30.0  # a member reports its address within this time after joining


class DistributedTrainingPlan(NamedTuple):
    """How a run is shared."""

    engine: TrainingEngine
    machines: int
    devices: int = 0  # as in TrainingHelperTask
    reason: str = ""  # why a run is alone although a trusted network is set


def plan_group(state: ClusterState, settings: Settings, run: Job, pace: SoloTrainingTime) -> DistributedTrainingPlan:
    """Choose DDP if the trusted network allows it, else DiLoCo if that is enabled, else a single machine."""
    assert isinstance(run.task, TrainingTask), "only training jobs have a pace"
    reason = ""
    if settings.training.trusted_network:
        host = state.members[run.node or ""]
        batch = run.task.batch
        machines, reason = DdpGroupPlanner(state, settings).group_size(host, batch, run.cores, pace.alone_s)
        if machines > 1:
            return DistributedTrainingPlan("ddp", machines, run.gpus)
    machines = diloco_group_size(state, settings, run, pace.alone_s)
    return DistributedTrainingPlan("diloco", machines, reason=reason if machines == 1 else "")


def decide_helper_jobs(settings: Settings, state: ClusterState, _now: float, silent: Collection[str] = ()) -> Decision:
    """Fill the vacant ranks of all runs that have reported their pace, and end helpers that must not continue."""
    decision = Decision()
    if state.halt is not None:
        return decision
    for run in state.jobs.active.values():
        if run.pace is not None:
            decision += Decision(tuple(_cancel_prohibited_helpers(state, settings, run)))
            decision += _queue_missing_helpers(mark_silent_as_draining(state, silent), settings, run, run.pace)
    return decision


def _cancel_prohibited_helpers(state: ClusterState, settings: Settings, run: Job) -> Iterator[Cancel]:
    for job in state.jobs.active_for_game(run.game, "helper"):
        assert isinstance(job.task, TrainingHelperTask)
        if reason := _prohibited_reason(state, settings, job.task.engine, run.node, job.node):
            yield Cancel(job=job.id, reason=reason)


def _prohibited_reason(state: ClusterState, settings: Settings, engine: TrainingEngine, *nodes: str | None) -> str:
    """Why the present settings and addresses rule out an engine on these nodes; "" if they allow it."""
    if engine == "diloco":
        return "" if settings.training.allows_diloco else "DiLoCo has been turned off"
    planner = DdpGroupPlanner(state, settings)
    exclusions = ((node, planner.outside_network_reason(state.members[node])) for node in nodes if node is not None)
    return next((f"{node} {reason}" for node, reason in exclusions if reason), "")


def _queue_missing_helpers(state: ClusterState, settings: Settings, run: Job, pace: SoloTrainingTime) -> Decision:
    """Queue a helper for each vacant rank. A failed helper is replaced, but a cancelled one is not."""
    group = [
        (job, job.task)
        for job in state.jobs.recent_jobs(run.queued_at)
        if job.task.kind == "helper" and (job.task.run_fence, job.task.training.size) == (run.fence, pace.size)
    ]
    if any(job.cause is JobEndCause.SLOW_GROUP for job, _ in group):
        return Decision()

    # A group keeps the plan with which it was formed.
    if group:
        _, task = group[0]
        plan = DistributedTrainingPlan(task.engine, task.world_size, task.devices)
    else:
        plan = plan_group(state, settings, run, pace)
    if plan.reason:
        wait = wait_condition(run.game, "helper", f"{run.id} is training on one machine: {plan.reason}")
        return Decision(waits=(wait,))
    if _prohibited_reason(state, settings, plan.engine, run.node):
        return Decision()

    taken_ranks = {task.rank for job, task in group if job.status not in FAILURES}
    vacant_ranks = (rank for rank in range(1, plan.machines) if rank not in taken_ranks)
    # Each helper gets a serial number. Once HELPERS_MAX are used up, vacant ranks stay vacant.
    numbered = zip(vacant_ranks, range(len(group), HELPERS_MAX), strict=False)
    return Decision(tuple(_enqueue_helper(run, pace, plan, rank, number) for rank, number in numbered))


def _enqueue_helper(run: Job, pace: SoloTrainingTime, plan: DistributedTrainingPlan, rank: int, number: int) -> Enqueue:
    """Build the command that queues a helper. DDP ranks split the same batches, while DiLoCo helpers draw their own."""
    assert isinstance(run.task, TrainingTask), "only training jobs have a pace"
    changes: dict[str, object] = {"parent": None, "gate": None, "size": pace.size}
    if plan.engine == "diloco":
        changes |= {"seed": derive_seed(f"{run.id}/{number}", run.fence), "steps": ceil(run.task.steps / plan.machines)}
    task = TrainingHelperTask(
        run=run.id,
        training=run.task.model_copy(update=changes),
        run_fence=run.fence,
        rank=rank,
        world_size=plan.machines,
        engine=plan.engine,
        devices=plan.devices,
    )
    return Enqueue(task=task, priority=CHILD_PRIORITY, cores=run.cores, attempts_max=1)


def describe_group(state: ClusterState, settings: Settings, run: Job) -> str:
    """The helpers of a running job, or why it has none despite a trusted network; "" if there is nothing to say."""
    if run.pace is None:
        return ""
    helpers = assigned_helpers(state.jobs, run)
    if helpers and helpers[0].task.kind == "helper":
        nodes = (f"{job.node}{'' if job.status is JobStatus.RUNNING else ' (preparing)'}" for job in helpers)
        return f"shared with {', '.join(nodes)} through {ENGINE_NAMES[helpers[0].task.engine]}"
    if queued := state.jobs.active_for_game(run.game, "helper"):
        return f"on one machine: {queued[0].id} is waiting for a node"
    reason = plan_group(state, settings, run, run.pace).reason
    return f"on one machine: {reason}" if reason else ""


def undersized_group_conditions(state: ClusterState, settings: Settings, now: float) -> Iterator[Condition]:
    """Report that training uses fewer machines than the settings call for."""
    cidr = None if settings.training.machines == 1 else settings.training.trusted_network

    if cidr is None:
        return
    planner = DdpGroupPlanner(state, settings)
    own_nodes = (member for member in state.members.values() if not member.is_guest)
    inside_or_new = [
        member
        for member in own_nodes
        if not planner.outside_network_reason(member) or now - member.joined_at < REPORT_S
    ]
    if len(inside_or_new) < 2:
        text = f"torch.distributed is not in use: fewer than two of your own machines report an address in {cidr}"
        remedy = "compare training.trusted_network with `ip address` on each machine"
        yield Condition(type=ConditionType.SHARED_TRAINING_DEGRADED, message=text, remedy=remedy)
    elif planner.slow_gpu_models:
        hardware = ", ".join(sorted(model or "CPUs" for model in planner.slow_gpu_models))
        text = f"a training run with helpers on {hardware} was slower than on one machine"
        remedy = f"use a faster network or equal machines; the cluster tries again after {SLOW_PAUSE_S / 3600:g} hours"
        yield Condition(type=ConditionType.SHARED_TRAINING_DEGRADED, message=text, remedy=remedy)
