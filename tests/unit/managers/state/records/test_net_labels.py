"""Names of nets, and gauntlets that are dry runs."""

import pytest

from managers.deciders.learning.promotion_controller import passed_nets
from managers.events.event_text import describe_event
from managers.events.transition_text import describe_transitions
from managers.promotion.net_resolver import choose_free_name, normalize_name
from managers.promotion.results import last_evaluation
from managers.report.learning.strength_text import describe_strength
from managers.state.commands import LabelNet, QueueGauntlet
from managers.state.records import learners, net_labels
from managers.state.records.tasks import GauntletOptions
from p2p.exchange.retention.net_eviction import unneeded_nets
from ringrift_core.errors import RulesError
from tests.support.builders.champion_ratings import build_status
from tests.support.builders.cluster_state import GAME, A, StateBuilder, add_net_command, digest, gauntlet_outcome
from tests.unit.managers.event_recorder import EventRecorder


def add_named(cluster, number, name):
    cluster.do(add_net_command(digest(number)))
    return cluster.submit(LabelNet(game=GAME, sha256=digest(number), name=name))


def test_names_are_unique_and_limited(monkeypatch):
    monkeypatch.setattr(net_labels, "LABELLED_MAX", 2)
    cluster = StateBuilder()
    assert [add_named(cluster, *pair).accepted for pair in enumerate("aabc")] == [True, False, True, False]
    cluster.do(LabelNet(game=GAME, sha256=digest(0), name=""))
    assert add_named(cluster, 9, "a").accepted


def test_the_sentences_of_a_node_call_a_net_by_its_name():
    cluster = EventRecorder()
    cluster.join()
    gauntlet = cluster.add_candidate(A)
    cluster.do(LabelNet(game=GAME, sha256=A, name="Night owl"))
    assert build_status(cluster).games[0].step.text.startswith("Testing Night owl")
    cluster.finish_gauntlet(gauntlet)
    assert build_status(cluster).games[0].step.text == "Night owl has passed its gauntlet"

    result = cluster.promote(A)
    lines = [line.text for line in describe_transitions(cluster.state, result)]
    assert any(line.startswith(f"new champion Night owl ({A[:10]})") for line in lines), lines
    assert f"{GAME} has a new champion: Night owl." in map(describe_event, cluster.events)
    assert describe_strength(build_status(cluster).games[0].champion).startswith("Night owl")


def test_a_named_net_is_neither_forgotten_nor_deleted(monkeypatch):
    monkeypatch.setattr(learners, "NETS_MAX", 25)
    cluster = StateBuilder()
    for number in range(30):
        add_named(cluster, number, "" if number else "baseline")
    assert digest(1) not in cluster.learner().nets
    assert digest(0) in cluster.learner().nets.keys() - unneeded_nets(cluster.state)


@pytest.mark.parametrize(
    "text",
    [
        "expert-v2",
        "Expert-V9",
        "casual:64",
        "champion:64",
        "v3",
        "12",
        "Champion",
        "deadbeef",
        "a\x1b[0m",
        "x" * 61,
    ],
)
def test_an_invalid_name_is_refused_but_such_a_file_gets_a_valid_one(text):
    with pytest.raises(RulesError):
        normalize_name(text)
    cluster = StateBuilder()
    for number in range(3):
        assert add_named(cluster, number, normalize_name(choose_free_name(cluster.state.learners, text))).accepted


@pytest.mark.parametrize("name", ["casual", "Beginner", "human", "person", "none", "level:novice"])
def test_a_name_that_hides_no_net_can_be_given_but_is_not_taken_from_a_file(name):
    assert normalize_name(name) == name
    assert choose_free_name({}, name) == f"net-{name}"


def test_a_passed_dry_run_changes_nothing():
    cluster = StateBuilder()
    cluster.do(add_net_command(digest(1)))
    before = cluster.learner()
    assert not before.has_learning_started
    job = cluster.do(
        QueueGauntlet(game=GAME, candidate=digest(1), seed=1, form=GauntletOptions(asked=True, dry_run=True))
    ).job
    cluster.complete(job, gauntlet_outcome("passed"))
    assert (cluster.learner(), passed_nets(cluster.learner()), last_evaluation(cluster.state)) == (before, (), None)
