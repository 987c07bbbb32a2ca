"""The ratings on the old scale that gauntlets and canaries reported before schema 3, and the history of such runs."""

from collections.abc import Iterable

from managers.state.records.jobs import Job
from managers.state.records.learners import Learner
from managers.state.records.run_history import RUNS_MAX, RunHistory, RunRecord, build_run_record
from managers.state.records.tasks import AgentRating, TrainingOutcome, TrainingTask
from ringrift_core.evaluation.ratings.estimates import ELO_MAX


def replace_ratings(learner: Learner, ratings: tuple[AgentRating, ...], search: int, at: float) -> Learner:
    """Replace the old scale's ratings by newer ones, unless there are none or they are for an older search version."""
    if not ratings or search < learner.rated_search:
        return learner
    history = _apply_ratings(learner.history, ratings)
    rated = learner.model_copy(update={"ratings": ratings, "rated_at": at, "rated_search": search, "history": history})

    # If the search version has changed, record how much of the champion's Elo is due to that.
    before = learner.old_scale_rating(learner.champion)
    after = rated.old_scale_rating(learner.champion)
    if search == learner.rated_search or before is None or after is None:
        return rated
    return rated.model_copy(update={"search_gain": max(-ELO_MAX, min(ELO_MAX, after.elo - before.elo))})


def rebuild_history(finished: Iterable[Job], game: str) -> RunHistory:
    """Rebuild the history of runs from before state schema 2 out of finished jobs, which lack training losses."""
    runs = list[RunRecord]()
    ratings = list[AgentRating]()
    for job in finished:
        if job.game == game:
            if isinstance(job.task, TrainingTask) and isinstance(job.outcome, TrainingOutcome):
                runs.append(build_run_record(runs[-1] if runs else None, job, ()))
            ratings += getattr(job.outcome, "ratings", ())
    stride = len(runs) // (RUNS_MAX - 1) + 1
    return _apply_ratings((*runs[:-1:stride], *runs[-1:]), ratings)


def _apply_ratings(history: RunHistory, ratings: Iterable[AgentRating]) -> RunHistory:
    """Give each rated net its rating at the highest simulation count; the others keep theirs."""
    changes = {
        rating.sha256: {"elo": rating.elo, "elo_margin": rating.margin}
        for rating in sorted(ratings, key=lambda rating: rating.sims or 0)
    }
    return tuple(run.model_copy(update=changes[run.sha256]) if run.sha256 in changes else run for run in history)
