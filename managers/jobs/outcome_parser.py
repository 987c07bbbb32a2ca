"""Turns the last report of a job into its outcome; a malformed report makes the job fail."""

import asyncio
import logging
from collections.abc import Mapping
from pathlib import Path

from pydantic import BaseModel, ValidationError

from managers.state.commands import Complete
from managers.state.records import tasks
from managers.state.records.jobs import Job
from managers.state.records.ladder_ratings import RatingOutcome, RatingTask
from managers.state.records.run_history import LOSSES, RUN_SAMPLES_MAX, LossCurve, LossSample
from ringrift_core.errors import InvariantError, StorageError
from ringrift_core.evaluation.gate.roles import ABLATIONS
from ringrift_core.training.run_files.loss_curve import read_loss_curve

EXPERIMENT_CURVES_MAX = 9  # every node stores the state, so it has only this many loss curves of an experiment
Report = Mapping[str, object]

logger = logging.getLogger(__name__)


async def build_complete_command(job: Job, done: Report) -> Complete:
    """Build the command that completes a job, from its last report and the files in its folder.

    Raises InvariantError if the report is malformed.
    """
    outcome = parse_outcome(job, done)
    if isinstance(job.task, tasks.TrialTask):
        curves = await asyncio.to_thread(_read_trial_curves, job.task, done)
        outcome = outcome.model_copy(update={"curves": curves})
    curve: LossCurve = ()
    if job.kind == "training" and "candidate" in done:
        curve = await asyncio.to_thread(_read_loss_curve, Path(str(done["candidate"])).parent)
    return Complete(job=job.id, fence=job.fence, outcome=outcome, curve=curve)


def _read_trial_curves(task: tasks.TrialTask, done: Report) -> tuple[tasks.TrialCurve, ...]:
    """Read the losses of each arm of a trial, unless the earlier trials use up EXPERIMENT_CURVES_MAX."""
    run_folders = done.get("runs")
    if not isinstance(run_folders, list) or (task.number + 1) * len(run_folders) > EXPERIMENT_CURVES_MAX:
        return ()
    curves = []
    for run_folder in run_folders:
        points = []
        for sample in _read_loss_curve(Path(str(run_folder)), tasks.TRIAL_POINTS_MAX):
            losses = {name: round(getattr(sample, name), 4) for name in LOSSES}
            points.append(tasks.TrialLossPoint(step=sample.step, **losses))
        curves.append(tuple(points))
    return tuple(curves)


def _read_loss_curve(run_folder: Path, points_max: int = RUN_SAMPLES_MAX) -> LossCurve:
    """Read a run's losses. An unreadable file gives an empty curve, since the net matters more than its curve."""
    try:
        return tuple(
            LossSample.model_validate(
                {"step": point.step, "learning_rate": point.learning_rate}
                | {name: point.loss.get(name) for name in LOSSES}
            )
            for point in read_loss_curve(run_folder, points_max, with_validation=False)
        )
    except (StorageError, ValidationError) as error:
        logger.warning("the learning curves will lack the training losses in %s: %s", run_folder, error)
        return ()


def parse_outcome(job: Job, done: Report) -> tasks.JobOutcome:
    """Return the outcome in a `done` report. Raises InvariantError if the report is malformed."""
    try:
        return _build_outcome(job, dict(done))
    except (ValidationError, LookupError, TypeError, ValueError) as error:
        raise InvariantError(f"{job.id} reported an invalid result: {str(error).splitlines()[0]}") from error


def _build_outcome(job: Job, done: dict[str, object]) -> tasks.JobOutcome:
    match job.task:
        case tasks.SelfplayTask():
            counts = {"games": done["written_games"], "rows": done["written_samples"]}
            return tasks.SelfplayOutcome.model_validate(counts)
        case tasks.TrainingTask():
            names = ("size_bytes", "arch", "version", "samples_total", "rows", "evaluations", "steps")
            fields = {name: done[name] for name in names} | {"candidate": done["sha256"], "losses": done["validation"]}
            return tasks.TrainingOutcome.model_validate(fields)
        case tasks.RivalTrainingTask():
            raise ValueError("a rival job is never started")
        case tasks.TrainingHelperTask():
            raise ValueError("a helper runs until it is stopped")
        case tasks.GauntletTask():
            return _parse_gauntlet(done)
        case RatingTask():
            return _parse_record(done, RatingOutcome)
        case tasks.GauntletPartTask():
            return tasks.GauntletPartOutcome.model_validate({name: done[name] for name in ("sha256", "games")})
        case tasks.TrialTask():
            return tasks.TrialOutcome.model_validate({name: done[name] for name in ("counts", "diverged")})
        case tasks.CanaryTask():
            blocks = [_parse_record(entry, tasks.CanaryBlocks) for entry in _require_dicts(done["blocks"])]
            return tasks.CanaryOutcome.model_validate({"blocks": blocks})


def _parse_gauntlet(done: dict[str, object]) -> tasks.GauntletOutcome:
    fields = {name: done[name] for name in ("result", "verdict", "reason")}
    rows = _require_dicts(done["rows"])
    matchups = [_parse_record(row, tasks.GauntletMatchup) for row in rows if row["opponent"] not in ABLATIONS]
    fields["ablations"] = [_parse_record(row, tasks.AblationResult) for row in rows if row["opponent"] in ABLATIONS]

    # A net that fails against a baseline has met the champion only in the qualification.
    shares: list[object] = [matchup.share for matchup in matchups if matchup.opponent == "champion"]
    qualification = done.get("qualification")
    if isinstance(qualification, dict):
        shares.append(qualification["share"])
    if shares:
        fields["champion_share"] = shares[0]
    return tasks.GauntletOutcome.model_validate({**fields, "rows": matchups})


def _parse_record[Record: BaseModel](report: Report, record: type[Record]) -> Record:
    """Validate those fields of a report that the record has."""
    return record.model_validate({name: value for name, value in report.items() if name in record.model_fields})


def _require_dicts(value: object) -> list[Report]:
    if not isinstance(value, list) or not all(isinstance(entry, dict) for entry in value):
        raise TypeError("invalid job report: expected a list of objects")
    return value
