"""Measures what a game's samples cost, and predicts when the game will have had that much selfplay; pure.

Both come from the jobs and counts in the state, so they hold while a game has no core, and after a restart.
In a cluster with GPUs only they count, since they play nearly all samples: each GPU then stands for a core.
"""

import heapq
from collections import defaultdict
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, islice, takewhile

from managers.deciders.learning.final_tests import find_cutoff
from managers.deciders.scheduling.gpu_turns import TURN_SHARE
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler, SelfplayShareBalance
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import FINISHED_MAX, Job, JobStatus
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings

# Samples count only when their game is over, so fewer than this say little about the speed.
MEASURED_SAMPLES_MIN = 15_000
MEASURED_RUNS = 2  # the speed is measured since the start of this many latest training runs
TURNS_MAX = 60  # time slices that are predicted one by one


def measure_sample_core_s(state: ClusterState, settings: Settings, game: str) -> float | None:
    """Return the core-seconds of selfplay with a net per sample, or None until enough has been played."""
    learner = state.learner(game)
    runs = (job for job in state.jobs.finished_for_game(game, "training") if job.status is JobStatus.SUCCEEDED)
    since = 0.0
    samples_before = 0
    for run in islice(runs, MEASURED_RUNS):
        assert isinstance(run.task, TrainingTask)
        since = run.queued_at
        samples_before = run.task.rows_made
    samples = learner.total_data.rows - samples_before
    has_forgotten_jobs = not since and (learner.trained_at is not None or len(state.jobs.finished) >= FINISHED_MAX)
    if learner.current is None or has_forgotten_jobs or samples < MEASURED_SAMPLES_MIN:
        return None

    # A job counts until the game's latest shard, because the cluster may have been switched off since.
    until = learner.total_data.newest_at
    scheduler = SelfplayScheduler(settings)
    finished = takewhile(lambda job: (job.ended_at or 0.0) > since, state.jobs.finished_for_game(game, "selfplay"))
    core_s = sum(
        min(
            job.cores * max(0.0, (job.ended_at or until) - max(since, job.started_at)),
            scheduler.core_seconds(job, until),
        )
        for job in chain(state.jobs.active_for_game(game, "selfplay"), finished)
        if job.started_at is not None and (job.gpus or not state.working_gpus)
    )
    return core_s / samples or None


@dataclass(frozen=True)
class SelfplayTurns:
    """When the games get the cluster's cores for selfplay."""

    state: ClusterState
    settings: Settings

    def time_to_receive_s(self, game: str, core_s: float, now: float) -> float | None:
        """Return how long it takes until a game has had this many core-seconds more, or None if it gets no cores."""
        if not self._cores or game not in self.settings.active_games or game in self.state.rental_paused_games:
            return None
        if now >= find_cutoff(self.state, game):
            return None
        share = 1 / len(self.settings.active_games)
        if not core_s or not self.do_games_take_turns:
            return core_s / (share * self._cores)

        left_s = core_s
        end = now
        for start, end in self._turns[game]:
            length_s = max(0.0, end - max(start, now))
            if left_s <= length_s:
                return max(0.0, start - now) + left_s
            left_s -= length_s
        return max(0.0, end - now) + left_s / (share * self._slots)

    @property
    def do_games_take_turns(self) -> bool:
        """Whether there are too few cores to play all games at once."""
        return 0 < self._slots < len(self.settings.active_games)

    @cached_property
    def _jobs(self) -> list[Job]:
        jobs = (job for job in self.state.jobs.active.values() if job.kind == "selfplay" and job.node is not None)
        return [job for job in jobs if job.gpus or not self.state.working_gpus]

    @cached_property
    def _slots(self) -> int:
        return self.state.working_gpus or self.state.working_cores

    @cached_property
    def _cores(self) -> float:
        """The cores that play. Other jobs may have all of them for a moment, but seldom over half for long."""
        return max(sum(job.cores for job in self._jobs), self._slots / 2)

    @cached_property
    def _balance(self) -> SelfplayShareBalance:
        """Equal shares are assumed, because the present ones favour unplayed games only until their first turn."""
        games = self.settings.active_games
        received = SelfplayScheduler(self.settings).recent_core_seconds(
            self.state, self.state.now, on_gpu=self.state.working_gpus > 0
        )
        return SelfplayShareBalance(dict.fromkeys(games, 1 / len(games)), received)

    @cached_property
    def _turns(self) -> dict[str, list[tuple[float, float]]]:
        """The start and end of each game's coming time slices, in the order that the scheduler would choose."""
        slice_s = 60 * self.settings.selfplay.minutes_per_job * (TURN_SHARE if self.state.working_gpus else 1.0)
        now = self.state.now
        turns = defaultdict[str, list[tuple[float, float]]](list)
        free_at = [now] * max(0, self._slots - len(self._jobs))
        for job in self._jobs:
            end = max(now, (job.started_at or now) + slice_s)
            turns[job.game].append((now, end))
            free_at.append(end)

        heapq.heapify(free_at)
        balance = self._balance
        for _ in range(TURNS_MAX):
            game = balance.most_underserved()
            assert game is not None
            start = heapq.heapreplace(free_at, free_at[0] + slice_s)
            turns[game].append((start, start + slice_s))
            balance = balance.with_core_seconds(game, slice_s)
        return turns
