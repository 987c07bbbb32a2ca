"""Detects that the games for a training run were deleted or lost with their machines (docs/design/runtime.md). Pure."""

from managers.state.cluster_state import ClusterState
from managers.state.ports import LaunchError
from managers.state.records.jobs import Job
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import TrainingTask
from ringrift_core.training.replay_window.shard_selector import ShardSelector

FIRST_RUN_SHARE = 0.9  # share of its samples that the first run needs in order to start
LATER_RUN_SHARE = 0.5  # lower, because rented machines come and go, and the next run follows soon


class GamesLostError(LaunchError):
    """A training run can read too few of the games that were counted for it."""

    def __init__(self, available: SelfplayCount) -> None:
        super().__init__(
            f"games to train on were deleted or are on unreachable machines ({available.games:,} left); "
            "selfplay will replace them"
        )
        self.available = available


def min_samples_to_start(state: ClusterState, job: Job) -> int:
    """Return the fewest samples with which a job may start, or 0 if it is not an active training run."""
    task = job.task
    learner = state.learner(job.game)
    if not isinstance(task, TrainingTask) or job.id not in state.jobs.active:
        return 0
    new_samples = min(task.rows_made, learner.total_data.rows) - learner.trained_rows - learner.lost_rows
    share = FIRST_RUN_SHARE if task.parent is None else LATER_RUN_SHARE
    return max(0, int(share * min(new_samples, ShardSelector.from_run(task).samples_to_read)))
