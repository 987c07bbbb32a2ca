"""What people read about how a configuration learns."""

import pytest

from managers.deciders.learning.pacing import LearningLoopTuner
from managers.report.explanations import describe_learning_settings
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.learning.test_pacing import LearningState, busy
from tests.unit.managers.deciders.snapshots import make_learner, make_member, make_net, make_state


def said(cluster: LearningState, **sections: object) -> str:
    return describe_learning_settings(cluster.state, LearningLoopTuner(build_settings(**sections)), GAME)


def test_it_says_what_was_chosen_and_why():
    cluster = LearningState()
    assert said(cluster) == ""
    cluster.join()
    busy(cluster, 16, 100_000)
    assert said(cluster) == (
        "A nano net is playing with 16 simulations per decision. Training uses each new position about twice."
    )
    busy(cluster, 16, 40_000_000)
    assert said(cluster).startswith(
        "A nano net is playing with 256 simulations per decision, because training could not keep up if "
        "games were played faster."
    )


def test_it_says_what_a_person_has_set():
    cluster = LearningState()
    cluster.join()
    busy(cluster, 16, 100_000)
    assert said(cluster, selfplay={"sims": 40}, training={"steps": 7}) == (
        "A nano net is playing with 40 simulations per decision. Training runs have 7 steps, as set in training.steps."
    )
    assert "Training runs have as many steps as the games allow" in said(cluster, training={"steps": 0})


@pytest.mark.parametrize(
    ("values", "ending"),
    [
        ({}, "Up to 2 machines share a run through torch.distributed when it would take one machine too long."),
        ({"machines": 2}, "through torch.distributed."),
        ({"batch_size": 256}, "about twice."),
    ],
)
def test_it_says_how_many_machines_may_share_a_run(values, ending):
    members = [make_member(node, gpus=1, trusted_address="10.0.0.1") for node in "ab"]
    tuner = LearningLoopTuner(build_settings(training={"trusted_network": "10.0.0.0/24"} | values))
    assert describe_learning_settings(make_state(*members, make_learner(make_net())), tuner, GAME).endswith(ending)
