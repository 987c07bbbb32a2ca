"""LiveCurves: games, loss and the win rate against the heuristic of one configuration over time; pure.

Finished training runs and gauntlets come from the replicated state. What changes from second to second is sampled by
each node since its start, at a decreasing rate, so that a curve has at most POINTS_MAX points.
"""

from collections.abc import Iterator

from managers.report.learning.gate_reports import win_rate_thresholds
from managers.report.status_records import GameStatus, JobStatusRow
from managers.state.cluster_state import ClusterState
from managers.state.records.base import StateRecord
from managers.state.records.tasks import GauntletOptions, GauntletOutcome, GauntletTask, TrainingOutcome, TrainingTask

POINTS_MAX = 120  # the limit on samples; the dashboard polls them every few seconds
RESULTS_MAX = 60  # the curves show this many of the latest training runs, and as many gauntlets
EVERY_S = 4.0  # the initial time between two samples


class CurveSample(StateRecord):
    """A configuration at one moment; None: not measured then."""

    at: int  # unix seconds
    games: int  # all games so far, including those that running jobs have not saved yet
    games_per_h: int | None = None
    loss: float | None = None  # the loss of the training run that was in progress
    heuristic_share: float | None = None  # the win rate so far in the gauntlet that was in progress


class TrainingPoint(StateRecord):
    """A finished training."""

    at: int
    sha256: str
    version: int
    games: int  # the games that had been played when the run was queued
    queued_at: int
    loss: float | None  # the validation loss


class HeuristicWinRatePoint(StateRecord):
    """The games of a finished gauntlet against the heuristic."""

    at: int
    sha256: str
    version: int | None
    share: float
    low: float  # 95 % interval
    high: float


class LiveCurves(StateRecord):
    """How a configuration has developed; each list has the oldest first."""

    game: str
    samples: tuple[CurveSample, ...]
    trainings: tuple[TrainingPoint, ...]
    gauntlets: tuple[HeuristicWinRatePoint, ...]
    heuristic_needed: float | None  # the share that a candidate must exceed


class CurveSampler:
    """Keeps the samples of one configuration."""

    def __init__(self) -> None:
        self.samples: tuple[CurveSample, ...] = ()
        self._every_s = EVERY_S

    def record(self, at: float, game: GameStatus, jobs: tuple[JobStatusRow, ...]) -> None:
        """Take a sample if one is due. `jobs` may include the active jobs of other games."""
        if self.samples and at - self.samples[-1].at < self._every_s:
            return

        game_jobs = [job for job in jobs if job.game == game.game]
        loss = next((job.loss for job in game_jobs if job.loss is not None), None)
        share = next((job.heuristic_share for job in game_jobs if job.heuristic_share is not None), None)
        sample = CurveSample(
            at=int(at),
            games=game.games + game.unsaved_games,
            games_per_h=None if game.games_per_h is None else round(game.games_per_h),
            loss=None if loss is None else round(loss, 3),
            heuristic_share=None if share is None else round(share, 3),
        )

        # At the limit, drop every second sample and halve the sampling rate.
        if len(self.samples) >= POINTS_MAX:
            self.samples = self.samples[::2]
            self._every_s *= 2
        self.samples = (*self.samples, sample)


def build_live_curves(
    state: ClusterState, game: str, samples: tuple[CurveSample, ...], gate: GauntletOptions
) -> LiveCurves:
    """Build the live curves of a game. It scans all finished jobs, so call it in a thread."""
    points = list(_finished_job_points(state, game))
    return LiveCurves(
        game=game,
        samples=samples,
        trainings=tuple(point for point in points if isinstance(point, TrainingPoint))[-RESULTS_MAX:],
        gauntlets=tuple(point for point in points if isinstance(point, HeuristicWinRatePoint))[-RESULTS_MAX:],
        heuristic_needed=win_rate_thresholds(game, gate).get("heuristic"),
    )


def _finished_job_points(state: ClusterState, game: str) -> Iterator[TrainingPoint | HeuristicWinRatePoint]:
    for job in state.jobs.finished.values():
        if job.game != game:
            continue
        at = int(job.ended_at or job.queued_at)
        match job.task, job.outcome:
            case TrainingTask() as task, TrainingOutcome() as outcome:
                loss = outcome.losses.get("total")
                yield TrainingPoint(
                    at=at,
                    sha256=outcome.candidate,
                    version=outcome.version,
                    games=task.games_made,
                    queued_at=int(job.queued_at),
                    loss=None if loss is None else round(loss, 3),
                )
            case GauntletTask() as task, GauntletOutcome() as outcome:
                version = state.learner(game).net_version(task.candidate)
                for matchup in (row for row in outcome.rows if row.opponent == "heuristic"):
                    shares = {name: round(getattr(matchup, name), 3) for name in ("share", "low", "high")}
                    yield HeuristicWinRatePoint(at=at, sha256=task.candidate, version=version, **shares)
