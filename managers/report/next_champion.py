"""Reports the stage of a configuration's next champion: games, training, gauntlet or passed; pure."""

from collections.abc import Mapping

from managers.jobs.job_progress import format_compiling
from managers.report.milestones import EtaEstimator
from managers.report.status_records import CandidateStage
from managers.report.words import upper_first
from managers.state.jobs import Job
from managers.state.learners import Learner, NetStatus
from managers.state.tasks import GauntletTask, is_dry_run


def candidate_stage(
    eta: EtaEstimator, game: str, new_games: int, games_wanted: int, progress: Mapping[str, str]
) -> CandidateStage:
    """The furthest step that a candidate has reached; `progress` describes the running jobs, by id."""
    learner, jobs = eta.state.learner(game), eta.state.jobs
    passed = [it for it in learner.nets.values() if it.status is NetStatus.PASSED and it.against == learner.champion]
    if passed:
        return CandidateStage(number=3, share=None, text=f"v{passed[-1].version} has passed its gauntlet")
    gauntlets = (job for job in jobs.for_game(game, "gauntlet") if not is_dry_run(job.task))
    if (gauntlet := next(gauntlets, None)) is not None:
        text = _describe_job_progress(f"Testing {_candidate_label(learner, gauntlet)}", gauntlet, progress)
        return CandidateStage(number=2, share=_done_share(eta, gauntlet), text=text, job=gauntlet.id)
    if (training := next(iter(jobs.for_game(game, "training")), None)) is not None:
        text = _describe_job_progress("Training a candidate", training, progress)
        return CandidateStage(number=1, share=_done_share(eta, training), text=text, job=training.id)
    if not new_games and (compiled := eta.compiled_share(game)) is not None:
        return CandidateStage(number=0, share=0.0, text=upper_first(format_compiling(compiled)))
    share = min(1.0, max(0.0, new_games / games_wanted)) if games_wanted else 1.0
    return CandidateStage(number=0, share=share, text=f"{new_games:,} of {games_wanted:,} new games")


def _candidate_label(learner: Learner, job: Job) -> str:
    net = learner.nets.get(job.task.candidate) if isinstance(job.task, GauntletTask) else None
    return "a candidate" if net is None else f"v{net.version}"


def _describe_job_progress(what: str, job: Job, progress: Mapping[str, str]) -> str:
    if job.started_at is None:
        return f"{what}: waiting for a free machine"
    state = progress.get(job.id, "")
    return f"{what}: {state}" if state else what


def _done_share(eta: EtaEstimator, job: Job) -> float | None:
    """The share of a job's work that is done; None while its node has not measured it."""
    return 0.0 if job.started_at is None else eta.job_gauge(job).share
