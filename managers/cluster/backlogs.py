"""Follows selfplay through the two queues on its way to a net: waiting to be counted, and to be trained on. Pure.

Both queues are first in, first out. What is still waiting within its deadline is neither delivered nor lost, so the
measured shares do not depend on how rarely counts arrive or runs finish. Times are seconds that never decrease.
"""

from collections import deque
from dataclasses import dataclass

from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from managers.state.records.tasks import TrainingTask
from ringrift_core.training.replay_window.window_size import replay_window_size

FIRST_GAME_S = 1200.0  # for a job to finish a game: it plays thousands in lockstep, and large boards take long
SPARE_RUNS = 2  # for the new samples of this many runs, unused draws are carried over
TRAINED_S = 1500.0  # for counted games to be trained on: a run of each configuration is due every 15 minutes at most


@dataclass(slots=True)
class _GameBatch:
    """The games that were finished between two polls, and the GPU time that they took."""

    at: float
    gpu_s: float
    games: float


class UncountedGames:
    """The games of one configuration that one machine has played and the state has not counted yet."""

    def __init__(self, counted: int) -> None:
        self._counted = counted
        self._batches: deque[_GameBatch] = deque()

    def add(self, at: float, gpu_s: float, games: float) -> None:
        """Add selfplay; time in which no game ended is charged to the next games that do."""
        last = self._batches[-1] if self._batches else None
        if last is None or (last.games and last.at != at):
            self._batches.append(_GameBatch(at, gpu_s, games))
        else:
            self._batches[-1] = _GameBatch(at if games else last.at, last.gpu_s + gpu_s, last.games + games)

    def pop_counted_gpu_s(self, counted: int) -> float:
        """Record the machine's total in the state; returns the GPU seconds of the games by which it has grown."""
        games = float(counted - self._counted)
        gpu_s = 0.0
        self._counted = counted
        while games > 0 and self._batches:
            batch = self._batches.popleft()
            if batch.games > games:
                left = 1 - games / batch.games
                self._batches.appendleft(_GameBatch(batch.at, left * batch.gpu_s, left * batch.games))
                return gpu_s + (1 - left) * batch.gpu_s
            games = games - batch.games
            gpu_s = gpu_s + batch.gpu_s
        return gpu_s

    def pop_overdue_gpu_s(self, before: float) -> float:
        """Give up the games that were finished before a time; returns their GPU seconds."""
        batches = self._batches
        gpu_s = 0.0
        while batches and batches[0].at + (0.0 if batches[0].games else FIRST_GAME_S) < before:
            gpu_s += batches.popleft().gpu_s
        return gpu_s


@dataclass(frozen=True, slots=True)
class SampleUsageCounts:
    """What became of counted samples."""

    trained: float = 0.0
    skipped: float = 0.0  # a run finished, but its replay window or its steps could not cover them
    overdue: float = 0.0


class UntrainedSamples:
    """The counted samples of one configuration that no finished training run has seen yet."""

    def __init__(self, learner: Learner) -> None:
        self._trained = self._resolved = learner.trained_rows
        self._totals: deque[tuple[float, int]] = deque()  # when, and the samples that were counted by then
        self._spare_draws = 0  # of earlier runs; a short run between long ones, such as a contest, wastes nothing

    def update(self, at: float, state: ClusterState, game: str) -> SampleUsageCounts:
        """The outcomes since the previous call."""
        learner = state.learner(game)
        trained = 0.0
        skipped = 0.0
        overdue = 0
        self._totals.append((at, learner.total_data.rows))
        if (new := learner.trained_rows - self._trained) > 0:
            window = replay_window_size(learner.trained_rows)
            draws = self._spare_draws + (_latest_run_samples(state, learner) or window)
            used = min(new, window, draws)
            self._spare_draws = min(window, new * SPARE_RUNS, draws - used)
            share = used / new
            samples = self._settle_up_to(learner.trained_rows)
            trained = share * samples
            skipped = (1 - share) * samples
        self._trained = learner.trained_rows
        while self._totals[0][0] < at - TRAINED_S:
            overdue += self._settle_up_to(self._totals.popleft()[1])
        return SampleUsageCounts(trained, skipped, overdue)

    def _settle_up_to(self, total: int) -> int:
        before = self._resolved
        self._resolved = max(self._resolved, total)
        return self._resolved - before


def _latest_run_samples(state: ClusterState, learner: Learner) -> int:
    """How many samples the latest run drew; 0 if unknown."""
    job = state.jobs.get(next((net.job for net in reversed(learner.nets.values()) if net.job), ""))
    return job.task.steps * job.task.batch if job is not None and isinstance(job.task, TrainingTask) else 0
