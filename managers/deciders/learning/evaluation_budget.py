"""Spaces gauntlets, ratings and canaries so that they leave most of the time to learning; pure.

A game with a core of its own learns while it waits, so a pause after each match is enough. Where games take turns on
the cores, a game may learn nothing during a pause. Its next gauntlet then also waits for its own selfplay and training.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from itertools import islice
from math import ceil

from managers.deciders.scheduling.cpu_trainers import count_working_cores
from managers.deciders.scheduling.job_resources import LARGE_BOARDS
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import Job
from managers.state.records.tasks import GauntletOptions
from ringrift_core.config.schema import Settings
from ringrift_core.evaluation.gate.thresholds import GAMES_MIN
from ringrift_core.game.config_key import ConfigKey

FIRST_CHAMPION_SHARE = 0.5  # minimum time share of gauntlets until there is a champion, for which everybody waits
FULL_TIME_SHARE = 1.0  # the share with which every candidate has a gauntlet at once
COOLDOWN_S_MAX = 1800.0  # longest pause after a gauntlet, which may have taken hours because its node was lost
MATCH_KINDS = ("gauntlet", "part", "rating")
LEARNING_KINDS = ("selfplay", "training")
MATCH_S_MAX = 3600.0  # a longer job counts as this long, because its machine may have slept
RECENT_JOBS = 200  # finished jobs of each kind that are counted
# A short gauntlet costs as much as this many selfplay games for each of `evaluation.games`: it has four matchups, and
# searches four times as deeply.
GAUNTLET_COST_GAMES = 16
LARGE_BOARD_GAMES_MAX = 256  # enough to prove a win rate of about 60 % with two players
CANARY_SHARE = 0.05  # of a game's cores
CANARY_INTERVAL_S_MAX = 86_400.0


@dataclass(frozen=True, slots=True)
class LearningOwed:
    """What a game must still learn before its next gauntlet."""

    games: int = 0  # of selfplay, before the first gauntlet
    core_s: float = 0.0  # of selfplay and training, before a later one


def gauntlet_time_share(state: ClusterState, game: str, share: float) -> float:
    """The share of the time that gauntlets may take: `share`, or at least FIRST_CHAMPION_SHARE without a champion."""
    return max(share, FIRST_CHAMPION_SHARE) if state.learner(game).champion is None else share


def gauntlet_cooldown_s(state: ClusterState, game: str, share: float, now: float) -> float:
    """Seconds until the next gauntlet may begin, so that gauntlets and ratings take at most `share` of the time."""
    if share >= FULL_TIME_SHARE:
        return 0.0
    jobs = []  # the latest gauntlet and the ratings after it
    for job in reversed(state.jobs.finished.values()):
        if job.kind in {"gauntlet", "rating"} and job.game == game:
            jobs.append(job)
            if job.kind == "gauntlet":
                break
    return evaluation_cooldown_s(reversed(jobs), share, now)


def evaluation_cooldown_s(jobs: Iterable[Job], share: float, now: float) -> float:
    """Return the seconds to wait so that `jobs` have taken only `share` of the time. Pass the oldest job first."""
    free_at = 0.0
    for job in jobs:
        if job.started_at is not None and job.ended_at is not None:
            took_s = job.ended_at - job.started_at
            pause_s = min(COOLDOWN_S_MAX, (1 / share - 1) * took_s)
            # A job that began during the pause of the one before it postpones the rest of that pause.
            free_at = max(free_at, job.started_at) + took_s + pause_s
    return max(0.0, free_at - now)


def is_short_of_cores(state: ClusterState, settings: Settings) -> bool:
    """Whether games take turns on the cores. Never so in a rental, whose proof and spending rules wait for verdicts."""
    return 0 < _cores_per_game(state, settings) < 1 and not any(member.is_rented for member in state.members.values())


def limit_gauntlet_games(
    state: ClusterState, settings: Settings, game: str, options: GauntletOptions
) -> GauntletOptions:
    """Lower the default cap on games where a candidate that is barely stronger would keep a scarce core for hours."""
    is_large = ConfigKey.parse(game).board_type in LARGE_BOARDS
    has_default_limits = options.games_max is None and (options.games or 0) <= GAMES_MIN
    if is_large and has_default_limits and is_short_of_cores(state, settings):
        return options.model_copy(update={"games_max": LARGE_BOARD_GAMES_MAX})
    return options


def describe_learning_owed(state: ClusterState, settings: Settings, game: str, now: float) -> str:
    """Describe what a game must learn before its next gauntlet, or return "" if nothing."""
    owed = compute_learning_owed(state, settings, game, now)
    if owed.games:
        return f"{owed.games:,} more selfplay games"
    return f"{ceil(owed.core_s / 60)} more core-minutes of selfplay and training" if owed.core_s else ""


def compute_learning_owed(state: ClusterState, settings: Settings, game: str, now: float) -> LearningOwed:
    """Compute what a game must learn before its next gauntlet. One with a core of its own owes nothing."""
    if not is_short_of_cores(state, settings):
        return LearningOwed()
    learner = state.learner(game)
    learning_per_match = 1 / gauntlet_time_share(state, game, settings.evaluation.time_share) - 1

    # The first gauntlet against an imported champion is paid in advance, or all games would begin with one.
    if learner.champion is not None and not any(state.jobs.finished_for_game(game, "gauntlet")):
        needed_games = round(learning_per_match * GAUNTLET_COST_GAMES * settings.evaluation.games)
        return LearningOwed(games=max(0, needed_games - learner.total_data.games))

    # Matches add to the debt, and later learning pays it off. Earlier learning earns no credit.
    owed_s = 0.0
    for job in _recent_jobs(state, game, now):
        took_s = (job.ended_at or now) - (job.started_at or now)
        if job.kind in MATCH_KINDS:
            owed_s += learning_per_match * job.cores * min(MATCH_S_MAX, took_s)
        else:
            owed_s = max(0.0, owed_s - job.cores * took_s)
    return LearningOwed(core_s=owed_s)


def canary_interval_s(state: ClusterState, settings: Settings, game: str) -> float:
    """Return the time from queueing one canary to the next. The default is extended where canaries are slow."""
    interval_s = settings.evaluation.shadow_interval_seconds
    is_set_by_user = "shadow_interval_seconds" in settings.evaluation.model_fields_set
    canary_cores = CANARY_SHARE * _cores_per_game(state, settings)
    job = next(state.jobs.finished_for_game(game, "canary"), None)
    if is_set_by_user or not canary_cores or job is None or job.started_at is None or job.ended_at is None:
        return interval_s
    took_s = job.ended_at - job.started_at
    return max(interval_s, min(CANARY_INTERVAL_S_MAX, took_s / canary_cores))


def _cores_per_game(state: ClusterState, settings: Settings) -> float:
    return count_working_cores(state) / max(1, len(settings.active_games))


def _recent_jobs(state: ClusterState, game: str, now: float) -> list[Job]:
    """List a game's started matches and learning jobs in the order of their ends, with the running ones last."""
    jobs: list[Job] = []
    known_since = 0.0  # earlier jobs are left out, because not all kinds are listed that far back
    for kind in (*MATCH_KINDS, *LEARNING_KINDS):
        finished = list(islice(state.jobs.finished_for_game(game, kind), RECENT_JOBS))
        if len(finished) == RECENT_JOBS:
            known_since = max(known_since, finished[-1].ended_at or now)
        jobs += [*finished, *state.jobs.active_for_game(game, kind)]
    started = (job for job in jobs if job.started_at is not None and (job.ended_at or now) >= known_since)
    return sorted(started, key=lambda job: job.ended_at or now)
