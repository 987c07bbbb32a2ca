"""Computes and describes the verdict of an experiment, for its report, its event and its notification; pure."""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from managers.state.cluster_state import ClusterState
from managers.state.records.experiments import Experiment, ExperimentStatus
from managers.state.records.settings import SettingValue
from ringrift_core.config.settings_catalog import format_yaml_value
from ringrift_core.evaluation.matches.significance import EloComparison, compare_across_seeds, compare_players
from ringrift_core.game.config_key import ConfigKey

# Running and cancelled experiments get no verdict. Stopping as soon as the confidence interval looks good would declare
# far more than 5 % false winners.
WITH_VERDICT = frozenset({ExperimentStatus.FINISHED, ExperimentStatus.FAILED})
RUN_FIELDS = {"batch_size": "batch", "ema_decay": "ema"}  # where a run's field is not named like its setting
NO_GAMES = EloComparison(verdict="undecided", games=0, wins=0, elo=None, low=None, high=None)


@dataclass(frozen=True, slots=True)
class VariantResult:
    """A variant's result against the base."""

    number: int  # counts from 1
    comparison: EloComparison
    text: str
    diverged: int = 0  # the number of seeds whose training diverged


def compare_variants(state: ClusterState, experiment: Experiment) -> list[VariantResult]:
    """Compare each variant with the base, using the trials that have finished."""
    return [_compare_variant(state, experiment, number) for number in range(1, len(experiment.plan.arms))]


def find_winner(results: Sequence[VariantResult]) -> VariantResult | None:
    """Return the best of the variants that are better than the base, if there is one."""
    better_results = [result for result in results if result.comparison.verdict == "better"]
    return max(better_results, key=lambda result: result.comparison.wins, default=None)


def describe_result(experiment: Experiment, results: Sequence[VariantResult]) -> str:
    """Describe the verdict of an experiment that has ended, or say why it has none."""
    progress = format_completed_count(experiment)
    if experiment.status is ExperimentStatus.CANCELLED:
        return f"Cancelled after {progress}, without a verdict."
    stop_note = f" Stopped after {progress}: {experiment.reason.rstrip('.')}." if experiment.reason else ""
    if not experiment.results:
        return f"No verdict.{stop_note}"
    if len(results) == 1:
        return results[0].text + stop_note
    if winner := find_winner(results):
        return f"Winner: {winner.text}{stop_note}"
    return f"No variant was shown to be better than the base.{stop_note}"


def format_completed_count(experiment: Experiment) -> str:
    """Say how much of the plan was completed, such as "3 of 8 seeds"."""
    design = experiment.plan.design
    if design.runs:
        return f"{len(experiment.results):,} of {design.trials:,} seeds"
    games_per_trial = design.blocks * ConfigKey.parse(design.game).players
    return f"{len(experiment.results) * games_per_trial:,} of {design.trials * games_per_trial:,} games"


def read_base_value(state: ClusterState, experiment: Experiment, key: str) -> SettingValue:
    """Return the value of a setting with which the base of a training experiment trains, or None if it is unknown."""
    run = experiment.plan.design.runs[0]
    if run.parent is not None and key == "training.size":
        parent = state.learner(run.game).nets.get(run.parent)
        return None if parent is None else parent.arch
    name = key.removeprefix("training.")
    return getattr(run, RUN_FIELDS.get(name, name), None)


def _compare_variant(state: ClusterState, experiment: Experiment, number: int) -> VariantResult:
    arms = experiment.plan.arms
    label = arms[number].label
    outcomes = [result.outcome for result in experiment.results.values()]
    matches = [outcome.counts[number - 1] for outcome in outcomes]
    if not matches:
        return VariantResult(number, NO_GAMES, f"{label}: no games have finished.")

    base_label = arms[0].label
    if experiment.plan.design.runs:
        comparison = compare_across_seeds(matches, len(arms) - 1)
        base_values = [format_yaml_value(read_base_value(state, experiment, key)) for key in arms[number].settings]
        base_label += f" ({', '.join(base_values)})"
    else:
        comparison = compare_players([sum(column) for column in zip(*matches, strict=True)], len(arms) - 1)

    text = comparison.describe(label, base_label)
    if experiment.status not in WITH_VERDICT:
        text = f"{label} against {base_label}, preliminary: {comparison.difference_text}."
        comparison = replace(comparison, verdict="undecided")
    diverged = sum(number in outcome.diverged for outcome in outcomes)
    if diverged:
        seeds = "1 seed" if diverged == 1 else f"{diverged} seeds"
        text += f" Its training diverged with {seeds}; those games count as lost."
    return VariantResult(number, comparison, text, diverged)
