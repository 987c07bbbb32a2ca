"""The limits, slot time and trial results of experiments in the state."""

import pytest

from managers.state import commands
from managers.state.records import experiments
from managers.state.records.experiments import READING_MAX_S, ExperimentArm, ExperimentPlan
from managers.state.records.tasks import TrialDesign, TrialOutcome, TrialPlayer, TrialTask
from tests.support.builders.cluster_state import GAME
from tests.unit.managers.event_recorder import EventRecorder

DESIGN = TrialDesign(game=GAME, players=(TrialPlayer(built_in="random"),) * 2, trials=2, blocks=3, seed=1)
PLAN = ExperimentPlan(
    name="test",
    arms=(ExperimentArm(label="base"), ExperimentArm(label="variant")),
    design=DESIGN,
    share=0.5,
    budget_s=100,
    trial_s=10,
)
START = commands.StartExperiment(plan=PLAN)


def end(number):
    return commands.EndExperiment(experiment=number, status="cancelled")


@pytest.fixture
def cluster():
    cluster = EventRecorder()
    cluster.do(START)
    return cluster


def test_a_plan_needs_an_arm_for_each_player():
    with pytest.raises(ValueError, match="each arm needs one player"):
        ExperimentPlan(**dict(PLAN) | {"arms": ()})


def test_few_experiments_run_at_once_and_each_ends_once_and_is_later_forgotten(cluster, monkeypatch):
    monkeypatch.setattr(experiments, "RUNNING_MAX", 2)
    monkeypatch.setattr(experiments, "EXPERIMENTS_MAX", 2)
    assert cluster.names(START) == []
    cluster.expect_refusal(START)
    assert cluster.names(end(2)) == ["EXPERIMENT_ENDED"]
    assert cluster.names(commands.ReportExperimentSlots(experiment=1, busy=0, slots=1)) == []
    cluster.expect_refusal(end(2))
    cluster.do(START)
    assert list(cluster.state.experiments) == [1, 3]


def test_slots_are_charged_between_readings_but_not_through_a_long_gap(cluster):
    cluster.do(commands.ReportExperimentSlots(experiment=1, busy=2, slots=8))
    cluster.do(commands.ReportExperimentSlots(experiment=1, busy=1, slots=1), after_s=10)
    cluster.do(end(1), after_s=9000)
    usage = cluster.state.experiments[1].usage
    assert (usage.used_s, usage.capacity_s) == (20 + READING_MAX_S, 80 + READING_MAX_S)


def test_a_trial_counts_once_and_only_with_the_planned_games(cluster):
    task = TrialTask(**dict(DESIGN), experiment=1, number=0)
    job = cluster.enqueue(task)
    fence = cluster.start_job(job)
    cluster.expect_refusal(commands.Complete(job=job, fence=fence, outcome=TrialOutcome(counts=((1, 1, 0),))))
    cluster.do(commands.Complete(job=job, fence=fence, outcome=TrialOutcome(counts=((1, 1, 1),))), after_s=7)
    result = cluster.state.experiments[1].results[0]
    assert (result.node, result.took_s) == (cluster.node, 7)
    cluster.expect_refusal(commands.Enqueue(task=task, priority=1))


@pytest.mark.parametrize(
    ("number", "variant", "is_adopted"), [(1, 1, True), (1, 0, False), (1, 2, False), (2, 1, False)]
)
def test_only_an_existing_variant_can_be_adopted(cluster, number, variant, is_adopted):
    change = commands.ChangeSettings(expected=0, values={"seed": 2}, by="me", source="set")
    assert (
        cluster.submit(commands.AdoptVariant(experiment=number, variant=variant, change=change)).accepted is is_adopted
    )


def test_the_end_of_an_experiment_cancels_only_its_own_trials(cluster):
    cluster.do(START)
    jobs = [cluster.enqueue(TrialTask(**dict(DESIGN), experiment=number, number=0)) for number in (1, 2)]
    jobs.append(cluster.start_selfplay())
    cluster.do(end(1))
    assert [cluster.job(job).status for job in jobs] == ["cancelled", "queued", "running"]
