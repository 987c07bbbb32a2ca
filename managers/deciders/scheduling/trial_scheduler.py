"""Queues the trials of experiments within their shares and budgets, meters their cost, and ends them; pure.

A trial has one slot: a GPU, or a core of a machine without one. The Dispatcher places it, in place of selfplay.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from math import floor
from statistics import fmean

from managers.audit.trust import TrustPolicy
from managers.deciders.decision import Decision
from managers.deciders.scheduling.training_limits import GUEST_GPUS_MAX
from managers.state.cluster_state import ClusterState
from managers.state.commands import CommandPayload, DiscardNodeTrials, EndExperiment, Enqueue, ReportExperimentSlots
from managers.state.reason_messages import describe_job_end_reason
from managers.state.records.experiments import READING_S, Experiment, ExperimentSlotUsage, ExperimentStatus
from managers.state.records.jobs import ASSIGNED, Job, JobStatus
from managers.state.records.members import Member
from managers.state.records.tasks import TrialTask
from managers.state.reducers.apply_command import derive_seed
from ringrift_core.config.schema import Settings

TRIAL_PRIORITY = 55  # above selfplay, below all other work of the learning loop
TRIAL_ATTEMPTS = 6  # with backoff, this many attempts outlast the restart of a node that has a net's only copy
SHARES_MAX = 0.5  # limit on the shares of concurrent experiments together; later ones wait
# Until a trial has been measured, assume this multiple of its planned time, so that few trials are unfinished when the
# budget runs out.
ESTIMATE_MARGIN = 4.0
ROUNDING = 1e-9  # tolerance for floating-point errors in shares
OUT_OF_BUDGET = "the budget allows no further trial"


def decide_experiments(
    settings: Settings, state: ClusterState, now: float, unfit: Collection[str] = (), withdrawn: Collection[str] = ()
) -> Decision:
    """The next steps of all experiments. `unfit` nodes get no jobs; the results of `withdrawn` guests do not count."""
    commands = list[CommandPayload]()
    for experiment in admitted_experiments(state):
        if withdrawn_nodes := sorted(
            {result.node for result in experiment.results.values() if result.node in withdrawn}
        ):
            commands += [DiscardNodeTrials(experiment=experiment.id, node=node) for node in withdrawn_nodes]
            continue

        # Measure the cost so far, and end the experiment if it is complete, has failed or is out of budget.
        jobs = state.jobs.active_trials(experiment.id)
        last_usage = experiment.usage
        slots = cluster_trial_slots(state, settings, {*unfit, *withdrawn}, needs_gpu=experiment.plan.design.needs_gpu)
        reading = {"busy": sum(job.status in ASSIGNED for job in jobs), "slots": 0 if state.halt else slots}
        usage = last_usage.advance(now).model_copy(update=reading)
        if end := _decide_experiment_end(state, experiment, jobs, usage, now):
            commands.append(end)
            continue

        is_due = any(reading.values()) and now - last_usage.at >= READING_S
        if is_due or (usage.busy, usage.slots) != (last_usage.busy, last_usage.slots):
            commands.append(ReportExperimentSlots(experiment=experiment.id, busy=usage.busy, slots=usage.slots))

        # Queue as many trials as both the experiment's share and its budget allow.
        new_trials = sum(isinstance(payload, Enqueue) for payload in commands)
        other_trials = len(state.jobs.active_trials()) + new_trials - len(jobs)
        vacant_slots = _concurrent_trials_max(experiment, usage, other_trials) - len(jobs)
        trial_count = min(vacant_slots, _affordable_trials(experiment, jobs, usage, now))
        commands += _queue_trials(state, experiment, jobs, max(0, trial_count))
    return Decision(tuple(commands))


def admitted_experiments(state: ClusterState) -> Iterator[Experiment]:
    """The experiments whose turn it is: the oldest, and the next ones while their shares fit SHARES_MAX."""
    total = 0.0
    for experiment in state.experiments.values():
        if experiment.is_running:
            if total and total + experiment.plan.share > SHARES_MAX + ROUNDING:
                return
            total += experiment.plan.share
            yield experiment


def cluster_trial_slots(state: ClusterState, settings: Settings, unfit: Collection[str], *, needs_gpu: bool) -> int:
    """How many trials the cluster could run at once if it did nothing else."""
    trust = TrustPolicy.from_settings(settings)
    return sum(
        member_trial_slots(member, needs_gpu=needs_gpu)
        for node, member in state.members.items()
        if member.is_real and not (member.draining or node in unfit or trust.refusal_reason(member.origin, "trial"))
    )


def member_trial_slots(member: Member, *, needs_gpu: bool) -> int:
    """How many trials one machine can run at once."""
    if not member.gpus:
        return 0 if needs_gpu else member.cores
    return min(member.cores, member.gpus, GUEST_GPUS_MAX if member.is_guest else member.gpus)


def expected_trial_s(experiment: Experiment) -> float:
    """How long a trial takes: as measured, or else as planned."""
    return max(1.0, fmean([result.took_s for result in experiment.results.values()] or [experiment.plan.trial_s]))


def _decide_experiment_end(
    state: ClusterState, experiment: Experiment, jobs: Sequence[Job], usage: ExperimentSlotUsage, now: float
) -> EndExperiment | None:
    end = partial(EndExperiment, experiment=experiment.id)
    if len(experiment.results) >= experiment.plan.design.trials:
        return end(status=ExperimentStatus.FINISHED)
    # The pass that took the latest reading has already checked older jobs.
    for job in state.jobs.recent_jobs(max(experiment.created_at, experiment.usage.at - READING_S)):
        is_own = job.task.kind == "trial" and job.task.experiment == experiment.id
        if is_own and job.status in {JobStatus.FAILED, JobStatus.LOST}:
            return end(status=ExperimentStatus.FAILED, reason=f"{job.id} failed: {describe_job_end_reason(job)}")
    if usage.used_s >= experiment.plan.budget_s or not (jobs or _affordable_trials(experiment, jobs, usage, now)):
        return end(status=ExperimentStatus.FINISHED, reason=OUT_OF_BUDGET)
    return None


def _concurrent_trials_max(experiment: Experiment, usage: ExperimentSlotUsage, other_trials: int) -> int:
    """Return how many trials of an experiment may be active, given those of other experiments.

    A quota such as 2.3 slots always runs two trials and saves up the fraction. A third starts once the savings cover
    half of the time by which it will exceed the quota.
    """
    share = experiment.plan.share
    quota = share * usage.slots
    whole_slots = floor(quota + ROUNDING)
    saved_s = share * usage.capacity_s - usage.used_s
    excess_s = (whole_slots + 1 - quota) * expected_trial_s(experiment)
    has_extra = quota - whole_slots > ROUNDING and (saved_s >= excess_s / 2 or not (whole_slots or experiment.results))
    spare_slots = usage.slots if share == 1 else max(1, usage.slots - 1)  # the loop's runs and gauntlets keep a slot
    return min(whole_slots + has_extra, spare_slots - other_trials)


def _affordable_trials(experiment: Experiment, jobs: Sequence[Job], usage: ExperimentSlotUsage, now: float) -> int:
    """How many more trials the budget is expected to cover; the first one always gets its chance."""
    trial_s = expected_trial_s(experiment) * (1.0 if experiment.results else ESTIMATE_MARGIN)
    committed_s = sum(max(0.0, trial_s - (now - (job.started_at or now))) for job in jobs)
    covered_trials = floor((experiment.plan.budget_s - usage.used_s - committed_s) / trial_s)
    return max(covered_trials, 0 if jobs or experiment.results else 1)


def _queue_trials(state: ClusterState, experiment: Experiment, jobs: Sequence[Job], count: int) -> Iterator[Enqueue]:
    design = experiment.plan.design
    taken_numbers = {*experiment.results, *(job.task.number for job in jobs if job.task.kind == "trial")}
    for number in [number for number in range(design.trials) if number not in taken_numbers][:count]:
        total = state.learner(design.game).total_data
        seed = derive_seed(f"trial/{design.seed}", number)
        shared_fields = {"seed": seed, "rows_made": total.rows, "games_made": total.games}
        runs = tuple(run.model_copy(update=shared_fields) for run in design.runs)
        task = TrialTask(**dict(design.model_copy(update={"runs": runs})), experiment=experiment.id, number=number)
        yield Enqueue(task=task, priority=TRIAL_PRIORITY, attempts_max=TRIAL_ATTEMPTS)
