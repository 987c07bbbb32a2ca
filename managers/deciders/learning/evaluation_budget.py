"""Spaces gauntlets, ratings and canaries so that they leave most of the time to learning; pure.

The plan says when a test is due (recipe.py), and `evaluation.time_share` caps that in two ways. A pause follows each
match. And since games may take turns on the cores, a game's own selfplay and training must pay for its matches.
Neither applies in a cluster with GPUs, where matches run on cores that learning does not need.
"""

from collections.abc import Iterable
from itertools import islice

from managers.deciders.learning.recipe import FULL_TIME_SHARE
from managers.state.cluster_state import ClusterState
from managers.state.records.adopted_nets import is_bundled_net
from managers.state.records.jobs import Job
from ringrift_core.config.schema import Settings

FIRST_CHAMPION_SHARE = 0.5  # minimum time share of gauntlets until there is a champion, for which everybody waits
# No pause follows this many gauntlets against the bundled net. The first ones test nets that have hardly changed, and
# so take long; a pause after them would delay the first champion more than all training does.
UNPAUSED_GAUNTLETS = 2
COOLDOWN_S_MAX = 1800.0  # longest pause after a gauntlet, which may have taken hours because its node was lost
MATCH_KINDS = ("gauntlet", "part", "rating")
LEARNING_KINDS = ("selfplay", "training")
MATCH_S_MAX = 3600.0  # a longer job counts as this long, because its machine may have slept
RECENT_JOBS = 200  # finished jobs of each kind that are counted
CANARY_SHARE = 0.05  # of a game's cores
CANARY_INTERVAL_S = 300.0
CANARY_INTERVAL_S_MAX = 86_400.0


def gauntlet_time_share(state: ClusterState, game: str, share: float) -> float:
    """The share of the time that gauntlets may take: `share`, or at least FIRST_CHAMPION_SHARE without a champion."""
    if state.working_gpus:
        return FULL_TIME_SHARE
    return max(share, FIRST_CHAMPION_SHARE) if state.learner(game).champion is None else share


def gauntlet_cooldown_s(state: ClusterState, game: str, share: float, now: float) -> float:
    """Seconds until the next gauntlet may begin, so that gauntlets and ratings take at most `share` of the time."""
    learner = state.learner(game)
    is_early = is_bundled_net(learner, learner.champion) and learner.judged <= UNPAUSED_GAUNTLETS
    if share >= FULL_TIME_SHARE or is_early:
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


def learning_owed_s(state: ClusterState, settings: Settings, game: str, now: float) -> float:
    """Return the core-seconds of selfplay and training that a game must have before its next gauntlet."""
    learning_per_match = 1 / gauntlet_time_share(state, game, settings.evaluation.time_share) - 1

    # Matches add to the debt, and later learning pays it off. Earlier learning earns no credit.
    owed_s = 0.0
    for job in _recent_jobs(state, game, now):
        took_s = (job.ended_at or now) - (job.started_at or now)
        if job.kind in MATCH_KINDS:
            owed_s += learning_per_match * job.cores * min(MATCH_S_MAX, took_s)
        else:
            owed_s = max(0.0, owed_s - job.cores * took_s)
    return owed_s


def canary_interval_s(state: ClusterState, settings: Settings, game: str) -> float:
    """Return the time from queueing one canary to the next. `auto` extends it where canaries are slow."""
    if settings.evaluation.shadow_interval_seconds != "auto":
        return settings.evaluation.shadow_interval_seconds
    canary_cores = CANARY_SHARE * state.working_cores / max(1, len(settings.active_games))
    job = next(state.jobs.finished_for_game(game, "canary"), None)
    if not canary_cores or job is None or job.started_at is None or job.ended_at is None:
        return CANARY_INTERVAL_S
    took_s = job.ended_at - job.started_at
    return max(CANARY_INTERVAL_S, min(CANARY_INTERVAL_S_MAX, took_s / canary_cores))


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
