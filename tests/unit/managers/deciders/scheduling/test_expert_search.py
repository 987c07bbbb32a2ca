"""The most trained bundled nets continue with the search that trained them."""

import pytest

from managers.deciders.learning.pacing import LearningLoopTuner
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.report.explanations import describe_learning_settings
from tests.support.builders.cluster_state import GAME, A, StateBuilder
from tests.support.builders.settings import build_settings


def state_with_champion(game=GAME, gpus=0):
    cluster = StateBuilder("a")
    cluster.join(cores=2, gpus=gpus)
    cluster.add_champion(A, game=game)
    return cluster.state


def choose_search(state, game=GAME, **selfplay):
    settings = build_settings(game, selfplay={"bootstrap": "expert", **selfplay})
    task = SelfplayScheduler(settings).build_task(state, game)
    return task.search_version, task.sims, task.full_share


@pytest.mark.parametrize(
    ("game", "gpus", "search"),
    [
        ("square8_2p", 0, (2, 32, 1.0)),
        ("hex8_2p", 0, (2, 32, 1.0)),
        ("hex8_2p", 1, (1, 16, None)),
        ("hex8_3p", 0, (1, 16, None)),
        ("square19_2p", 0, (1, 16, None)),
    ],
)
def test_only_the_most_trained_nets_get_the_slower_search(game, gpus, search):
    assert choose_search(state_with_champion(game, gpus), game) == search


@pytest.mark.parametrize(
    ("selfplay", "search"),
    [
        ({"bootstrap": "heuristic"}, (1, 16, None)),
        ({"search_version": 1}, (1, 16, None)),
        ({"sims": 8}, (1, 8, None)),
        ({"full_share": 0.5}, (2, 32, 0.5)),
    ],
)
def test_settings_take_precedence(selfplay, search):
    assert choose_search(state_with_champion(), **selfplay) == search


def test_a_cluster_with_nodes_that_lack_the_search_does_not_use_it():
    assert choose_search(state_with_champion().model_copy(update={"form": "ringrift.state/1"})) == (1, 16, None)


def test_the_deeper_search_is_not_blamed_on_slow_training():
    tuner = LearningLoopTuner(build_settings(GAME, selfplay={"bootstrap": "expert"}))
    assert "32 simulations per decision. " in describe_learning_settings(state_with_champion(), tuner, GAME)
