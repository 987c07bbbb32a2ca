"""How many training runs there are at a time, how many machines may train, and which help by DiLoCo; pure."""

from collections.abc import Collection
from math import ceil

from managers.audit.trust import TrustPolicy
from managers.deciders.learning.traffic_budgets import affordable_helpers, min_new_net_interval_s
from managers.deciders.scheduling.cpu_trainers import count_training_cores
from managers.deciders.scheduling.job_resources import job_devices_max
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.members import Member
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import MACHINES_MAX

# One GPU in this many may train. Drawing a sample costs less than searching it, so the others keep that one busy.
GPUS_PER_SHARE = 5
# One trainer and the most players that were measured to speed it up (docs/design/training.md#evidence).
# The measurement used CPUs; the same ratio is assumed for GPUs.
GPUS_PER_TRAINER = 16
GUEST_GPUS_MAX = 8  # at most this many GPUs of a guest count, whatever it claims
RUN_S = 300.0  # a run that takes longer than this is slow
# A run gets one machine for each such period of work; with much less, a helper would spend most of its time starting.
SHARE_S = 90.0


def mark_silent_as_draining(state: ClusterState, silent: Collection[str]) -> ClusterState:
    """Mark silent members as draining, so that runs are not sized for machines that may be dead."""
    lost = {node: state.members[node].model_copy(update={"draining": True}) for node in silent if node in state.members}
    return state.model_copy(update={"members": state.members | lost}) if lost else state


def gpu_counts_per_trainer(state: ClusterState, settings: Settings) -> list[int]:
    """The number of GPUs of each machine that may train."""
    return [
        min(member.gpus, GUEST_GPUS_MAX) if member.is_guest else member.gpus
        for member in _eligible_trainers(state, settings)
    ]


def gpu_trainers(state: ClusterState, settings: Settings) -> list[Member]:
    """The members with GPUs that may train."""
    return [member for member in _eligible_trainers(state, settings) if member.gpus]


def concurrent_runs_max(state: ClusterState, settings: Settings) -> int:
    """How many configurations may train at the same time. Any GPU trains instead of playing when a run is due."""
    if settings.training.max_concurrent_jobs != "auto":
        return settings.training.max_concurrent_jobs
    games = len(settings.active_games)
    if games == 1:
        return 1
    runs = count_training_cores(state) or sum(gpu_counts_per_trainer(state, settings))
    return max(1, min(games, runs))


def diloco_machines_max(state: ClusterState, settings: Settings, devices: int = 1) -> int:
    """How many machines may share a run by DiLoCo, with this many GPUs on each; 1 unless DiLoCo is requested."""
    return trainers_max(state, settings, devices) if settings.training.allows_diloco else 1


def trainers_max(state: ClusterState, settings: Settings, devices: int = 1) -> int:
    """How many machines selfplay can spare for training one configuration, whether or not they can share a run."""
    gpus = gpu_counts_per_trainer(state, settings)
    if settings.training.machines != "auto":
        return max(1, min(settings.training.machines, len(gpus)))
    runs = active_run_count(state, settings)
    gpus_per_machine = min(devices, max(gpus, default=1))
    return max(1, min(MACHINES_MAX, len(gpus), sum(gpus) // (GPUS_PER_SHARE * gpus_per_machine * runs)))


def diloco_group_size(state: ClusterState, settings: Settings, job: Job, alone_s: float) -> int:
    """Choose how many machines share a run by DiLoCo. Its own node alone would need `alone_s` seconds."""
    machines_max = diloco_machines_max(state, settings, job_devices_max(job.task))
    if machines_max == 1 or settings.training.machines != "auto":
        return machines_max

    # Size the group by the amount of work, within the traffic budget for exchanging weights.
    learner = state.learner(job.game)
    runs = active_run_count(state, settings)
    net = learner.nets.get(learner.player or "")
    wanted_machines = max(1, min(machines_max, ceil(alone_s / SHARE_S)))
    run_s = max(min_new_net_interval_s(state, job.game), min(alone_s, RUN_S))
    return min(wanted_machines, 1 + affordable_helpers(state, 0 if net is None else net.size_bytes, run_s, runs))


def rank_helper_nodes(state: ClusterState, settings: Settings, job: Job) -> list[str]:
    """The nodes that may help with a run, the best first; the order is stable, so they can reuse their shards."""
    busy = {other.node for other in state.jobs.active.values() if other.kind == "training"}
    devices = job_devices_max(job.task)
    candidates = [member for member in _eligible_trainers(state, settings) if member.node not in busy]
    candidates.sort(
        key=lambda member: (-min(devices, member.gpus), member.is_guest, derive_seed(f"{job.game}/{member.node}", 0))
    )
    return [member.node for member in candidates]


def active_run_count(state: ClusterState, settings: Settings) -> int:
    """The number of runs that share the machines; at least one, as a run can outlast the pause of all games."""
    return max(1, min(concurrent_runs_max(state, settings), len(settings.active_games)))


def _eligible_trainers(state: ClusterState, settings: Settings) -> list[Member]:
    """The members that may train; those without a GPU only if a person has set the number of machines."""
    trust = TrustPolicy.from_settings(settings)
    needs_gpu = settings.training.machines == "auto"
    candidates = (member for member in state.members.values() if member.cores and (member.gpus or not needs_gpu))
    return [
        member
        for member in candidates
        if member.is_real and not member.draining and not trust.refusal_reason(member.origin, "training")
    ]
