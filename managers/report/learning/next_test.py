"""Counts the samples that a game still has to play and learn from before the plan tests its net; pure."""

from dataclasses import replace
from math import ceil
from typing import NamedTuple

from managers.deciders.learning.game_samples import count_samples
from managers.deciders.learning.growth import FIRST_SIZE
from managers.deciders.learning.recipe import plan_due_run, plan_game
from managers.state.cluster_state import ClusterState
from managers.state.records.tasks import TrainingTask
from ringrift_core.config.schema import Settings

RUNS_MAX = 100  # tiny written runs would otherwise be counted by the thousand


class DistanceToTest(NamedTuple):
    """What lies between a game and its next test."""

    runs: int  # training runs, including one that is under way; 0: the newest net is due for its test
    next_run_samples: float  # still to be played for the first of them
    later_samples: float  # still to be played for the others
    share: float  # of all samples since the last test, those that have been played


def measure_distance_to_test(state: ClusterState, settings: Settings, game: str) -> DistanceToTest:
    """Measure how far a game is from its next test, if every run starts as soon as it is due."""
    samples = count_samples(state, game)
    plan = plan_game(samples, settings)
    missing_draws = plan.draws_until_test.value
    if samples.untested_draws and not missing_draws:
        return DistanceToTest(0, 0.0, 0.0, 1.0)

    tasks = (job.task for job in state.jobs.active_for_game(game, "training"))
    task = next((task for task in tasks if isinstance(task, TrainingTask)), None)
    if task is None:
        next_run = plan_due_run(samples, settings)
        missing_draws -= next_run.steps.value * next_run.batch.value
        next_run_samples = max(0.0, plan.run_games.value * samples.samples_per_game - samples.new)
        spare_samples = 0
    else:
        missing_draws -= task.steps * task.batch
        next_run_samples = 0.0
        spare_samples = samples.played - task.rows_made

    later_run = plan_due_run(replace(samples, size=samples.size or FIRST_SIZE, new=0), settings)
    later_runs = ceil(max(0, missing_draws) / max(1, later_run.steps.value * later_run.batch.value))
    later_runs = min(RUNS_MAX, later_runs)
    later_samples = max(0.0, later_runs * later_run.run_games.value * samples.samples_per_game - spare_samples)
    played = samples.untested_draws / plan.passes + samples.new
    share = played / max(1.0, played + next_run_samples + later_samples)
    return DistanceToTest(1 + later_runs, next_run_samples, later_samples, share)
