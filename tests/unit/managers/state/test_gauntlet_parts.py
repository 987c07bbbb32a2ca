"""Parts of gauntlets as the state knows them."""

import pytest

from managers.state.commands import Complete, Enqueue, Fail
from managers.state.records.jobs import JobStatus
from tests.support.builders.cluster_state import gauntlet_outcome
from tests.unit.managers.split_gauntlet_state import PLAYED, SplitGauntletState


def refused(cluster: SplitGauntletState, **changes: object) -> str:
    task = cluster.part_task().model_copy(update=changes)
    result = cluster.submit(Enqueue(task=task, priority=80, attempts_max=1))
    assert not result.accepted
    return result.reason


def test_a_part_belongs_to_a_gauntlet_that_a_node_has_as_that_one_is():
    cluster = SplitGauntletState("b")
    assert "is not a gauntlet in progress" in refused(cluster, gauntlet="gauntlet-1")
    other = cluster.task.model_copy(update={"seed": 5})
    assert "is not a gauntlet in progress" in refused(cluster, of=other)
    assert "from 5 to 5 is empty" in refused(cluster, first=5, last=5)
    part = cluster.part()
    assert (cluster.job(part).kind, cluster.job(part).game) == ("part", cluster.gauntlet().game)
    assert "is already doing this" in refused(cluster)


def test_no_part_is_queued_once_its_gauntlet_has_ended():
    cluster = SplitGauntletState("b")
    task = cluster.part_task()
    outcome = gauntlet_outcome("failed")
    cluster.do(Complete(job=cluster.gauntlet().id, fence=cluster.fence, outcome=outcome))
    assert not cluster.submit(Enqueue(task=task, priority=80)).accepted


def test_a_played_part_changes_nothing_of_what_is_learned():
    cluster = SplitGauntletState("b")
    part, before = cluster.part(), cluster.learner()
    cluster.do(Complete(job=part, fence=cluster.start_job(part, "b"), outcome=PLAYED))
    assert cluster.job(part).status is JobStatus.SUCCEEDED
    assert cluster.learner() == before


@pytest.mark.parametrize("session", [1, 2])
def test_a_part_is_not_tried_twice(session):
    cluster = SplitGauntletState("b")
    part, before = cluster.part(), cluster.learner()
    fence = cluster.start_job(part, "b")
    if session == 1:
        cluster.do(Fail(job=part, fence=fence, reason="no"))
        assert cluster.job(part).status is JobStatus.FAILED
    else:
        cluster.join("b", 1, session=2)
        assert cluster.job(part).status is JobStatus.LOST
    assert cluster.learner() == before
