"""Nodes of an earlier release get no gauntlet without a champion, and no part of one."""

import pytest

from managers.deciders.decider_set import DeciderSet
from managers.deciders.scheduling.release_requirements import CANNOT_TEST_FIRST_CHAMPION
from managers.state.commands import Drain
from managers.state.records.tasks import GauntletPartTask
from tests.support.builders.cluster_state import GAME, A, B, StateBuilder, digest
from tests.support.builders.settings import build_settings
from tests.unit.managers.split_gauntlet_state import ahead

OTHER_GAME = "square8_2p"


@pytest.fixture
def cluster():
    cluster = StateBuilder("trainer", schema=2)
    cluster.join()
    cluster.join("other")
    return cluster


def build_deciders(other_schema):
    return DeciderSet(build_settings(GAME), lambda *_: False, dict, dict, lambda: {"other": other_schema})


def dispatch(cluster, other_schema):
    decision = build_deciders(other_schema).dispatcher.decide(cluster.state, cluster.now)
    cluster.apply_decision(decision)
    return decision


def enqueue_part(cluster, gauntlet):
    cluster.start_job(gauntlet)
    return cluster.enqueue(GauntletPartTask(gauntlet=gauntlet, of=cluster.job(gauntlet).task, row=2, first=0, last=8))


@pytest.mark.parametrize(("other_schema", "node"), [(1, "trainer"), (2, "trainer"), (3, "other")])
def test_the_trainer_does_not_leave_a_first_gauntlet_to_an_older_node(cluster, other_schema, node):
    job = cluster.add_candidate(B)
    dispatch(cluster, other_schema)
    assert cluster.job(job).node == node


def test_an_older_node_plays_gauntlets_against_a_champion(cluster):
    cluster.add_champion(A)
    job = cluster.add_candidate(B)
    dispatch(cluster, other_schema=2)
    assert cluster.job(job).node == "other"


def test_the_wait_names_the_cause_and_the_remedy(cluster):
    job = cluster.add_candidate(B)
    cluster.do(Drain(node="trainer"))
    (wait,) = dispatch(cluster, other_schema=2).waits
    assert cluster.job(job).node is None
    assert f"other: {CANNOT_TEST_FIRST_CHAMPION}" in wait.message


@pytest.mark.parametrize(("other_schema", "parts"), [(2, 0), (3, 1)])
def test_a_first_gauntlet_is_not_split_for_an_older_node(cluster, other_schema, parts):
    job = cluster.add_candidate(B)
    cluster.start_job(job)
    decision = build_deciders(other_schema).splitter.decide(cluster.state, cluster.now, {job: ahead(25)}, {})
    assert len(decision.commands) == parts


def test_a_part_that_an_older_node_cannot_play_does_not_hold_back_other_parts(cluster):
    cluster.add_champion(A, OTHER_GAME)
    without_champion = enqueue_part(cluster, cluster.add_candidate(B))
    with_champion = enqueue_part(cluster, cluster.add_candidate(digest(3), OTHER_GAME))
    dispatch(cluster, other_schema=2)
    assert cluster.job(without_champion).node is None
    assert cluster.job(with_champion).node == "other"
