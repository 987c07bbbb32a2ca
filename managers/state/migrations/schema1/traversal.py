"""Applies a conversion to all jobs, learners or nets of a state, and keeps their order."""

from collections.abc import Callable

from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.learners import Learner, NetRecord


def map_jobs(state: ClusterState, convert: Callable[[Job], Job]) -> ClusterState:
    """Convert the active and the finished jobs."""
    active = {name: convert(job) for name, job in state.jobs.active.items()}
    finished = {name: convert(job) for name, job in state.jobs.finished.items()}
    return state.model_copy(update={"jobs": state.jobs.model_copy(update={"active": active, "finished": finished})})


def map_learners(state: ClusterState, convert: Callable[[Learner], Learner]) -> ClusterState:
    """Convert the learner of each game."""
    return state.model_copy(update={"learners": {game: convert(learner) for game, learner in state.learners.items()}})


def map_nets(state: ClusterState, convert: Callable[[NetRecord, str], NetRecord]) -> ClusterState:
    """Convert all nets; `convert` also gets the net's game."""

    def convert_learner(learner: Learner) -> Learner:
        nets = {sha256: convert(net, learner.game) for sha256, net in learner.nets.items()}
        return learner.model_copy(update={"nets": nets})

    return map_learners(state, convert_learner)
