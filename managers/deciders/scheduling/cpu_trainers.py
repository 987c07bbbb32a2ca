"""How many cores train in a cluster without GPUs, and which nodes are kept for training; pure.

Selfplay spreads over any number of nodes, but each run waits for the one before it. So the trainer sets the pace, and
it must neither be short of cores nor wait behind a match.
"""

from collections.abc import Iterator

from managers.audit.trust import TrustPolicy
from managers.state.cluster_state import ClusterState
from managers.state.records.members import Member
from ringrift_core.config.schema import Settings

CORES_PER_TRAINER = 4  # one core in this many trains, which is about enough to draw each sample of the others twice
RUN_CORES_MAX = 4  # the most cores of a run whose benefit is measured


def count_training_cores(state: ClusterState) -> int:
    """Count the cores that training should have at all times. It is 0 in a small cluster, and in one with a GPU."""
    has_gpu = any(member.gpus for member in _working_members(state))
    return 0 if has_gpu else state.working_cores // CORES_PER_TRAINER


def count_idle_cores(state: ClusterState, settings: Settings) -> int:
    """Return the most cores that a node which may train can give to a new run."""
    trust = TrustPolicy.from_settings(settings)
    running = state.jobs.assigned_by_node()
    idle_cores = (
        member.cores - sum(job.cores for job in running.get(member.node, ()) if job.kind != "selfplay")
        for member in _working_members(state)
        if not trust.refusal_reason(member.origin, "training")
    )
    return max(idle_cores, default=0)


def find_dedicated_trainers(state: ClusterState, settings: Settings) -> set[str]:
    """Find the nodes that runs prefer and matches avoid: they train a game, and its runs need all their cores."""
    games = settings.active_games
    runs_wait_for_gauntlets = settings.evaluation.time_share >= 1
    run_cores = min(RUN_CORES_MAX, count_training_cores(state) // max(1, len(games)))
    if runs_wait_for_gauntlets or not run_cores:
        return set()

    trainers = set[str]()
    for game in games:
        run = next(state.jobs.finished_for_game(game, "training"), None)
        member = None if run is None else state.members.get(run.node or "")
        if member is not None and member.cores <= run_cores:
            trainers.add(member.node)
    return trainers


def _working_members(state: ClusterState) -> Iterator[Member]:
    return (member for member in state.members.values() if member.is_real and not member.draining)
