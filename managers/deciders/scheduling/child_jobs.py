"""Decides where the child jobs of training runs may run, and queues rivals; pure.

Helpers share a run's work (training_groups.py); a rival trains the larger net that lost the last contest.
A run can do without either, so each is tried once. The state ends them with their run (managers/state/records/jobs.py).
"""

from collections.abc import Mapping

from managers.deciders.decision import Decision, wait_condition
from managers.deciders.learning.growth import RETRY_S, RivalNet, find_rival_net_to_train
from managers.deciders.learning.training_coordinator import TrainingCoordinator
from managers.deciders.scheduling.ddp_groups import DdpGroupPlanner
from managers.deciders.scheduling.training_limits import rank_helper_nodes
from managers.state.cluster_state import ClusterState
from managers.state.commands import Cancel, Enqueue
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from managers.state.records.tasks import RivalTrainingTask, TrainingHelperTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

CHILD_PRIORITY = 60  # above selfplay, below all jobs that the loop waits for
EXCLUDED_S = 600.0  # a node whose helper job failed gets no other for this long
RANKED_LAST_S = 3600.0  # a node whose helper job failed is the last choice for this long
FAILURES = frozenset({JobStatus.FAILED, JobStatus.LOST})


def decide_rival_training(
    settings: Settings, coordinator: TrainingCoordinator, state: ClusterState, now: float
) -> Decision:
    """Queue at most one rival for each run, so that the larger net never sees a sample more often."""
    decision = Decision()
    if state.halt is not None:
        return decision
    for job in state.jobs.active.values():
        if job.task.kind == "rival":
            wanted = find_rival_net_to_train(state, job.game, settings)
            if wanted != RivalNet(job.task.node, job.task.training.size or ""):
                decision += Decision((Cancel(job=job.id, reason="the larger net is no longer needed"),))
        elif job.task.kind == "training" and job.status in ASSIGNED:
            decision += _queue_rival(coordinator, state, job, now)
    return decision


def _queue_rival(coordinator: TrainingCoordinator, state: ClusterState, run: Job, now: float) -> Decision:
    for job in state.jobs.recent_jobs(min(run.queued_at, now - RETRY_S)):
        if job.task.kind == "rival" and job.game == run.game:
            if job.ended_at is None or job.task.run == run.id:
                return Decision()
            if job.status is JobStatus.FAILED and (left_s := job.ended_at + RETRY_S - now) > 0:
                reason = f"{job.id} failed; next attempt in {left_s:.0f} s"
                return Decision(waits=(wait_condition(run.game, "rival", reason),))
            break
    task = coordinator.rival_task(state, run)
    return Decision(() if task is None else (Enqueue(task=task, priority=CHILD_PRIORITY, attempts_max=1),))


def rank_nodes_for_child_job(state: ClusterState, settings: Settings, job: Job, now: float) -> Mapping[str, str]:
    """Map all members, the best first, to the reason why they may not run a child job, or to "" if they may."""
    if isinstance(job.task, RivalTrainingTask):
        holder = job.task.node
        return {node: "" if node == holder else f"the larger net is on {holder}" for node in state.members}

    failed_at: dict[str, float] = {}
    for past_job in state.jobs.recent_jobs(now - RANKED_LAST_S):
        if past_job.kind == "helper" and past_job.status in FAILURES and past_job.node is not None:
            failed_at.setdefault(past_job.node, past_job.ended_at or 0.0)

    assert isinstance(job.task, TrainingHelperTask)
    candidates = _helper_candidates(state, settings, job, job.task)
    reasons = {node: candidates[node] for node in sorted(candidates, key=lambda node: node in failed_at)}
    for node, ended_at in failed_at.items():
        if now < ended_at + EXCLUDED_S and reasons.get(node) == "":
            reasons[node] = "a helper job failed there recently"
    rival = find_rival_net_to_train(state, job.game, settings)
    if rival is not None and not reasons[rival.node]:
        reasons[rival.node] = "is reserved for training the larger net"
    return reasons


def _helper_candidates(state: ClusterState, settings: Settings, job: Job, task: TrainingHelperTask) -> dict[str, str]:
    """Rank the members for a helper by the rules of its engine, in the format of `rank_nodes_for_child_job`."""
    if task.engine == "diloco":
        reasons = dict.fromkeys(rank_helper_nodes(state, settings, job), "")
        return reasons | {node: "has no GPU for training" for node in state.members if node not in reasons}

    planner = DdpGroupPlanner(state, settings)
    host = state.members[state.jobs.active[task.run].node or ""]
    reasons = planner.ineligible_reasons(host, task.training.batch, job.cores)
    # The order is stable, so that helpers can reuse their shards
    inside = sorted(reasons, key=lambda node: derive_seed(f"{job.game}/{node}", 0))
    inside.sort(key=lambda node: state.members[node].gpu_model != host.gpu_model)
    outside = {
        node: planner.outside_network_reason(member) or "is not available" for node, member in state.members.items()
    }
    return dict.fromkeys(inside, "") | outside | reasons
