"""Writing a setting's default changes no decision."""

from functools import cache

import pytest

from managers.deciders.decider_set import DeciderSet
from managers.deciders.learning.evaluation_budget import canary_interval_s
from managers.deciders.learning.recipe import current_plan
from managers.deciders.scheduling.training_limits import concurrent_runs_max
from managers.state.records.tasks import CanaryTask
from ringrift_core.config.loading import load_settings, parse_override
from ringrift_core.config.settings_catalog import all_settings
from tests.support.builders.cluster_state import GAME, START, A, B
from tests.unit.managers.deciders.snapshots import make_ended_job, make_learner, make_member, make_net, make_state

SECTIONS = sorted({key.rpartition(".")[0] for key in all_settings()})
TWO_GAMES = {"games": f"[{GAME}, square8_2p]"}  # with one game, the limit on concurrent runs has no effect
SLOW_CANARY = make_ended_job(
    CanaryTask(game=GAME, model=A, opponents=("heuristic",), number=1, games=2, seed=1), took_s=600
)
STATES = [
    make_state(make_member(cores=16), *records)
    for records in (
        [make_learner(rows=100_000)],
        [make_learner(make_net(A, samples_total=80_000), rows=200_000)],
        [make_learner(make_net(B, samples_total=20_000_000), champions=(A,), rows=9_000_000), SLOW_CANARY],
    )
]


def decide(written):
    """Everything that the leader would do and plan in STATES, with these settings from the command line."""
    overrides = dict(parse_override(f"{key}={text}") for key, text in written.items())
    settings = load_settings(overrides=overrides | {"node.data_dir": "/"}, environment={}).settings
    deciders = DeciderSet(settings, lambda *_: False, dict, dict)
    steps = (deciders.populator, deciders.training, deciders.feedback, deciders.shadow, deciders.ratings)
    return [
        (
            [step.decide(state, START) for step in (*steps, deciders.dispatcher, deciders.rollbacks)],
            current_plan(state, settings, GAME),
            canary_interval_s(state, settings, GAME),
            concurrent_runs_max(state, settings),
        )
        for state in STATES
    ]


@cache
def decide_without_settings():
    return decide({}), decide(TWO_GAMES)


@pytest.mark.parametrize("section", SECTIONS)
def test_writing_the_defaults_changes_no_decision(section):
    defaults = {
        key: setting.default
        for key, setting in all_settings().items()
        if key.rpartition(".")[0] == section and setting.default
    }
    assert (decide(defaults), decide(defaults | TWO_GAMES)) == decide_without_settings()


@pytest.mark.parametrize(
    ("key", "number"),
    [
        ("selfplay.search_version", "1"),
        ("training.learning_rate", "0.001"),
        ("training.trigger_threshold_games", "300"),
        ("training.max_concurrent_jobs", "1"),
        ("training.bootstrap_steps", "300"),
        ("evaluation.shadow_interval_seconds", "300"),
    ],
)
def test_a_number_differs_from_auto_even_if_auto_often_chooses_it(key, number):
    assert all_settings()[key].default == "auto"
    assert decide(TWO_GAMES | {key: number}) != decide_without_settings()[1]
