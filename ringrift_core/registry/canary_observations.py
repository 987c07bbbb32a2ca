"""Observations of the production net (canary games, job reports, baselines), and their scores as arrays."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import lru_cache

import numpy as np

from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.elo_conversion import win_rate_after_drop
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.betting_bounds import FloatArray, mean_lower_bound
from ringrift_core.units import HOUR_S

DROP_TOLERANCE_ELO = 0.1  # precision of an estimated drop


@dataclass(frozen=True, slots=True)
class CanaryBlock:
    """A block of games of the production net against copies of one opponent: one opening, every rotation of seats."""

    model: str  # sha256 of the production net at that time
    at: datetime  # when its last game ended
    opponent: str  # sha256, or the name in its baseline
    won: int  # games that the net won; a block has as many games as the game has players


@dataclass(frozen=True, slots=True)
class JobReport:
    """How many games of one job with the production net failed.

    They may fail for a common reason, so a job counts as one observation.
    """

    model: str
    at: datetime
    games: int
    failed: int


@dataclass(frozen=True, slots=True)
class Baseline:
    """The result against one opponent that was measured when the net was promoted."""

    opponent: str
    blocks: tuple[int, ...]  # [P + 1] number of blocks in which the net won 0, 1, .. P games


@dataclass(frozen=True, slots=True)
class Observations:
    """The input of the rollback policy. Observations of nets other than `production` are ignored.

    Impossible values raise InvalidArgumentError.
    """

    key: ConfigKey
    production: str  # sha256
    # The sha256 of the net that a rollback would install. Unless it has a baseline, the production net is expected to
    # win 1 / players of the games against it.
    previous: str | None
    installed_at: datetime
    baselines: tuple[Baseline, ...] = ()
    blocks: tuple[CanaryBlock, ...] = ()
    jobs: tuple[JobReport, ...] = ()
    rollbacks: tuple[datetime, ...] = ()  # times of this configuration's automatic rollbacks, in any order

    def __post_init__(self) -> None:
        observed_times = [block.at for block in self.blocks] + [job.at for job in self.jobs]
        times = (self.installed_at, *self.rollbacks, *observed_times)
        if any(at.tzinfo is None for at in times):
            raise InvalidArgumentError("the time must include a time zone")

        known_opponents = {self.previous, *(baseline.opponent for baseline in self.baselines)}
        for block in self.blocks:
            if not 0 <= block.won <= self.key.players:
                raise InvalidArgumentError(
                    f"invalid canary result: a block of {self.key} games must have 0 to {self.key.players} won "
                    f"games, not {block.won}"
                )
            if block.opponent not in known_opponents:
                raise InvalidArgumentError(f"no baseline is known for the opponent {block.opponent[:80]!r}")

        for baseline in self.baselines:
            if len(baseline.blocks) != self.key.players + 1 or min(baseline.blocks) < 0 or not any(baseline.blocks):
                raise InvalidArgumentError(
                    f"the baseline for {baseline.opponent[:80]!r} has no valid block counts for {self.key}"
                )
        if any(not 0 <= job.failed <= job.games or not job.games for job in self.jobs):
            raise InvalidArgumentError(
                "a job must report at least one game, and no more failed games than games played"
            )


@dataclass(frozen=True, slots=True)
class CanaryScores:
    """Observations as arrays [n]."""

    hours: FloatArray  # time of each observation, counted from the install
    scores: FloatArray  # shares of games won (or not failed), 0 .. 1
    expected: FloatArray  # the same shares according to the baseline
    measured: FloatArray  # 1 where the baseline is the lower bound of a measurement, 0 where it is exact
    games: FloatArray  # number of games in each observation

    def in_time_range(self, start_h: float, end_h: float) -> "CanaryScores":
        """The observations later than `start_h` and not later than `end_h`."""
        mask = (self.hours > start_h) & (self.hours <= end_h)
        columns = self.hours, self.scores, self.expected, self.measured, self.games
        return CanaryScores(*(column[mask] for column in columns))


def canary_win_scores(observations: Observations, alpha: float) -> CanaryScores:
    """Score each canary block by its share of games won. The expected shares come from `baseline_win_rates`."""
    expected = baseline_win_rates(observations, alpha)
    measured_opponents = {baseline.opponent for baseline in observations.baselines}
    players = observations.key.players
    blocks = [block for block in observations.blocks if block.model == observations.production]
    return CanaryScores(
        hours=_hours_since_install(observations, [block.at for block in blocks]),
        scores=np.array([block.won / players for block in blocks], np.float64),
        expected=np.array([expected[block.opponent] for block in blocks], np.float64),
        measured=np.array([block.opponent in measured_opponents for block in blocks], np.float64),
        games=np.full(len(blocks), players, np.float64),
    )


def job_success_scores(observations: Observations) -> CanaryScores:
    """Score each job by its share of games that did not fail. The expected share is 1."""
    jobs = [job for job in observations.jobs if job.model == observations.production]
    return CanaryScores(
        hours=_hours_since_install(observations, [job.at for job in jobs]),
        scores=np.array([1 - job.failed / job.games for job in jobs], np.float64),
        expected=np.ones(len(jobs)),
        measured=np.zeros(len(jobs)),
        games=np.array([job.games for job in jobs], np.float64),
    )


def baseline_win_rates(observations: Observations, alpha: float) -> Mapping[str, float]:
    """The expected share of won games against each opponent.

    A measured baseline counts with its lower bound; the probability that any of these bounds is wrong is at most alpha.
    """
    shares = {} if observations.previous is None else {observations.previous: 1 / observations.key.players}
    for baseline in observations.baselines:
        shares[baseline.opponent] = _win_rate_lower_bound(tuple(baseline.blocks), alpha / len(observations.baselines))
    return shares


@lru_cache
def _win_rate_lower_bound(blocks: tuple[int, ...], alpha: float) -> float:
    """Cached, because the leader tests the same baselines throughout a reign."""
    return float(mean_lower_bound(blocks, alpha))


def estimated_drop_elo(scores: CanaryScores, most: float) -> float | None:
    """Find the drop in Elo, within -most .. most, that explains the mean score. Return None without scores."""
    if not len(scores.scores):
        return None
    low = -most
    high = most
    while high - low > DROP_TOLERANCE_ELO:
        middle = (low + high) / 2
        is_too_small = win_rate_after_drop(scores.expected, middle).mean() > scores.scores.mean()
        if is_too_small:
            low = middle
        else:
            high = middle
    return (low + high) / 2


def _hours_since_install(observations: Observations, times: Sequence[datetime]) -> FloatArray:
    return np.array([(at - observations.installed_at).total_seconds() / HOUR_S for at in times], np.float64)
