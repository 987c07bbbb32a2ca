"""Jobs that a user has pinned to a node."""

import pytest

from managers.deciders.scheduling.job_dispatcher import PINNED_WAIT_S
from managers.deciders.scheduling.queue_populator import QueuePopulator
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.state.commands import Enqueue, RemoveMember, TakeRole
from tests.support.builders.cluster_state import GAME, A, StateBuilder, selfplay, training
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.scheduling.test_job_dispatcher import carried_out, decide

FINITE = selfplay().model_copy(update={"games": 10})


@pytest.fixture
def cluster():
    cluster = StateBuilder("a")
    cluster.join("a", 1)
    return cluster


def pin(cluster, task, node="a"):
    return cluster.do(Enqueue(task=task, priority=51, pinned_node=node)).job


@pytest.mark.parametrize("task", [FINITE, training()])
def test_it_preempts_selfplay_on_its_node_although_another_is_idle(cluster, task):
    filler = cluster.enqueue(selfplay())
    carried_out(cluster)
    cluster.join("b", 8)
    job = pin(cluster, task)
    assert decide(cluster) == [f"-{filler}", f"+{job} a"]


def test_selfplay_takes_a_gpu_rather_than_a_free_core(cluster):
    cluster.join("b", 4, gpus=1)
    filler = cluster.enqueue(selfplay().model_copy(update={"model": A}), gpus=1)
    carried_out(cluster)
    job = pin(cluster, FINITE.model_copy(update={"model": A}), "b")
    assert decide(cluster) == [f"-{filler}", f"+{job} b"]


def test_selfplay_is_never_preempted_and_waits_for_a_busy_node(cluster):
    first, _ = pin(cluster, FINITE), pin(cluster, FINITE)
    assert carried_out(cluster) == [first]
    cluster.enqueue(training())
    cluster.now += 2 * PINNED_WAIT_S
    assert decide(cluster) == []


def test_the_loop_neither_cancels_it_nor_leaves_other_nodes_idle(cluster):
    cluster.join("b", 2)
    for _ in range(5):
        pin(cluster, FINITE.model_copy(update={"model": "random"}))
    carried_out(cluster)
    settings = build_settings(GAME)
    decision = QueuePopulator(settings, SelfplayScheduler(settings)).decide(cluster.state, cluster.now)
    assert [body.kind for body in decision.commands] == ["enqueue", "enqueue"]


@pytest.mark.parametrize("task", [FINITE, training()])
def test_it_is_cancelled_when_its_node_stays_offline(cluster, task):
    cluster.join("b", 8)
    job = pin(cluster, task)
    assert decide(cluster, {"a": "offline"}) == []
    cluster.now += PINNED_WAIT_S + 1
    assert decide(cluster, {"a": "offline"}) == [f"-{job}"]


def test_the_time_in_which_the_cluster_was_switched_off_does_not_count(cluster):
    job = pin(cluster, training())
    cluster.advance(3 * 86_400)
    cluster.join("b", 8)
    cluster.do(TakeRole(role="LEADER", node="b", session=1, lease_s=86_400))
    assert decide(cluster, {"a": "offline"}) == []
    cluster.now += PINNED_WAIT_S + 1
    assert decide(cluster, {"a": "offline"}) == [f"-{job}"]


def test_it_is_cancelled_when_its_node_leaves(cluster):
    cluster.join("b", 8)
    job = pin(cluster, training(), "b")
    cluster.do(RemoveMember(node="b"))
    assert decide(cluster) == [f"-{job}"]
