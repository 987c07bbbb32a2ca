"""Counts what happened to each configuration over all time, since the state forgets old jobs, nets and reigns.

Names are `training.STATUS` (succeeded, failed, cancelled, lost), `verdict.VERDICT` (passed, failed, undecided),
`promotion.HOW` (gate, manual, bundled) and `rollback.TRIGGER` (manual, auto_elo, auto_error).
"""

from managers.state.cluster_state import ClusterState, StateTransition, TransitionKind
from managers.state.records.learners import Learner
from managers.state.records.tasks import GauntletOutcome, is_dry_run_gauntlet


def increment_lifetime_counts(state: ClusterState, transitions: tuple[StateTransition, ...]) -> ClusterState:
    """Add a command's transitions to the counters of their configurations."""
    for transition in transitions:
        if transition.game is None:
            continue
        learner = state.learner(transition.game)
        name = _counter_name(state, learner, transition)
        if name is not None:
            learner = learner.model_copy(update={"tally": {**learner.tally, name: learner.tally.get(name, 0) + 1}})
            state = state.model_copy(update={"learners": {**state.learners, learner.game: learner}})
    return state


def count_promotions(learner: Learner) -> int:
    """How many promotions there have been, including those that were rolled back. The bundled net is left out."""
    return learner.tally.get("promotion.gate", 0) + learner.tally.get("promotion.manual", 0)


def _counter_name(state: ClusterState, learner: Learner, transition: StateTransition) -> str | None:
    if transition.what is TransitionKind.CHAMPION_PROMOTED and learner.current_reign is not None:
        return f"promotion.{learner.current_reign.kind}"
    if transition.what is TransitionKind.CHAMPION_ROLLED_BACK and learner.rollbacks:
        return f"rollback.{learner.rollbacks[-1].trigger}"
    job = state.jobs.finished.get(transition.job or "")  # a finished job has no transitions after the one that ended it
    if job is None or not transition.what.startswith("job_") or is_dry_run_gauntlet(job.task):
        return None
    if job.kind == "training":
        return f"training.{job.status}"
    return f"verdict.{job.outcome.verdict}" if isinstance(job.outcome, GauntletOutcome) else None
