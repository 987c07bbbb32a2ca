"""Queues the child jobs of training runs, and says where they may run; pure.

Helpers make some of a run's steps, and a rival trains the larger net that lost the latest contest. No run waits for
either, so each is tried once. The state ends them with their run (managers/state/child_jobs.py).
"""

from collections.abc import Iterator, Mapping
from itertools import chain, takewhile
from math import ceil

from config.schema import Settings
from managers.deciders.decision import Decision, Wait
from managers.deciders.net_growth import RETRY_S, Rival, rival_beside
from managers.deciders.training_coordinator import TrainingCoordinator
from managers.deciders.training_machines import helpers_for, machines_for, machines_max
from managers.runtime.finding import Finding
from managers.state.apply import seed_of
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.jobs import ASSIGNED, Job, JobStatus, TrainingPace
from managers.state.schema import FINALIZE_COMMAND
from managers.state.tasks import ChildTask, HelperTask, RivalTask, TrainingTask

CHILD_PRIORITY = 60  # above selfplay, below all jobs that the loop waits for
HELPERS_MAX = 32  # for one net of a run, replacements included
EXCLUDED_S = 600.0  # a node whose helper job failed gets no other for this long
RANKED_LAST_S = 3600.0  # and is the last choice for this long
FAILURES = frozenset({JobStatus.FAILED, JobStatus.LOST})


def decide_helpers(settings: Settings, state: ClusterState, _now: float) -> Decision:
    """Helpers for the vacant ranks of all runs that have reported their pace."""
    if state.halt is not None:
        return Decision()
    return Decision(
        tuple(
            Enqueue(task=task, priority=CHILD_PRIORITY, cores=run.cores, attempts_max=1)
            for run in state.jobs.active.values()
            if run.pace is not None
            for task in _build_helper_tasks(state, settings, run, run.pace)
        )
    )


def _build_helper_tasks(state: ClusterState, settings: Settings, run: Job, pace: TrainingPace) -> Iterator[HelperTask]:
    """A helper that failed is replaced; the rank of one that a person cancelled stays vacant."""
    assert isinstance(run.task, TrainingTask), "only training jobs have a pace"
    group = [
        (job.status, job.task)
        for job in _recent_jobs(state, run.queued_at)
        if job.task.kind == "helper" and (job.task.run_fence, job.task.training.size) == (run.fence, pace.size)
    ]
    world_size = group[0][1].world_size if group else machines_for(state, settings, run, pace.alone_s)
    taken = {task.rank for status, task in group if status not in FAILURES}
    vacant = (rank for rank in range(1, world_size) if rank not in taken)
    shared = {"parent": None, "gate": None, "rival_size": None, "size": pace.size}
    for rank, number in zip(vacant, range(len(group), HELPERS_MAX), strict=False):
        own = {"seed": seed_of(f"{run.id}/{number}", run.fence), "steps": ceil(run.task.steps / world_size)}
        training = run.task.model_copy(update=shared | own)
        yield HelperTask(run=run.id, training=training, run_fence=run.fence, rank=rank, world_size=world_size)


def decide_rivals(settings: Settings, coordinator: TrainingCoordinator, state: ClusterState, now: float) -> Decision:
    """At most one rival for each run of the loop, so that the larger net never sees a sample more often."""
    decision = Decision()
    for job in state.jobs.active.values() if state.halt is None else ():
        if job.task.kind == "rival":
            if rival_beside(state, job.game, settings) != Rival(job.task.node, job.task.training.size or ""):
                decision += Decision((Cancel(job=job.id, reason="the larger net is no longer needed"),))
        elif job.task.kind == "training" and job.status in ASSIGNED:
            decision += _queue_rival(coordinator, state, job, now)
    return decision


def _queue_rival(coordinator: TrainingCoordinator, state: ClusterState, run: Job, now: float) -> Decision:
    for job in _recent_jobs(state, min(run.queued_at, now - RETRY_S)):
        if job.task.kind == "rival" and job.game == run.game:
            if job.ended_at is None or job.task.run == run.id:
                return Decision()
            if job.status is JobStatus.FAILED and (left_s := job.ended_at + RETRY_S - now) > 0:
                return Decision(waits=(Wait(run.game, "rival", f"{job.id} failed; next attempt in {left_s:.0f} s"),))
            break
    task = coordinator.rival_task(state, run)
    return Decision(() if task is None else (Enqueue(task=task, priority=CHILD_PRIORITY, attempts_max=1),))


def rank_child_nodes(state: ClusterState, settings: Settings, job: Job, now: float) -> Mapping[str, str]:
    """All members, the best first, each with the reason why it may not run a child job; "" if it may."""
    if isinstance(job.task, RivalTask):
        holder = job.task.node
        return {node: "" if node == holder else f"the larger net is on {holder}" for node in state.members}
    failed_at: dict[str, float] = {}
    for past in _recent_jobs(state, now - RANKED_LAST_S):
        if past.kind == "helper" and past.status in FAILURES and past.node is not None:
            failed_at.setdefault(past.node, past.ended_at or 0.0)
    reasons = {
        node: "a helper job failed there recently" if now < failed_at.get(node, 0.0) + EXCLUDED_S else ""
        for node in sorted(helpers_for(state, settings, job), key=lambda node: node in failed_at)
    }
    if (rival := rival_beside(state, job.game, settings)) is not None and rival.node in reasons:
        reasons[rival.node] = "is reserved for training the larger net"
    return reasons | {node: "has no GPU for training" for node in state.members if node not in reasons}


def finalization_findings(state: ClusterState, settings: Settings) -> Iterator[Finding]:
    """Report that training could use more machines than the cluster's schema allows."""
    if state.schema_version < ChildTask.SINCE and (machines := machines_max(state, settings)) > 1:
        text = f"until the upgrade is finalized, upgraded nodes train alone instead of on up to {machines} machines"
        yield Finding("helpers", text, advice=f"upgrade all nodes, then run `{FINALIZE_COMMAND}`")


def _recent_jobs(state: ClusterState, since: float) -> Iterator[Job]:
    """The active jobs, then those that have ended since a time, the latest first."""
    ended = takewhile(lambda job: (job.ended_at or 0.0) >= since, reversed(state.jobs.finished.values()))
    return chain(state.jobs.active.values(), ended)
