"""Follows selfplay through the two queues on its way to a net: waiting to be counted, and to be trained on. Pure.

Both queues are first in, first out. What is still waiting within its deadline is neither delivered nor lost, so the
measured shares do not depend on how rarely counts arrive or runs finish. Times are seconds that never decrease.
"""

from collections import deque
from dataclasses import dataclass

from managers.deciders.learning.recipe import current_plan
from managers.state.cluster_state import ClusterState
from managers.state.records.learners import Learner
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings
from ringrift_core.training.replay_window.window_size import reachable_samples

# The extra time that a job gets for its first finished game, because it plays thousands in lockstep.
FIRST_GAME_S = 1200.0
SPARE_RUNS = 2  # spare draws (see UntrainedSamples) are limited to the new samples of this many training runs
TRAINED_S = 1500.0  # counted games should be trained on within this time, once they are enough for a run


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
        """Add a period of selfplay. GPU time in which no game ended is charged to the next games that end."""
        last_batch = self._batches[-1] if self._batches else None
        if last_batch is None or (last_batch.games and last_batch.at != at):
            self._batches.append(_GameBatch(at, gpu_s, games))
        else:
            self._batches[-1] = _GameBatch(
                at if games else last_batch.at, last_batch.gpu_s + gpu_s, last_batch.games + games
            )

    def pop_counted_gpu_s(self, counted: int) -> float:
        """Record the machine's total of counted games, and return the GPU seconds of the newly counted ones."""
        new_games = float(counted - self._counted)
        gpu_s = 0.0
        self._counted = counted

        # Take the new games from the oldest batches. A batch that is only partly counted is split.
        while new_games > 0 and self._batches:
            batch = self._batches.popleft()
            if batch.games > new_games:
                remaining_share = 1 - new_games / batch.games
                self._batches.appendleft(
                    _GameBatch(batch.at, remaining_share * batch.gpu_s, remaining_share * batch.games)
                )
                return gpu_s + (1 - remaining_share) * batch.gpu_s
            new_games -= batch.games
            gpu_s += batch.gpu_s
        return gpu_s

    def pop_overdue_gpu_s(self, before: float, configurations: int = 1) -> float:
        """Remove the games that finished before the time `before` and are still uncounted. Return their GPU seconds.

        A first game takes longer if several `configurations` take turns on the machine.
        """
        batches = self._batches
        gpu_s = 0.0
        while batches and batches[0].at + (0.0 if batches[0].games else configurations * FIRST_GAME_S) < before:
            gpu_s += batches.popleft().gpu_s
        return gpu_s


@dataclass(frozen=True, slots=True)
class SampleUsageCounts:
    """What became of counted samples."""

    trained: float = 0.0
    skipped: float = 0.0  # a run finished, but its replay window or its steps could not cover them
    overdue: float = 0.0


def list_collecting_games(state: ClusterState, settings: Settings) -> list[str]:
    """List the games that have too few new games for their next run."""
    return [
        game
        for game in settings.active_games
        if state.learner(game).untrained_data.games < current_plan(state, settings, game).run_games.value
    ]


class UntrainedSamples:
    """The counted samples of one configuration that no finished training run has seen yet."""

    def __init__(self, learner: Learner) -> None:
        self._trained_samples = learner.trained_rows
        self._settled_samples = learner.trained_rows  # the samples whose outcome has been reported
        self._totals: deque[tuple[float, int]] = deque()  # pairs of a time and the samples counted by then
        # A run draws steps * batch samples. Draws beyond its new samples are credited to later runs, so that a short
        # run between long ones does not count as waste.
        self._spare_draws = 0

    def update(self, at: float, state: ClusterState, game: str, *, is_due: bool = True) -> SampleUsageCounts:
        """Return what has become of samples since the previous call. They are not late before a run `is_due`."""
        learner = state.learner(game)
        if not is_due:
            self._totals.clear()
        self._totals.append((at, learner.total_data.rows))

        # A finished run has used as many of the new samples as its replay window and its draws could cover.
        trained = 0.0
        skipped = 0.0
        new_samples = learner.trained_rows - self._trained_samples
        if new_samples > 0:
            window = reachable_samples(learner.trained_rows, new_samples)
            draws = self._spare_draws + (_latest_run_samples(state, learner) or window)
            used_samples = min(new_samples, window, draws)
            self._spare_draws = min(window, new_samples * SPARE_RUNS, draws - used_samples)
            used_share = used_samples / new_samples
            samples = self._settle_up_to(learner.trained_rows)
            trained = used_share * samples
            skipped = (1 - used_share) * samples
        self._trained_samples = learner.trained_rows

        # Samples that no run has reached by their deadline are overdue.
        overdue = 0
        while self._totals[0][0] < at - TRAINED_S:
            _, total = self._totals.popleft()
            overdue += self._settle_up_to(total)
        return SampleUsageCounts(trained, skipped, overdue)

    def _settle_up_to(self, total: int) -> int:
        """Mark the first `total` samples as settled, and return how many of them were not settled before."""
        previous_total = self._settled_samples
        self._settled_samples = max(self._settled_samples, total)
        return self._settled_samples - previous_total


def _latest_run_samples(state: ClusterState, learner: Learner) -> int:
    """Return how many samples the latest run drew, or 0 if that is unknown."""
    job_id = next((net.job for net in reversed(learner.nets.values()) if net.job), "")
    job = state.jobs.get(job_id)
    return job.task.steps * job.task.batch if job is not None and isinstance(job.task, TrainingTask) else 0
