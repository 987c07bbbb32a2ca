"""TrainingCoordinator: queues the runs that the games' plans call for (../learning/recipe.py), as machines allow.

A run is queued when enough new games have arrived since the previous run was queued, no run of the configuration is
active, and the samples allow it: each may be drawn `training.passes` times, then new ones are needed. Where every
net has a gauntlet (`evaluation.time_share` is 1) the next run waits for the last net's gauntlet. On GPUs it also waits
for the end of its game's turn (gpu_turns.py).
"""

from collections.abc import Collection
from typing import Any, NamedTuple

from managers.deciders.decision import Decision, backoff_condition, failure_streak, wait_condition
from managers.deciders.learning import growth
from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.deciders.learning.game_samples import count_samples, trace_lineage
from managers.deciders.learning.recipe import BATCH_MIN, FULL_TIME_SHARE, choose_base_rate, current_plan, plan_game
from managers.deciders.learning.starting_net import bundled_net_wait
from managers.deciders.learning.traffic_budgets import min_new_net_interval_s
from managers.deciders.scheduling.cpu_trainers import RUN_CORES_MAX, count_idle_cores, count_training_cores
from managers.deciders.scheduling.gpu_runs import cancel_or_warn_gpuless_runs, cancel_slow_cpu_runs
from managers.deciders.scheduling.gpu_turns import gpu_turn_left_s
from managers.deciders.scheduling.training_limits import (
    active_run_count,
    concurrent_runs_max,
    gpu_trainers,
    mark_silent_as_draining,
)
from managers.runtime.condition import Condition
from managers.state.cluster_state import ClusterState
from managers.state.commands import Enqueue
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import Learner, NetRecord, NetStatus
from managers.state.records.tasks import TrainingTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.hyperparameters import PASSES_LIMIT
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RulesError
from ringrift_core.training.replay_window.window_size import replay_window_size
from ringrift_core.training.sample_reuse import plan_training_steps, spent_sample_budget

TRAINING_PRIORITY = 70
GROWTH_RETRY_S = 3600.0  # pause after a failed attempt to grow
THREADS_MAX = 256  # the most threads that a job spec allows
STEPS_MAX = (1 << 31) - 1  # the most steps that a job spec allows


class StepsAndBatch(NamedTuple):
    """How much a run learns."""

    steps: int  # 0: as many as the samples allow
    batch: int


class TrainingCoordinator:
    """Decides which training jobs to queue."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def decide(
        self, state: ClusterState, now: float, *, has_gpu: bool = True, silent: Collection[str] = ()
    ) -> Decision:
        """Queue the training runs that are due, beginning with the configuration that was trained longest ago.

        `has_gpu` is as for `training_task`. The GPUs of `silent` members do not count.
        """
        decision = Decision()
        has_gpu = has_gpu and bool(gpu_trainers(state, self._settings))
        live_state = mark_silent_as_draining(state, silent)
        for game in sorted(self._settings.active_games, key=lambda game: state.learner(game).trained_at or 0.0):
            if (wait := self.wait_reason(live_state, game, now, len(decision.commands))) is None:
                decision += Decision((self.dispatch_training_job(live_state, game, has_gpu=has_gpu),))
            else:
                decision += Decision(waits=(wait,))

        if has_gpu:
            return cancel_slow_cpu_runs(live_state, self._settings, now) + decision
        return cancel_or_warn_gpuless_runs(state, self._settings, now) + decision

    def dispatch_training_job(
        self, state: ClusterState, config_key: str, size: str | None = None, *, has_gpu: bool = True
    ) -> Enqueue:
        """Build the command that queues a run, even if none is due. See `training_task` for arguments and errors."""
        return Enqueue(
            task=self.training_task(state, config_key, size, has_gpu=has_gpu),
            priority=TRAINING_PRIORITY,
            cores=self._settings.training.threads or self._default_run_cores(state, config_key),
            attempts_max=self._settings.jobs.attempts_max,
        )

    def _default_run_cores(self, state: ClusterState, game: str) -> int:
        """The cores of a run when `training.threads` is not set: its share of the cores that train, at least one.

        When the heuristic has played its games, and only one configuration is learned, selfplay pauses until there is a
        net. So its first run takes the cores that are idle meanwhile, those of the node that has the most.
        """
        settings = self._settings
        selfplay = settings.selfplay
        learner = state.learner(game)
        is_bootstrapped = selfplay.bootstrap == "heuristic" and learner.untrained_data.games >= selfplay.bootstrap_games
        if is_bootstrapped and learner.current is None and settings.active_games == (game,):
            wanted = THREADS_MAX
        else:
            wanted = min(RUN_CORES_MAX, count_training_cores(state) // active_run_count(state, settings))
        return max(1, min(wanted, count_idle_cores(state, settings)))

    def training_task(
        self, state: ClusterState, game: str, grown: str | None = None, *, has_gpu: bool = True
    ) -> TrainingTask:
        """Plan the next training run of a configuration.

        `grown` is a size that the net should grow to. `has_gpu` is False when none of the members' GPUs is usable.

        Raises PreconditionError if the samples do not allow a run, and InvalidArgumentError, which lists the possible
        sizes, if the net cannot grow to `grown`.
        """
        has_gpu = has_gpu and bool(gpu_trainers(state, self._settings))
        learner = state.learner(game)
        parent = learner.nets.get(learner.player or "")
        samples = count_samples(state, game)
        plan = plan_game(samples, self._settings)

        size: str | None = plan.size.value
        if grown is not None:
            size = grown if parent is None else growth.validate_larger_size(game, parent, grown)
        elif parent is not None and (size == parent.arch or not _may_grow(state, game, plan.size.value)):
            size = None

        seed = derive_seed(f"{self._settings.seed}/training/{game}", len(learner.nets))
        task = self.build_task(learner, parent, size, StepsAndBatch(plan.steps.value, plan.batch.value), seed)

        # A planned run may take hours on CPUs, so it is kept off them while there is a GPU (gpu_runs.py).
        sized_for = None
        if not has_gpu:
            sized_for = "cpu"
        elif parent is not None and self._settings.training.steps == "auto":
            sized_for = "gpu"
        changes = {
            "learning_rate": plan.learning_rate.value,
            "window": plan.window.value if plan.steps.value else 0,
            "sized_for": sized_for,
            "gate": gauntlet_options(self._settings, plan.test_sims.value) if self._tests_every_net else None,
        }
        return task.model_copy(update=changes)

    def distillation_task(self, state: ClusterState, game: str, size: str) -> TrainingTask:
        """Plan the training of a small net from scratch. Raise PreconditionError if there are too few games."""
        seed = derive_seed(f"{self._settings.seed}/distillation/{game}", state.seq)
        batch = self._settings.training.batch_size
        run = StepsAndBatch(0, BATCH_MIN if batch == "auto" else batch)
        return self.build_task(state.learner(game), None, size, run, seed)

    def build_task(
        self,
        learner: Learner,
        parent: NetRecord | None,
        size: str | None,
        run: StepsAndBatch,
        seed: int,
    ) -> TrainingTask:
        """Build a task from the settings alone. `parent` None trains a new net; `size` None keeps the parent's."""
        training = self._settings.training
        total = learner.total_data
        rows = max(0, total.rows - learner.lost_rows) if parent is None else total.rows

        # Draws that were made elsewhere have used none of these samples, so the run's limit is raised by them.
        passes = training.passes
        if parent is not None and parent.sha256 == learner.player:
            foreign_draws = parent.samples_total - trace_lineage(learner).own_draws
            passes = min(PASSES_LIMIT, passes + foreign_draws / max(1, rows))
        steps = plan_training_steps(
            rows_total=rows,
            window=replay_window_size(rows),
            samples_before=0 if parent is None else spent_sample_budget(parent.samples_total, rows, passes),
            batch=run.batch,
            passes=passes,
            wanted=run.steps,
        )

        learning_rate = choose_base_rate(training, is_first_run=parent is None).value
        # The age of the games is checked before a run is queued. The run must not check it again, because the
        # cluster may have been switched off meanwhile.
        overrides: dict[str, Any] = {"learning_rate": learning_rate, "passes": passes, "max_age_hours": 0.0}
        return TrainingTask(
            game=learner.game,
            parent=None if parent is None else parent.sha256,
            size=size,
            seed=seed,
            steps=min(steps, STEPS_MAX),
            rows_made=total.rows,
            games_made=total.games,
            batch=run.batch,
            ema=training.ema_decay,
            save_every=training.save_every,
            precision=training.precision,
            **training.hyperparameters | overrides,
        )

    def data_shortage_reason(self, state: ClusterState, game: str, now: float) -> str | None:
        """Return why the samples are too few or too old for the next run, or None if they suffice."""
        hours = self._settings.training.max_age_hours
        newest = state.learner(game).total_data.newest_at
        if hours and newest and now - newest > 3600 * hours:
            return (
                f"the newest games are {(now - newest) / 3600:.0f} hours old, but training.max_age_hours allows "
                f"{hours:g}: waiting for new games"
            )
        try:
            self.training_task(state, game)
        except RulesError as error:
            return str(error)
        return None

    def wait_reason(self, state: ClusterState, game: str, now: float, others: int = 0) -> Condition | None:
        """Return why no run can be queued now, or None if one can. `others` counts runs about to be queued."""
        if game in self._settings.paused_games:
            return wait_condition(game, "training", f"{game} is paused")
        reason = self._own_run_reason(state, game)
        failures_max = self._settings.safety.max_consecutive_failures
        if reason is None:
            if (pause := backoff_condition(state, game, "training", now, failures_max)) is not None:
                return pause
            reason = self._not_due_reason(state, game, now) or self._other_runs_reason(state, others)
        return None if reason is None else wait_condition(game, "training", reason)

    def _own_run_reason(self, state: ClusterState, game: str) -> str | None:
        run = next(iter(state.jobs.active_for_game(game, "training")), None)
        if run is None:
            return None
        return f"{run.id} is queued" if run.status is JobStatus.QUEUED else "a training run is in progress"

    def _other_runs_reason(self, state: ClusterState, others: int) -> str | None:
        count = sum(job.kind == "training" for job in state.jobs.active.values()) + others
        if not count or count < concurrent_runs_max(state, self._settings):
            return None
        return "another game is being trained" if count == 1 else f"{count} other games are being trained"

    def _not_due_reason(self, state: ClusterState, game: str, now: float) -> str | None:
        learner = state.learner(game)
        if self._tests_every_net and any(net.status is NetStatus.CANDIDATE for net in learner.nets.values()):
            return "the latest candidate is being tested"
        if (wait := bundled_net_wait(state, game, self._settings)) is not None:
            return wait.message
        needed = current_plan(state, self._settings, game).run_games.value
        new_games = learner.untrained_data.games
        if new_games < needed:
            return f"{new_games} of {needed} new games"
        if (left_s := self._next_run_at(state, game) - now) > 0:
            return f"the next run can start in {left_s:.0f} s"
        if turn_s := gpu_turn_left_s(state, self._settings, game, now):
            return f"the next run can start after {turn_s:.0f} s more of selfplay on a GPU"
        return self.data_shortage_reason(state, game, now)

    @property
    def _tests_every_net(self) -> bool:
        """Whether each net has its gauntlet as soon as it is trained; else FeedbackLoopController decides which."""
        return self._settings.evaluation.time_share >= FULL_TIME_SHARE and not self._settings.promotion.skip_gauntlet

    def _next_run_at(self, state: ClusterState, game: str) -> float:
        """The earliest time for the next run, by the settings and by the traffic that a new net causes."""
        training = self._settings.training
        runs = state.jobs.finished_for_game(game, "training")
        latest_run = next((job for job in runs if job.status is JobStatus.SUCCEEDED), None)
        latest_at = state.learner(game).trained_at if latest_run is None else latest_run.queued_at
        if latest_at is None:
            return 0.0
        traffic_s = min_new_net_interval_s(state, game) if training.steps == "auto" else 0.0
        return latest_at + max(training.min_interval_seconds, traffic_s)


def _may_grow(state: ClusterState, game: str, size: str) -> bool:
    """Whether growth is safe to try. It needs more memory, so a failed run postpones it."""
    for job in state.jobs.finished_for_game(game, "training"):
        if (job.ended_at or 0.0) < state.now - GROWTH_RETRY_S:
            break
        if job.status is JobStatus.FAILED and job.task.kind == "training" and job.task.size == size:
            return False
    return not failure_streak(state, game, "training").count
