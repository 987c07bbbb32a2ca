"""What a trial is expected to cost, and how many seeds and games a budget buys."""

from dataclasses import replace

import pytest

from managers.experiments import planner
from managers.experiments.planner import TrialCostModel, plan_experiment
from managers.experiments.schemas import ExperimentRequest
from managers.state.cluster_state import ClusterState
from managers.state.records.jobs import SoloTrainingTime
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.net_cost import inference_multiplications
from tests.support.builders.cluster_state import GAME, OTHER_GAME, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_ended_job, make_state
from tests.unit.managers.experiments.test_experiments import Lab

MATCH = {"players": ("v1", "heuristic")}
CPU = TrialCostModel(OTHER_GAME, on_gpu=False)
GPU = replace(CPU, on_gpu=True)
RUN = training().model_copy(update={"steps": 100, "batch": 400})


@pytest.fixture(scope="module")
def lab():
    return Lab(nodes=1)


def test_a_decision_costs_its_time_limit_or_the_root_and_each_simulation():
    assert CPU.decision_s("nano", 0.5) == 0.5
    assert CPU.decision_s("nano", 9) == pytest.approx(10 * CPU.decision_s("nano", 0))
    assert 0 < CPU.decision_s(None, 9) < GPU.decision_s("nano", 9) < CPU.decision_s("nano", 9) < 1


def test_the_base_fills_all_other_seats_against_each_variant():
    assert CPU.game_block_s([10, 1, 2], players=3) == planner.DECISIONS[0] * (21 + 22)


@pytest.mark.parametrize(("alone_s", "on_gpu", "samples_per_s"), [(0, False, 400), (200, False, 200), (0, True, None)])
def test_a_speed_is_measured_without_helpers_and_only_on_the_same_device(alone_s, on_gpu, samples_per_s):
    pace = SoloTrainingTime(size="nano", alone_s=alone_s) if alone_s else None
    state = make_state(make_ended_job(RUN, took_s=110, pace=pace))
    speed = planner._measure_training_speed(state, GAME, on_gpu=on_gpu)
    assert speed == (samples_per_s and pytest.approx(samples_per_s * inference_multiplications(GAME, "nano")))


def test_a_run_takes_as_long_as_the_measured_or_assumed_speed_says():
    measured = replace(CPU, measured_train_per_s=2000 * inference_multiplications(OTHER_GAME, "nano"))
    assert measured.training_s(RUN, "nano") == pytest.approx(planner.CPU_START_S + 20)
    assert GPU.training_s(RUN, "nano") == planner.GPU_START_S + 2
    assert CPU.training_s(RUN, "micro") > CPU.training_s(RUN, "nano")


@pytest.mark.parametrize(
    ("fields", "trials", "blocks", "trial_s"),
    [
        ({}, 8, 200, 500),
        ({"seeds": 3, "games": 21}, 3, 11, 122),
        ({"budget_s": 2500}, 10, 50, 200),
        ({"budget_s": 2500, "seeds": 4}, 4, 200, 500),
        ({"budget_s": 2500, "games": 280}, 5, 140, 380),
        ({"budget_s": 450}, 3, 10, 120),
        (MATCH, 8, 63, 131),
        (MATCH | {"games": 4}, 2, 1, 7),
        (MATCH | {"games": 40, "budget_s": 1500}, 4, 5, 15),
        (MATCH | {"budget_s": 1500}, 10, 57, 119),
    ],
)
def test_a_budget_buys_seeds_first_and_then_games(lab, monkeypatch, fields, trials, blocks, trial_s):
    monkeypatch.setattr(TrialCostModel, "training_s", lambda *_: 47.5)  # with its start, a trial trains for 100 s
    monkeypatch.setattr(TrialCostModel, "game_block_s", lambda *_: 2.0)
    plan = lab.plan(**fields)
    assert (plan.design.trials, plan.design.blocks, plan.trial_s) == (trials, blocks, trial_s)
    assert plan.budget_s == fields.get("budget_s", max(3600, 8 * trials * trial_s))


def test_a_budget_must_cover_all_trials(lab):
    trial_s = lab.plan(seeds=4, games=10).trial_s
    with pytest.raises(InvalidArgumentError, match=r"needs about [1-9][\d.]* core-"):
        lab.plan(seeds=4, games=10, budget_s=3 * trial_s)


def test_deeper_searches_cost_more(lab):
    assert lab.plan(sims=800).trial_s > lab.plan(sims=8).trial_s


def test_an_experiment_is_named_after_its_arms_unless_it_has_a_name(lab):
    assert lab.plan().name == "training.learning_rate=0.003"
    assert lab.plan(**MATCH).name == "v1:64 against heuristic"
    assert lab.plan(name="mine").name == "mine"


@pytest.mark.parametrize(
    ("paused", "chosen", "game"),
    [([GAME], None, OTHER_GAME), ([GAME, OTHER_GAME], None, GAME), ([], OTHER_GAME, OTHER_GAME)],
)
def test_the_default_game_is_the_first_one_in_training(paused, chosen, game):
    request = ExperimentRequest(players=("random", "heuristic"), game=chosen)
    settings = build_settings(GAME, OTHER_GAME, paused_games=tuple(paused))
    assert plan_experiment(request, ClusterState(), settings).design.game == game
