"""Single decisions about experiments; tests/unit/managers/experiments runs whole ones."""

import pytest

from managers.deciders.scheduling.trial_scheduler import cluster_trial_slots, decide_experiments
from managers.state.commands import EndExperiment, Enqueue, ReportExperimentSlots
from managers.state.records.experiments import (
    READING_S,
    Experiment,
    ExperimentArm,
    ExperimentPlan,
    ExperimentSlotUsage,
    TrialResult,
)
from managers.state.records.tasks import TrialDesign, TrialOutcome
from tests.support.builders.cluster_state import START
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import (
    IMPLAUSIBLE_BYTES,
    RENTAL_1,
    make_ended_job,
    make_job,
    make_member,
    make_run,
    make_state,
    make_trial,
    select_commands,
)


def build_experiment(number=1, share=0.5, budget_s=1e6, took_s=None, **usage):
    """Trials are planned to take 25 s. With `took_s`, one has finished."""
    design = TrialDesign(**make_trial().model_dump(include=set(TrialDesign.model_fields)))
    arms = (ExperimentArm(label="base"), ExperimentArm(label="variant"))
    plan = ExperimentPlan(name="test", arms=arms, design=design, share=share, budget_s=budget_s, trial_s=25)
    results = {}
    if took_s:
        results[19] = TrialResult(job="done", node="a", took_s=took_s, outcome=TrialOutcome(counts=[(0, 1, 0)]))
    return Experiment(
        id=number, plan=plan, created_at=0, results=results, usage=ExperimentSlotUsage(**{"at": START} | usage)
    )


def decide(*experiments, jobs=(), cores=20):
    state = make_state(
        make_member(cores=cores), *jobs, experiments={experiment.id: experiment for experiment in experiments}
    )
    return decide_experiments(build_settings(), state, START)


@pytest.mark.parametrize(
    ("fields", "running_s", "queued", "has_ended"),
    [
        ({"budget_s": 350}, [], 3, False),  # unmeasured trials count at four times their planned time
        ({"budget_s": 10}, [], 1, False),
        ({"budget_s": 10}, [0], 0, False),
        ({"budget_s": 10, "used_s": 10}, [10], 0, True),
        ({"budget_s": 350, "took_s": 50, "used_s": 100}, [], 5, False),
        ({"budget_s": 360, "took_s": 50, "used_s": 100}, [30, 30, 200], 4, False),
        ({"budget_s": 90, "took_s": 50, "used_s": 50}, [], 0, True),
    ],
)
def test_trials_are_queued_while_the_budget_covers_them_and_the_rest_of_the_running_ones(
    fields, running_s, queued, has_ended
):
    decision = decide(build_experiment(**fields), jobs=[make_job(make_trial(), "a", ago_s) for ago_s in running_s])
    assert len(select_commands(decision, Enqueue)) == queued
    assert bool(select_commands(decision, EndExperiment)) == has_ended


@pytest.mark.parametrize(
    ("cores", "took_s", "saved_s", "queued"),
    [(9, 80, 29, 2), (9, 80, 30, 3), (8, 80, 999, 2), (9, None, 0, 2), (1, None, 0, 1), (1, 80, 0, 0)],
)
def test_a_fraction_of_a_slot_is_saved_up_for_an_extra_trial(cores, took_s, saved_s, queued):
    experiment = build_experiment(share=0.25, took_s=took_s, capacity_s=4 * saved_s)
    assert len(select_commands(decide(experiment, cores=cores), Enqueue)) == queued


def test_experiments_together_leave_one_slot_to_the_loop():
    decision = decide(build_experiment(1, 0.25), build_experiment(2, 0.25), cores=2)
    assert [command.task.experiment for command in select_commands(decision, Enqueue)] == [1]


def test_a_running_trial_counts_toward_the_share_of_its_experiment():
    assert len(select_commands(decide(build_experiment(), jobs=[make_job(make_trial(), "a")], cores=4), Enqueue)) == 1


@pytest.mark.parametrize(("slots", "ago_s", "readings"), [(2, 1, 0), (2, READING_S, 1), (0, READING_S, 0)])
def test_unchanged_usage_is_recorded_at_intervals_unless_there_is_none(slots, ago_s, readings):
    decision = decide(build_experiment(slots=slots, at=START - ago_s), cores=slots)
    assert len(select_commands(decision, ReportExperimentSlots)) == readings


def test_failures_of_other_jobs_do_not_end_an_experiment():
    jobs = [make_ended_job(task, status="failed") for task in (make_run(), make_trial(experiment=2))]
    assert not select_commands(decide(build_experiment(), jobs=jobs), EndExperiment)


@pytest.mark.parametrize(
    ("member", "slots"),
    [
        ({}, 16),
        ({"node": RENTAL_1}, 8),
        ({"node": "unfit"}, 0),
        ({"draining": True}, 0),
        ({"memory_bytes": IMPLAUSIBLE_BYTES}, 0),
    ],
)
def test_only_credible_gpus_that_take_jobs_are_slots(member, slots):
    state = make_state(make_member(cores=32, gpus=16, **member))
    assert cluster_trial_slots(state, build_settings(), {"unfit"}, needs_gpu=True) == slots
