"""Describes the machines that share training runs, and what keeps them from it; pure."""

from collections.abc import Iterator

from managers.deciders.training_groups import plan_group
from managers.deciders.training_machines import diloco_machines_max, trainers_max
from managers.deciders.trusted_network import SLOW_PAUSE_S, DdpNetwork
from managers.runtime.condition import Condition
from managers.runtime.condition_type import ConditionType
from managers.state.child_jobs import assigned_helpers
from managers.state.cluster_state import ClusterState
from managers.state.jobs import Job, JobStatus
from managers.state.schema import FINALIZE_COMMAND
from managers.state.tasks import ChildTask
from ringrift_core.config.schema import Settings

ENGINE_NAMES = {"ddp": "torch.distributed", "diloco": "DiLoCo"}
REPORT_S = 30.0  # after joining, in which a member reports its address


def describe_group(state: ClusterState, settings: Settings, run: Job) -> str:
    """The helpers of a running job, or why it has none despite a trusted network; "" if there is nothing to say."""
    if run.pace is None:
        return ""
    helpers = assigned_helpers(state.jobs, run)
    if helpers and helpers[0].task.kind == "helper":
        nodes = (f"{job.node}{'' if job.status is JobStatus.RUNNING else ' (preparing)'}" for job in helpers)
        return f"shared with {', '.join(nodes)} through {ENGINE_NAMES[helpers[0].task.engine]}"
    if queued := state.jobs.for_game(run.game, "helper"):
        return f"on one machine: {queued[0].id} is waiting for a node"
    reason = plan_group(state, settings, run, run.pace).reason
    return f"on one machine: {reason}" if reason else ""


def group_conditions(state: ClusterState, settings: Settings, now: float) -> Iterator[Condition]:
    """Report that training uses fewer machines than the settings call for."""
    cidr = None if settings.training.machines == 1 else settings.training.trusted_network
    if state.schema_version < ChildTask.SINCE:
        if cidr or trainers_max(state, settings) > 1:
            is_shared = cidr or diloco_machines_max(state, settings) > 1
            effect = "train alone" if is_shared else "train no larger net beside the loop"
            text = f"until the upgrade is finalized, upgraded nodes {effect}"
            yield Condition(
                type=ConditionType.SHARED_TRAINING_DEGRADED,
                message=text,
                remedy=f"upgrade all nodes, then run `{FINALIZE_COMMAND}`",
            )
        return
    if cidr is None:
        return
    network = DdpNetwork(state, settings)
    own = (member for member in state.members.values() if not member.is_guest)
    if sum(not network.exclusion_reason(member) or now - member.joined_at < REPORT_S for member in own) < 2:
        text = f"torch.distributed is not in use: fewer than two of your own machines report an address in {cidr}"
        yield Condition(
            type=ConditionType.SHARED_TRAINING_DEGRADED,
            message=text,
            remedy="compare training.trusted_network with `ip address` on each machine",
        )
    elif network.slow_gpu_models:
        hardware = ", ".join(sorted(model or "CPUs" for model in network.slow_gpu_models))
        text = f"a training run with helpers on {hardware} was slower than on one machine"
        remedy = f"use a faster network or equal machines; the cluster tries again after {SLOW_PAUSE_S / 3600:g} hours"
        yield Condition(type=ConditionType.SHARED_TRAINING_DEGRADED, message=text, remedy=remedy)
