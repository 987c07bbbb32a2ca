"""The learning recipe: `plan_game` returns how a game is played, trained and tested next; pure.

The plan depends on the game, its samples so far and the settings, and never on the machines. It chooses the settings
that are on `auto`. docs/design/training.md has the recipe as a table, and the evidence for it.
"""

from dataclasses import dataclass, replace
from math import ceil, sqrt
from typing import NamedTuple

from managers.deciders.learning.game_samples import GameSamples, count_samples
from managers.deciders.learning.growth import DRAWS_TO_REACH, FIRST_SIZE, next_size
from managers.state.cluster_state import ClusterState
from ringrift_core.config.net_sizes import can_grow
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import TrainingSettings
from ringrift_core.nn.net_cost import inference_multiplications
from ringrift_core.players.names import NET_SIMS
from ringrift_core.training.replay_window.window_size import WINDOW_MIN, planned_window_size, recent_window_size
from ringrift_core.training.stages import Stage, choose_stage

# ---- the recipe; ringrift_core/training/stages.py has the values that differ between young and trained nets ----


RUN_SHARE = 1 / 40  # a run waits for this many new samples per draw behind the net, so that runs grow with it
BACKLOG_HIGH = 4  # in runs; searches deepen from this backlog on
BACKLOG_MAX = 16  # in runs; a run is due early enough that it can read this many within RUN_COST_MAX
RUN_LENGTH_MAX = 40  # in runs; a run skips its oldest samples beyond this, which has room for a GPU's whole turn
SIMS_MAX = 2048
# The most that a run computes, in multiplications of forward passes: five to ten minutes of one GPU.
RUN_COST_MAX = 2e15
DRAW_OVERHEAD = 7e7  # loading a sample, in the same unit

BATCH_MIN = 256
BATCH_MAX = 1 << 16  # the most that a training task accepts
STEPS_MAX = 4000  # a run that would need more steps doubles its batch
FIRST_STEPS = 300
FIXED_RUN_GAMES = 300  # new games for each run, if `training.steps` fixes its length
FIRST_RATE = 2e-3  # the learning rate of a run from random weights
LATER_RATE = 1e-3  # the learning rate of a trained net at BATCH_MIN
RATE_BOOST_MAX = 5.0
RATE_BOOST_DRAWS = 3_000_000  # the boost of a young net has fallen to 1 here

TEST_SHARE = 1 / 4  # of the tested draws; at 100 Elo per doubling, this adds about the 35 Elo that the gate looks for
TEST_DRAWS_MIN = 500_000
FULL_TIME_SHARE = 1.0  # the `evaluation.time_share` with which every net has a gauntlet at once

SPARE_PASSES = 0.9  # usable share of `training.passes`; a run that wanted all of it would wait for ever


class Choice[ValueT](NamedTuple):
    """A value of the plan, and why it was chosen."""

    value: ValueT
    reason: str


@dataclass(frozen=True, slots=True)
class Plan:
    """How a game learns next."""

    search_version: Choice[int]
    sims: Choice[int]
    full_share: float | None  # the share of full searches; None leaves it to the job
    has_surplus: bool  # searches are deeper than usual, because training is behind
    run_games: Choice[int]  # new games that the next run waits for
    passes: float  # draws for each new sample
    window: Choice[int]  # newest samples from which it draws
    steps: Choice[int]  # 0: as many as the samples allow
    batch: Choice[int]
    learning_rate: Choice[float]
    size: Choice[str]
    draws_until_test: Choice[int]
    test_sims: Choice[int]


def current_plan(state: ClusterState, settings: Settings, game: str) -> Plan:
    """Return the plan of a game in a cluster."""
    return plan_game(count_samples(state, game), settings)


def plan_game(samples: GameSamples, settings: Settings) -> Plan:
    """Plan a game's selfplay, its next run and its next test."""
    training = settings.training
    stage = choose_stage(samples.draws)
    size = _choose_size(samples, training)

    # A run is due after `run_samples` new ones. It reads all that have arrived by then, up to a limit.
    passes = min(stage.passes, SPARE_PASSES * training.passes)
    draws_max = RUN_COST_MAX / (inference_multiplications(samples.game, size.value) + DRAW_OVERHEAD)
    planned_samples = min(max(stage.run_samples_min, RUN_SHARE * samples.draws), draws_max / passes / BACKLOG_MAX)
    run_games = _choose_run_games(samples, settings, planned_samples)
    run_samples = run_games.value * samples.samples_per_game
    backlog_unit = max(planned_samples, run_samples)
    samples_max = max(BACKLOG_MAX * backlog_unit, min(RUN_LENGTH_MAX * backlog_unit, draws_max / passes))
    new_samples = min(samples.new, samples_max)
    backlog = max(samples.backlog, samples.new - new_samples)  # training also fails to read what a run skips

    batch, steps = _choose_batch_and_steps(samples, training, draws=passes * new_samples)
    sims = _choose_sims(settings, stage, backlog_runs=backlog / backlog_unit)
    is_full = settings.selfplay.sims == "auto" and settings.selfplay.cheap_sims is None
    return Plan(
        search_version=_choose_search_version(settings, stage),
        sims=sims,
        full_share=settings.selfplay.full_share or (1.0 if is_full else None),
        has_surplus=settings.selfplay.sims == "auto" and sims.value > stage.sims,
        run_games=run_games,
        passes=passes,
        window=_choose_window(samples, training, new_samples, draws=steps.value * batch.value),
        steps=steps,
        batch=batch,
        learning_rate=_choose_learning_rate(samples, training, batch.value),
        size=size,
        draws_until_test=_choose_next_test(samples, settings),
        test_sims=_choose_test_sims(samples, stage),
    )


def plan_due_run(samples: GameSamples, settings: Settings) -> Plan:
    """Return the plan as it will be when the games for the next run have arrived."""
    run_games = plan_game(samples, settings).run_games.value
    missing = max(0, round(run_games * samples.samples_per_game) - samples.new)
    return plan_game(replace(samples, new=samples.new + missing, played=samples.played + missing), settings)


def choose_base_rate(training: TrainingSettings, *, is_first_run: bool) -> Choice[float]:
    """Return the learning rate of a run, before the plan adapts it to the net's age and the batch."""
    if is_first_run and training.bootstrap_learning_rate != "auto":
        return _written(training.bootstrap_learning_rate, "training.bootstrap_learning_rate")
    if training.learning_rate != "auto":
        return _written(training.learning_rate, "training.learning_rate")
    return Choice(FIRST_RATE, "the default for the first run") if is_first_run else Choice(LATER_RATE, "the default")


def _written[ValueT](value: ValueT, key: str) -> Choice[ValueT]:
    return Choice(value, f"set in {key}")


def _choose_size(samples: GameSamples, training: TrainingSettings) -> Choice[str]:
    if training.size != "auto":
        if samples.size is None or samples.size == training.size or can_grow(samples.size, training.size):
            return _written(training.size, "training.size")
        return Choice(samples.size, f"it cannot grow to the {training.size} of training.size")
    if samples.size is None:
        if training.steps != "auto":
            return Choice("nano", "the default for runs of a fixed length")
        return Choice(FIRST_SIZE, "a small net learns fastest at first")

    larger_size = next_size(samples.game, samples.size)
    if larger_size is None:
        return Choice(samples.size, "no larger net can be served in time")
    if samples.draws >= DRAWS_TO_REACH[larger_size]:
        return Choice(larger_size, f"it has outgrown {samples.size}")
    return Choice(samples.size, f"it grows to {larger_size} after {DRAWS_TO_REACH[larger_size]:,} draws")


def _choose_search_version(settings: Settings, stage: Stage) -> Choice[int]:
    if settings.selfplay.search_version != "auto":
        return _written(settings.selfplay.search_version, "selfplay.search_version")
    return Choice(stage.search_version, stage.reason)


def _choose_sims(settings: Settings, stage: Stage, backlog_runs: float) -> Choice[int]:
    """Double the simulations for each doubling of a high backlog. Surplus selfplay then makes fewer, better samples."""
    if settings.selfplay.sims != "auto":
        return _written(settings.selfplay.sims, "selfplay.sims")
    if backlog_runs < BACKLOG_HIGH:
        return Choice(stage.sims, stage.reason)
    doublings = int(backlog_runs / BACKLOG_HIGH).bit_length()
    return Choice(min(SIMS_MAX, stage.sims << doublings), "training cannot keep up with faster games")


def _choose_run_games(samples: GameSamples, settings: Settings, planned_samples: float) -> Choice[int]:
    training = settings.training
    if samples.size is None and settings.selfplay.bootstrap == "heuristic":
        return Choice(max(1, settings.selfplay.bootstrap_games), "the first net imitates these games of the heuristic")
    if training.trigger_threshold_games != "auto":
        return _written(training.trigger_threshold_games, "training.trigger_threshold_games")
    if (threshold := training.trigger_threshold_samples) is not None:
        return _written(ceil(threshold / samples.samples_per_game), "training.trigger_threshold_samples")
    if training.steps != "auto":
        return Choice(FIXED_RUN_GAMES, "the default for runs of a fixed length")
    return Choice(ceil(planned_samples / samples.samples_per_game), "the more a net has learned, the more it needs")


def _choose_batch_and_steps(
    samples: GameSamples, training: TrainingSettings, draws: float
) -> tuple[Choice[int], Choice[int]]:
    steps = None
    if samples.size is None:
        steps = Choice(FIRST_STEPS, "the default for the first run")
        if training.bootstrap_steps != "auto":
            steps = _written(training.bootstrap_steps, "training.bootstrap_steps")
    elif training.steps != "auto":
        steps = _written(training.steps, "training.steps")

    draws = min(draws, STEPS_MAX * BATCH_MAX)  # a member may have reported absurdly long games
    batch = Choice(BATCH_MIN, "small batches learn most from each sample")
    if training.batch_size != "auto":
        batch = _written(training.batch_size, "training.batch_size")
    elif steps is None:
        while draws > STEPS_MAX * batch.value:
            batch = Choice(2 * batch.value, "a long run needs large batches to use several GPUs")
    return batch, steps or Choice(max(1, round(draws / batch.value)), "a few draws for each new sample")


def _choose_window(samples: GameSamples, training: TrainingSettings, new_samples: float, draws: int) -> Choice[int]:
    if samples.size is None or training.steps != "auto":
        window = Choice(recent_window_size(samples.played, draws), "the newest samples")
    else:
        size = planned_window_size(samples.played, round(new_samples))
        window = Choice(size, "all new samples, and the newest of the others")
    if samples.outdated and window.value > samples.played - samples.outdated:
        return Choice(max(1, samples.played - samples.outdated), "all samples since the bundled net took over")
    return window


def _choose_learning_rate(samples: GameSamples, training: TrainingSettings, batch: int) -> Choice[float]:
    base = choose_base_rate(training, is_first_run=samples.size is None)
    if samples.size is None:  # from random weights, a higher rate would switch off most hidden channels for good
        return base

    # This takes a run that was requested early, or a low written threshold.
    usable_samples = max(1, samples.played - samples.outdated)
    if samples.inherited_draws >= WINDOW_MIN > usable_samples:
        return Choice(base.value * usable_samples / WINDOW_MIN, "a few samples must not undo what many have taught")
    if training.learning_rate != "auto":
        return base

    # The boost is measured with the default sizes and lengths.
    can_boost = samples.draws > 0 and training.steps == training.size == "auto"
    boost = min(RATE_BOOST_MAX, RATE_BOOST_DRAWS / samples.draws) if can_boost else 1.0
    batch_factor = sqrt(max(1.0, batch / BATCH_MIN))
    if boost > batch_factor:
        return Choice(base.value * boost, "a young net has much to unlearn")
    return Choice(base.value * batch_factor, "it follows the square root of the batch")


def _choose_next_test(samples: GameSamples, settings: Settings) -> Choice[int]:
    if settings.evaluation.time_share >= FULL_TIME_SHARE:
        return _written(0, "evaluation.time_share")
    if settings.training.steps != "auto":
        return Choice(0, "training.steps is set, so any net may be tested")
    if not samples.has_champion and settings.training.bootstrap_steps != "auto":
        return Choice(0, "training.bootstrap_steps is set, so the first net may be tested")
    needed_draws = max(TEST_DRAWS_MIN, round(TEST_SHARE * (samples.draws - samples.untested_draws)))
    return Choice(max(0, needed_draws - samples.untested_draws), "the gate cannot see the gain from fewer")


def _choose_test_sims(samples: GameSamples, stage: Stage) -> Choice[int]:
    if not samples.has_champion or stage.test_sims == NET_SIMS:
        return Choice(NET_SIMS, "a young net needs the full search to meet the baselines")
    return Choice(stage.test_sims, "a short search keeps the order of trained nets")
