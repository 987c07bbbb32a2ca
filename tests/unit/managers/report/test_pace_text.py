"""What people read about how a configuration learns."""

import pytest

from managers.deciders.learning.game_samples import count_bundled_samples
from managers.report.explanations import describe_learning_settings
from managers.report.learning.plan_text import describe_plan
from tests.support.builders.cluster_state import GAME
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_learner, make_member, make_net, make_state


def said(new_samples, *members, **sections):
    state = make_state(*members, make_learner(make_net(), rows=new_samples))
    return describe_learning_settings(state, build_settings(**sections), GAME)


def test_it_says_what_was_chosen_and_why():
    assert describe_learning_settings(make_state(), build_settings(), GAME) == ""
    assert said(50_000) == (
        "A nano net is playing with 16 simulations per decision. Training draws 2 samples for each new one."
    )
    assert said(2_200_000).startswith(
        "A nano net is playing with 256 simulations per decision, because training could not keep up if "
        "games were played faster."
    )


def test_it_says_what_a_person_has_set():
    assert said(100_000, selfplay={"sims": 40}, training={"steps": 7}) == (
        "A nano net is playing with 40 simulations per decision. Training runs have 7 steps, as set in training.steps."
    )
    assert "Training runs have as many steps as the games allow" in said(100_000, training={"steps": 0})


@pytest.mark.parametrize(
    ("values", "ending"),
    [
        ({}, "Up to 2 machines share a run through torch.distributed when it would take one machine too long."),
        ({"machines": 2}, "through torch.distributed."),
        ({"batch_size": 256}, "for each new one."),
    ],
)
def test_it_says_how_many_machines_may_share_a_run(values, ending):
    members = [make_member(node, gpus=1, trusted_address="10.0.0.1") for node in "ab"]
    training = {"trusted_network": "10.0.0.0/24", "batch_size": 4096} | values
    assert said(100_000, *members, training=training).endswith(ending)


def test_a_plan_shows_the_run_that_will_be_due():
    lines = describe_plan(count_bundled_samples(GAME), build_settings(selfplay={"sims": 32}))
    assert [line.partition(" (")[0] for line in lines] == [
        "search: version 2",
        "simulations: 32",
        "next run: after 4,167 new games",
        "window: 500,040 samples",
        "steps: 2,930",
        "batch: 256",
        "learning rate: 0.001",
        "net size: nano",
        "next test: after 1,250,000 more draws",
        "test simulations: 16",
    ]
    assert lines[1].endswith("(set in selfplay.sims)")
