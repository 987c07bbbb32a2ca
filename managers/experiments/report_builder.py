"""Describes an experiment: its plan, progress, cost and verdict."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace

from managers.deciders.scheduling.trial_scheduler import SHARES_MAX, admitted_experiments
from managers.experiments.arms import format_values, stable_net_name
from managers.experiments.base_settings import find_changed_values, read_base_values
from managers.experiments.planner import format_cost
from managers.experiments.schemas import ExperimentReport, TrialReport, VariantReport
from managers.report.text_format import count_with_noun
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.experiments import Experiment, ExperimentPlan, ExperimentStatus
from managers.state.records.jobs import ASSIGNED
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import Values
from ringrift_core.evaluation.matches.significance import (
    POWER,
    compare_across_seeds,
    compare_players,
    count_games,
    count_wins,
    min_detectable_elo,
)
from ringrift_core.game.config_key import ConfigKey

# Running and cancelled experiments get no verdict. Stopping as soon as the confidence interval looks good would declare
# far more than 5 % false winners.
WITH_VERDICT = frozenset({ExperimentStatus.FINISHED, ExperimentStatus.FAILED})


def build_report(state: ClusterState, experiment: Experiment, settings: Settings) -> ExperimentReport:
    """The report on an experiment, which need not be in the state yet."""
    plan = experiment.plan
    design = experiment.plan.design
    usage = experiment.usage
    base = read_base_values(state, experiment)
    changed = find_changed_values(state, settings, experiment)
    variants = tuple(
        _add_base(_build_variant_report(experiment, number), base, changed) for number in range(1, len(plan.arms))
    )
    better_variants = [variant for variant in variants if variant.verdict == "better"]
    winner = max(better_variants, key=lambda variant: variant.wins, default=None)

    used_share = usage.used_s / usage.capacity_s if usage.capacity_s else 0.0
    used, budget = (format_cost(seconds, plan.slot_unit_name) for seconds in (usage.used_s, plan.budget_s))
    is_running = experiment.is_running
    summary = _describe_progress(state, experiment) if is_running else _describe_verdict(experiment, variants, winner)
    return ExperimentReport(
        id=experiment.id,
        name=plan.name,
        kind="training" if design.runs else "match",
        game=design.game,
        status=experiment.status,
        created_at=experiment.created_at,
        ended_at=experiment.ended_at,
        summary=summary,
        plan=tuple(_describe_plan(state, plan, base)),
        cost=f"Cost: {used} (budget: {budget}), on {used_share:.0%} of the cluster (share: {plan.share:.0%}).",
        variants=variants,
        winner=None if winner is None else winner.number,
        adopted=_adopted_variant(state, experiment),
        detectable_elo=round(_detectable_elo(plan), 1),
        trials_planned=design.trials,
        trials=tuple(_build_trial_reports(experiment)),
        jobs=tuple(job.id for job in state.jobs.active_trials(experiment.id)) if is_running else (),
        unit=plan.slot_unit_name,
        estimated_s=design.trials * plan.trial_s,
        budget_s=plan.budget_s,
        used_s=usage.used_s,
        share=plan.share,
        used_share=used_share,
    )


def _build_variant_report(experiment: Experiment, number: int) -> VariantReport:
    arms = experiment.plan.arms
    outcomes = [result.outcome for result in experiment.results.values()]
    label = arms[number].label
    matches = [outcome.counts[number - 1] for outcome in outcomes]
    if not matches:
        return VariantReport(number=number, **dict(arms[number]), text=f"{label}: no games have finished.")

    if experiment.plan.design.runs:
        comparison = compare_across_seeds(matches, len(arms) - 1)
    else:
        comparison = compare_players([sum(column) for column in zip(*matches, strict=True)], len(arms) - 1)

    text = comparison.describe(label, arms[0].label)
    if experiment.status not in WITH_VERDICT:
        text = f"{label}, preliminary: {comparison.difference_text}."
        comparison = replace(comparison, verdict="undecided")
    if diverged := sum(number in outcome.diverged for outcome in outcomes):
        text += f" Its training diverged with {count_with_noun(diverged, 'seed')}; those games count as lost."
    return VariantReport(number=number, **dict(arms[number]), **asdict(comparison), text=text, diverged=diverged)


def _add_base(variant: VariantReport, base: Values, changed: Values) -> VariantReport:
    """Add what the variant was compared with, and a warning if the cluster has moved on to other values."""
    untested = {key: value for key, value in changed.items() if (key, value) not in variant.settings.items()}
    text = variant.text
    if untested:
        before = format_values({key: base[key] for key in untested})
        text += f" The base had {before}, but the cluster now has {format_values(untested)}."
    replaced = {key: base.get(key) for key in variant.settings}
    outdated = any(key in untested for key in replaced)
    return variant.model_copy(update={"base_settings": replaced, "outdated": outdated, "text": text})


def _build_trial_reports(experiment: Experiment) -> Iterator[TrialReport]:
    for number, result in sorted(experiment.results.items()):
        games = count_games(result.outcome.counts[0])
        wins = tuple(map(count_wins, result.outcome.counts))
        yield TrialReport(
            number=number + 1, job=result.job, node=result.node, took_s=result.took_s, games=games, wins=wins
        )


def _adopted_variant(state: ClusterState, experiment: Experiment) -> int | None:
    if experiment.adopted is None or state.settings is None:
        return None
    number = experiment.adopted.variant
    return number if experiment.plan.arms[number].settings.items() <= state.settings.values.items() else None


def _detectable_elo(plan: ExperimentPlan) -> float:
    design = plan.design
    players = ConfigKey.parse(plan.design.game).players
    seeds = design.trials if design.runs else None
    return min_detectable_elo(design.trials * design.blocks * players, players, len(plan.arms) - 1, seeds)


def _describe_plan(state: ClusterState, plan: ExperimentPlan, base_values: Values) -> Iterator[str]:
    design = plan.design
    learner = state.learner(plan.design.game)
    games = design.blocks * ConfigKey.parse(design.game).players
    variants = count_with_noun(len(plan.arms) - 1, "variant")
    if design.runs:
        base = design.runs[0]
        effort = design.players[0].search.removeprefix(":")
        parent = learner.nets.get(base.parent or "")
        start = stable_net_name(learner, parent) if parent else base.parent or "random weights"
        search = effort if effort.endswith("s") else count_with_noun(int(effort), "simulation")
        yield f"Each of {design.trials} seeds trains the base and {variants} from {start} on the same games."
        yield f"The base trains for {count_with_noun(base.steps, 'step')} of {base.batch:,} samples."
        tested = {key: base_values.get(key) for arm in plan.arms for key in arm.settings}
        yield f"The base has {format_values(tested)}."
        yield f"Each variant then plays {games:,} games of {design.game} against it, with {search} per decision."
        if len({run.size for run in design.runs}) > 1 and not effort.endswith("s"):
            yield "Equal simulations favour the larger net; set seconds per decision to compare at equal time."
    else:
        yield f"Each player plays {design.trials * games:,} games of {design.game} against {plan.arms[0].label}."

    estimate = format_cost(design.trials * plan.trial_s, plan.slot_unit_name)
    budget = format_cost(plan.budget_s, plan.slot_unit_name)
    yield f"Estimated cost: {estimate} (budget: {budget}), on up to {plan.share:.0%} of the cluster."
    yield f"Smallest detectable difference: about {_detectable_elo(plan):.0f} Elo (found {POWER:.0%} of the time)."


def _format_completed_count(experiment: Experiment) -> str:
    design = experiment.plan.design
    if design.runs:
        return f"{len(experiment.results):,} of {design.trials:,} seeds"
    games_per_trial = design.blocks * ConfigKey.parse(design.game).players
    return f"{len(experiment.results) * games_per_trial:,} of {design.trials * games_per_trial:,} games"


def _describe_progress(state: ClusterState, experiment: Experiment) -> str:
    if experiment.id not in state.experiments:
        return "Dry run: nothing was started."
    return f"{_format_completed_count(experiment)} finished. {_describe_activity(state, experiment)}"


def _describe_activity(state: ClusterState, experiment: Experiment) -> str:
    jobs = state.jobs.active_trials(experiment.id)
    unit = experiment.plan.slot_unit_name
    if state.halt is not None:
        return "The cluster is halted."
    if busy := sum(job.status in ASSIGNED for job in jobs):
        return f"Running on {count_with_noun(busy, unit)}."
    if all(admitted.id != experiment.id for admitted in admitted_experiments(state)):
        return f"Waiting for earlier experiments, because together they may use only {SHARES_MAX:.0%} of the cluster."
    if failed := next((job for job in jobs if job.attempts), None):
        return f"{failed.id} will be retried: {describe_job_end_reason(failed)}"
    if not experiment.usage.slots:
        return f"Waiting for a machine that offers a {unit} for experiments."
    return f"Waiting for a free {unit}." if jobs or not experiment.results else "Pausing to stay within its share."


def _describe_verdict(experiment: Experiment, variants: Sequence[VariantReport], winner: VariantReport | None) -> str:
    progress = _format_completed_count(experiment)
    if experiment.status is ExperimentStatus.CANCELLED:
        return f"Cancelled after {progress}, without a verdict."
    stop_note = f" Stopped after {progress}: {experiment.reason}." if experiment.reason else ""
    if not experiment.results:
        return f"No verdict.{stop_note}"
    if len(variants) == 1:
        return variants[0].text + stop_note
    return (f"Winner: {winner.text}" if winner else "No variant was shown to be better than the base.") + stop_note
