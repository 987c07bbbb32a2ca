"""Describes an experiment: its plan, progress, cost and verdict."""

from collections.abc import Iterator
from dataclasses import asdict, replace

from managers.deciders.learning.experiment_verdicts import (
    VariantResult,
    compare_variants,
    describe_result,
    find_winner,
    format_completed_count,
)
from managers.deciders.scheduling.trial_scheduler import SHARES_MAX, admitted_experiments
from managers.experiments.arms import format_values, stable_net_name
from managers.experiments.base_settings import find_changed_values, read_base_values
from managers.experiments.planner import format_cost
from managers.experiments.schemas import ArmCurve, ExperimentCurves, ExperimentReport, TrialReport, VariantReport
from managers.report.text_format import count_with_noun
from managers.state.cluster_state import ClusterState
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.experiments import Experiment, ExperimentPlan
from managers.state.records.jobs import ASSIGNED
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_patch import Values
from ringrift_core.evaluation.matches.significance import (
    POWER,
    count_games,
    count_wins,
    min_detectable_elo,
)
from ringrift_core.game.config_key import ConfigKey


def build_report(state: ClusterState, experiment: Experiment, settings: Settings) -> ExperimentReport:
    """The report on an experiment, which need not be in the state yet."""
    plan = experiment.plan
    design = experiment.plan.design
    usage = experiment.usage
    base = read_base_values(state, experiment)
    changed = find_changed_values(state, settings, experiment)
    results = compare_variants(state, experiment)
    winner = find_winner(results)
    variants = tuple(_build_variant_report(plan, result, base, changed) for result in results)
    # The summary quotes a variant's text together with its warning about a changed base.
    results = [replace(result, text=variant.text) for result, variant in zip(results, variants, strict=True)]

    used_share = usage.used_s / usage.capacity_s if usage.capacity_s else 0.0
    used, budget = (format_cost(seconds, plan.slot_unit_name) for seconds in (usage.used_s, plan.budget_s))
    is_running = experiment.is_running
    summary = _describe_progress(state, experiment) if is_running else describe_result(experiment, results)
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
        base=plan.arms[0].label,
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


def build_curves(experiment: Experiment) -> ExperimentCurves:
    """Collect the loss curves that the trials of an experiment have reported."""
    curves = []
    for number, result in sorted(experiment.results.items()):
        for arm, (run, points) in enumerate(zip(experiment.plan.design.runs, result.outcome.curves, strict=False)):
            if points:
                curves.append(ArmCurve(trial=number + 1, arm=arm, batch=run.batch, points=points))
    return ExperimentCurves(curves=tuple(curves))


def _build_variant_report(plan: ExperimentPlan, result: VariantResult, base: Values, changed: Values) -> VariantReport:
    """Report a result with the base's values, and warn if the cluster has moved on to other values."""
    arm = plan.arms[result.number]
    untested = {key: value for key, value in changed.items() if (key, value) not in arm.settings.items()}
    warning = ""
    if untested:
        before = format_values({key: base[key] for key in untested})
        warning = f"The base had {before}, but the cluster now has {format_values(untested)}."
    return VariantReport(
        number=result.number,
        **dict(arm),
        **asdict(result.comparison),
        text=f"{result.text} {warning}".strip(),
        diverged=result.diverged,
        base_settings={key: base.get(key) for key in arm.settings},
        base_warning=warning,
        outdated=any(key in untested for key in arm.settings),
    )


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


def _describe_progress(state: ClusterState, experiment: Experiment) -> str:
    if experiment.id not in state.experiments:
        return "Dry run: nothing was started."
    return f"{format_completed_count(experiment)} finished. {_describe_activity(state, experiment)}"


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
