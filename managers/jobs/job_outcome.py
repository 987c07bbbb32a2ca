"""Turns the last report of a job into its outcome; a malformed report makes the job fail."""

from collections.abc import Mapping

from pydantic import ValidationError

from managers.state.bounds import BOUNDS
from managers.state.jobs import Job
from managers.state.tasks import (
    AgentRating,
    CanaryBlocks,
    CanaryOutcome,
    CanaryTask,
    GauntletOutcome,
    GauntletRow,
    GauntletTask,
    HelperTask,
    JobOutcome,
    PartOutcome,
    PartTask,
    RivalOutcome,
    RivalTask,
    SelfplayOutcome,
    SelfplayTask,
    TrainingOutcome,
    TrainingTask,
    TrialOutcome,
    TrialTask,
)
from ringrift_core.errors import InvariantError

RATINGS_MAX = int(BOUNDS["ratings"])  # of the strongest agents
Report = Mapping[str, object]


def outcome_of(job: Job, done: Report) -> JobOutcome:
    """The outcome in a `done` report; InvariantError when the report is malformed."""
    try:
        return _outcome(job, dict(done))
    except (ValidationError, LookupError, TypeError, ValueError) as error:
        raise InvariantError(f"{job.id} reported an invalid result: {str(error).splitlines()[0]}") from error


def _outcome(job: Job, done: dict[str, object]) -> JobOutcome:
    match job.task:
        case SelfplayTask():
            return SelfplayOutcome.model_validate({"games": done["written_games"], "rows": done["written_samples"]})
        case TrainingTask():
            names = ("size_bytes", "arch", "version", "samples_total", "rows", "evaluations", "steps")
            form = {name: done[name] for name in names}
            return TrainingOutcome.model_validate({**form, "candidate": done["sha256"], "losses": done["validation"]})
        case RivalTask():
            return RivalOutcome.model_validate({"steps": done["steps"]})
        case HelperTask():
            raise ValueError("a helper runs until it is stopped")
        case GauntletTask():
            form = {name: done[name] for name in ("result", "verdict", "reason")}
            rows = [GauntletRow.model_validate(_only(row, GauntletRow)) for row in _list(done["rows"])]
            return GauntletOutcome.model_validate({**form, "rows": rows, "ratings": _ratings(done)})
        case PartTask():
            return PartOutcome.model_validate({name: done[name] for name in ("sha256", "games")})
        case TrialTask():
            return TrialOutcome.model_validate({name: done[name] for name in ("counts", "diverged")})
        case CanaryTask():
            blocks = [CanaryBlocks.model_validate(_only(it, CanaryBlocks)) for it in _list(done["blocks"])]
            return CanaryOutcome.model_validate({"blocks": blocks, "ratings": _ratings(done)})


def _ratings(done: dict[str, object]) -> list[AgentRating]:
    """The ratings of agents that wins in both directions connect with the anchor; the others are mere guesses."""
    found = [dict(it) for it in _list(done["ratings"])]
    known = [AgentRating.model_validate(_only(it, AgentRating)) for it in found if it.get("link") == "measured"]
    return known[:RATINGS_MAX]


def _only(report: Report, record: type[GauntletRow | CanaryBlocks | AgentRating]) -> dict[str, object]:
    """The fields of a report that a record has."""
    return {name: value for name, value in report.items() if name in record.model_fields}


def _list(value: object) -> list[Report]:
    if not isinstance(value, list) or not all(isinstance(it, dict) for it in value):
        raise TypeError("invalid job report: expected a list of objects")
    return value
