"""Adds up the cores that jobs have held, by game and kind of work, since the state forgets old jobs and attempts."""

from collections.abc import Iterable

from managers.state.cluster_state import ClusterState, StateTransition, TransitionKind
from managers.state.records.jobs import Job
from managers.state.records.learners import Learner
from ringrift_core.units import HOUR_S

WORK_BY_JOB_KIND = {
    "selfplay": "selfplay",
    "training": "training",
    "helper": "training",
    "rival": "training",
    "gauntlet": "tests",
    "part": "tests",
    "canary": "tests",
    "rating": "tests",
    "trial": "experiments",
}
# A lost attempt is left out: its node may have been down for days before the state learned of that.
ATTEMPT_ENDS = frozenset(
    {
        TransitionKind.JOB_SUCCEEDED,
        TransitionKind.JOB_FAILED,
        TransitionKind.JOB_RETRIED,
        TransitionKind.JOB_RELEASED,
        TransitionKind.JOB_CANCELLED,
    }
)


def add_compute_time(
    before: ClusterState, state: ClusterState, transitions: Iterable[StateTransition], now: float
) -> ClusterState:
    """Count the attempts that a command has ended. `before` is the state in which they were still running."""
    for transition in transitions:
        job = before.jobs.active.get(transition.job or "")
        if transition.what not in ATTEMPT_ENDS or job is None or not (core_s := measure_core_seconds(job, now)):
            continue
        learner = state.learner(job.game)
        work = WORK_BY_JOB_KIND[job.kind]
        core_seconds = {**learner.core_seconds, work: learner.core_seconds.get(work, 0) + core_s}
        learner = learner.model_copy(update={"core_seconds": core_seconds})
        state = state.model_copy(update={"learners": {**state.learners, job.game: learner}})
        if learner.history and learner.history[-1].job == job.id:
            learner = _stamp_latest_run(learner, state, now)
            state = state.model_copy(update={"learners": {**state.learners, job.game: learner}})
    return state


def measure_core_seconds(job: Job, now: float) -> int:
    """The cores of an active job, times the seconds for which its present attempt has run."""
    return 0 if job.started_at is None else round(job.cores * max(0.0, now - job.started_at))


def _stamp_latest_run(learner: Learner, state: ClusterState, now: float) -> Learner:
    """Record what the game has used by the end of its latest run, with its running jobs and without experiments."""
    running_s = sum(
        measure_core_seconds(job, now) for job in state.jobs.active_for_game(learner.game) if job.kind != "trial"
    )
    ended_s = sum(seconds for work, seconds in learner.core_seconds.items() if work != "experiments")
    run = learner.history[-1].model_copy(update={"core_hours": round((ended_s + running_s) / HOUR_S, 4)})
    return learner.model_copy(update={"history": (*learner.history[:-1], run)})
