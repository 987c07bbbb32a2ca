"""The players and training runs that a request stands for."""

from types import SimpleNamespace

import pytest

from managers.experiments.arms import find_net, plan_training_arms
from managers.experiments.schemas import ExperimentRequest
from managers.promotion.net_resolver import UnknownNetError
from managers.report.learning.durations import USUAL_STEPS
from ringrift_core.errors import InvalidArgumentError, RingriftError
from tests.support.builders.cluster_state import (
    GAME,
    OTHER_GAME,
    A,
    B,
    C,
    StateBuilder,
    add_net_command,
    training,
    training_outcome,
)
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_learner, make_net, make_state
from tests.unit.managers.experiments.test_experiments import Lab


@pytest.fixture(scope="module")
def lab():
    """The latest successful run of the game had 100 steps; later jobs are of no use as a base."""
    lab = Lab(nodes=1)
    for game in (GAME, OTHER_GAME):
        job = lab.enqueue(training(game).model_copy(update={"steps": 7}))
        if game == GAME:
            lab.fail_job(job)
        else:
            lab.complete(job, training_outcome(B))
    return lab


def plan_arms(lab, variant, settings=(), **fields):
    request = ExperimentRequest(variants=[variant], **fields)
    return plan_training_arms(request, lab.state, build_settings(training=dict(settings)), GAME)


@pytest.mark.parametrize(
    ("variant", "settings", "fields", "runs"),
    [
        ({"batch_size": 512}, {}, {}, [(100, 256), (50, 512)]),
        ({"batch_size": 512}, {"batch_size": 128}, {}, [(100, 128), (25, 512)]),
        ({"batch_size": 512}, {"steps": 60}, {}, [(60, 256), (60, 512)]),
        ({"steps": 30}, {"steps": 60}, {"steps": 20}, [(20, 256), (30, 256)]),
        ({"steps": 30}, {"steps": 60, "bootstrap_steps": 90}, {"parent": "none"}, [(90, 256), (30, 256)]),
        ({"steps": 30}, {"bootstrap_steps": 0}, {"parent": "none"}, [(USUAL_STEPS, 256), (30, 256)]),
    ],
)
def test_the_base_trains_as_requested_or_as_configured_or_like_the_latest_run(lab, variant, settings, fields, runs):
    assert [(arm.run.steps, arm.run.batch) for arm in plan_arms(lab, variant, settings, **fields)] == runs


@pytest.mark.parametrize("parent", [None, "none"])
def test_only_a_variant_that_names_a_size_gets_another_one(lab, parent):
    assert [arm.size for arm in plan_arms(lab, {"size": "micro"}, parent=parent)] == ["nano", "micro"]
    assert [arm.size for arm in plan_arms(lab, {"steps": 5}, {"size": "micro"})] == ["nano", "nano"]


def test_a_variant_cannot_be_smaller_than_its_parent():
    lab = Lab(nodes=1)
    lab.do(add_net_command(C, 2).model_copy(update={"arch": "micro"}))
    assert plan_arms(lab, {"steps": 5}, parent="v2")[0].size == "micro"
    with pytest.raises(InvalidArgumentError, match="cannot shrink"):
        plan_arms(lab, {"size": "nano"}, parent="v2")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"players": ["v1"]}, "at least two players"),
        ({"players": ["v1", "random"], "seeds": 3}, "seeds applies only"),
        ({"players": ["v1", "greedy:8"]}, "fixed strength"),
        ({"sims": 8, "seconds": 1}, "not both"),
        ({"variants": [{"steps": 0}]}, "needs a fixed value"),
        ({"variants": [{"size": "auto"}]}, "needs a fixed value"),
        ({"variants": [{"size": "nano"}]}, "exactly like the base"),
        ({"variants": [{"seed": 3}]}, "^seed cannot be tested"),
        ({"game": OTHER_GAME}, "no square8_2p games"),
        ({"steps": 10_000_000}, "too few"),
    ],
)
def test_a_request_that_cannot_be_carried_out_is_refused(lab, fields, message):
    with pytest.raises(RingriftError, match=message):
        lab.plan(**fields)


def test_six_digits_find_a_net_if_they_are_unique():
    cluster = StateBuilder()
    for net in (A, B, "bbbbbb" + C[6:]):
        cluster.do(add_net_command(net))
    assert find_net(cluster.learner(), "aaaaaa").sha256 == A
    for digits in ("aaaaa", "bbbbbb"):
        with pytest.raises(UnknownNetError):
            find_net(cluster.learner(), digits)


def test_a_bundled_net_can_be_a_parent_before_the_cluster_has_it(lab):
    bundled = find_net(lab.learner(), "expert")
    assert plan_arms(lab, {"steps": 5}, parent="expert")[0].run.parent == bundled.sha256
    known = make_net(bundled.sha256, version=7)
    assert find_net(make_learner(known), "expert") == known


def test_built_in_players_keep_their_own_search(lab):
    assert [arm.label for arm in lab.plan(players=["heuristic:8", "greedy"]).arms] == ["greedy", "heuristic:8"]


@pytest.mark.parametrize(("nets", "parent", "size"), [([], None, "nano"), ([make_net(arch="micro")], "none", "micro")])
def test_training_from_random_weights_uses_the_size_of_the_current_net(nets, parent, size):
    cluster = SimpleNamespace(state=make_state(make_learner(*nets, rows=10**6)))
    base, _ = plan_arms(cluster, {"steps": 5}, parent=parent)
    assert (base.run.parent, base.size) == (None, size)


@pytest.mark.parametrize("size", ["2x128", "12x32"])
def test_a_variant_needs_both_the_blocks_and_the_channels_of_its_parent(size):
    cluster = SimpleNamespace(state=make_state(make_learner(make_net(arch="micro"), rows=10**6)))
    with pytest.raises(InvalidArgumentError, match="cannot shrink"):
        plan_arms(cluster, {"size": size})
