"""Decides where the child jobs of training runs may run; pure.

Helpers share a run's work (training_groups.py). A run can do without them, so each is tried once. The state ends them
with their run (managers/state/records/jobs.py).
"""

from collections.abc import Mapping

from managers.deciders.scheduling.ddp_groups import DdpGroupPlanner
from managers.deciders.scheduling.training_limits import rank_helper_nodes
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job, JobStatus
from managers.state.records.tasks import TrainingHelperTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

CHILD_PRIORITY = 60  # above selfplay, below all jobs that the loop waits for
EXCLUDED_S = 600.0  # a node whose helper job failed gets no other for this long
RANKED_LAST_S = 3600.0  # a node whose helper job failed is the last choice for this long
FAILURES = frozenset({JobStatus.FAILED, JobStatus.LOST})


def rank_nodes_for_child_job(state: ClusterState, settings: Settings, job: Job, now: float) -> Mapping[str, str]:
    """Map all members, the best first, to the reason why they may not run a child job, or to "" if they may."""
    failed_at: dict[str, float] = {}
    for past_job in state.jobs.recent_jobs(now - RANKED_LAST_S):
        if past_job.kind == "helper" and past_job.status in FAILURES and past_job.node is not None:
            failed_at.setdefault(past_job.node, past_job.ended_at or 0.0)

    assert isinstance(job.task, TrainingHelperTask)
    candidates = _helper_candidates(state, settings, job, job.task)
    # Nodes on which a helper has failed move to the end, and are excluded if the failure is recent.
    reasons = {node: candidates[node] for node in sorted(candidates, key=lambda node: node in failed_at)}
    for node, ended_at in failed_at.items():
        if now < ended_at + EXCLUDED_S and reasons.get(node) == "":
            reasons[node] = "a helper job failed there recently"
    return reasons


def _helper_candidates(state: ClusterState, settings: Settings, job: Job, task: TrainingHelperTask) -> dict[str, str]:
    """Rank the members for a helper by the rules of its engine, in the format of `rank_nodes_for_child_job`."""
    if task.engine == "diloco":
        reasons = dict.fromkeys(rank_helper_nodes(state, settings, job), "")
        return reasons | {node: "has no GPU for training" for node in state.members if node not in reasons}

    planner = DdpGroupPlanner(state, settings)
    host = state.members[state.jobs.active[task.run].node or ""]
    reasons = planner.ineligible_reasons(host, task.training.batch, job.cores)
    # Within the trusted network, prefer the host's GPU model. Otherwise the order is pseudo-random but the same for
    # every run, so that helpers can reuse their shards.
    ranked_peers = sorted(reasons, key=lambda node: derive_seed(f"{job.game}/{node}", 0))
    ranked_peers.sort(key=lambda node: state.members[node].gpu_model != host.gpu_model)
    default_reasons = {
        node: planner.outside_network_reason(member) or "is not available" for node, member in state.members.items()
    }
    # The first mapping fixes the order of the nodes; the later ones overwrite the reasons.
    return dict.fromkeys(ranked_peers, "") | default_reasons | reasons
