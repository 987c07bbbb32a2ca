"""How long a game plays on GPUs between two training runs; pure.

A run stops its GPU's selfplay, and the two changes of process leave that GPU idle for about half a minute. So a run
waits until its game has had a *turn*: enough GPU time to make that a small loss. Afterwards the GPU goes to the game
that is furthest behind, so with fewer GPUs than games, each game plays and trains in rotation.
"""

from itertools import chain, takewhile

from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import JobStatus
from ringrift_core.config.schema import Settings

TURN_SHARE = 0.75  # of `selfplay.minutes_per_job`; in the rest of that time, a slow game can finish enough games
SHORT_TURNS = 5  # a game's first turns grow to the full length, so that all games soon have a net to test
IDLE_S = 60.0  # runs do not wait for turns once no job has had a GPU for this long


def gpu_turn_left_s(state: ClusterState, settings: Settings, game: str, now: float) -> float:
    """Return the GPU-seconds of selfplay that a game must have before its next run; 0 if no GPU has played it."""
    learner = state.learner(game)
    runs = state.jobs.finished_for_game(game, "training")
    last_run = next((job for job in runs if job.status is JobStatus.SUCCEEDED), None)
    since = 0.0 if last_run is None else last_run.queued_at

    ended = takewhile(lambda job: (job.ended_at or 0.0) >= since, state.jobs.finished_for_game(game, "selfplay"))
    gpu_jobs = [job for job in chain(state.jobs.active_for_game(game, "selfplay"), ended) if job.gpus]
    if not gpu_jobs or not any(job.gpus for job in state.jobs.recent_jobs(now - IDLE_S)):
        return 0.0
    played_s = sum((job.ended_at or now) - max(since, job.started_at) for job in gpu_jobs if job.started_at is not None)

    # A run on several GPUs idles each of them.
    gpus = 1 if last_run is None else max(1, last_run.gpus)
    growth = min(1.0, (1 + len(learner.history)) / (1 + SHORT_TURNS))
    return max(0.0, gpus * growth * TURN_SHARE * 60 * settings.selfplay.minutes_per_job - played_s)
