"""Applies the commands about experiments; apply_command.py ends their jobs."""

from managers.state.cluster_state import ClusterState
from managers.state.commands import (
    AdoptVariant,
    DiscardNodeTrials,
    EndExperiment,
    ReportExperimentSlots,
    StartExperiment,
)
from managers.state.records import experiments
from managers.state.records.jobs import Job
from managers.state.records.tasks import TrialOutcome, TrialTask
from managers.state.refusals import CommandRefused, RefusalCode


def start_experiment(state: ClusterState, payload: StartExperiment, now: float) -> ClusterState:
    """Add an experiment."""
    return state.model_copy(update={"experiments": experiments.add_experiment(state.experiments, payload.plan, now)})


def record_slot_usage(state: ClusterState, payload: ReportExperimentSlots, now: float) -> ClusterState:
    """Charge the time since the previous reading, and store the new one."""
    experiment = experiments.require_running(state.experiments, payload.experiment)
    usage = experiment.usage.advance(now).model_copy(update={"busy": payload.busy, "slots": payload.slots})
    return _store_experiment(state, experiment, usage=usage)


def complete_trial(state: ClusterState, job: Job, task: TrialTask, outcome: TrialOutcome, now: float) -> ClusterState:
    """Store the result of a trial job."""
    experiment = experiments.require_running(state.experiments, task.experiment)
    return _store_experiment(state, experiments.add_trial_result(experiment, job, task.number, outcome, now))


def discard_node_trials(state: ClusterState, payload: DiscardNodeTrials, _now: float) -> ClusterState:
    """Forget the results of one node."""
    experiment = experiments.require_running(state.experiments, payload.experiment)
    results = {number: result for number, result in experiment.results.items() if result.node != payload.node}
    return _store_experiment(state, experiment, results=results)


def end_experiment(state: ClusterState, payload: EndExperiment, now: float) -> ClusterState:
    """End an experiment; its results stay."""
    experiment = experiments.require_running(state.experiments, payload.experiment)
    usage = experiment.usage.advance(now)
    return _store_experiment(state, experiment, status=payload.status, reason=payload.reason, ended_at=now, usage=usage)


def record_variant_adoption(state: ClusterState, payload: AdoptVariant) -> ClusterState:
    """Remember which revision of the settings applies a variant."""
    experiment = state.experiments.get(payload.experiment)
    if experiment is None or not 0 < payload.variant < len(experiment.plan.arms):
        raise CommandRefused(RefusalCode.UNKNOWN_VARIANT, experiment=payload.experiment, variant=payload.variant)
    adopted = experiments.AdoptedVariant(variant=payload.variant, revision=payload.change.expected + 1)
    return _store_experiment(state, experiment, adopted=adopted)


def _store_experiment(state: ClusterState, experiment: experiments.Experiment, **changes: object) -> ClusterState:
    changed = {**state.experiments, experiment.id: experiment.model_copy(update=changes)}
    return state.model_copy(update={"experiments": changed})
