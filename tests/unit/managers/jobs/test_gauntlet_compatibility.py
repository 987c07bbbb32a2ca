"""A node plays a first gauntlet so that its leader can read the result."""

import json

import pytest

from managers.jobs.gauntlet_compatibility import UNREADABLE_RESULT
from tests.support.builders.cluster_state import A, B, StateBuilder, gauntlet_outcome
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness, run, until


def start_gauntlet(folder, *, has_champion=False):
    cluster = StateBuilder("a", schema=2)
    if has_champion:
        cluster.add_champion(A)
    job = cluster.add_candidate(B)
    cluster.start_job(job)
    return JobManagerHarness(folder, cluster), job


def elect_leader(node, supported):
    async def lacks_schema(schema):
        return supported < schema

    node.manager.host.gauntlets.leader_lacks_schema = lacks_schema


def done_report(last_opponent):
    report = gauntlet_outcome().model_dump(mode="json")
    first = report["rows"][0]
    return report | {"event": "done", "rows": [first, first | {"opponent": last_opponent}]}


@pytest.mark.parametrize(
    ("leader_schema", "has_champion", "skips"), [(2, False, True), (2, True, False), (3, False, False)]
)
def test_only_a_first_gauntlet_under_an_older_leader_skips_the_baseline(
    tmp_path, caplog, leader_schema, has_champion, skips
):
    node, _ = start_gauntlet(tmp_path, has_champion=has_champion)
    elect_leader(node, leader_schema)

    async def main(group):
        child = await node.started(group)
        child.end()

    run(main)
    assert json.loads(node.child.order.spec)["no_net_baseline"] != skips
    assert ("the leader runs an earlier release" in caplog.text) == skips


@pytest.mark.parametrize(
    ("leader_schema", "last_opponent", "status"),
    [(2, "no_net", "queued"), (2, "heuristic", "succeeded"), (3, "no_net", "succeeded")],
)
def test_a_gauntlet_is_requeued_if_the_next_leader_cannot_read_its_result(
    tmp_path, leader_schema, last_opponent, status
):
    node, job = start_gauntlet(tmp_path)

    async def main(group):
        child = await node.started(group)
        elect_leader(node, leader_schema)
        child.emit(done_report(last_opponent))
        child.end()
        await until(lambda: not node.manager.running)

    run(main)
    assert node.job(job).status == status
    if status == "queued":
        assert node.job(job).reason == UNREADABLE_RESULT
        assert node.job(job).attempts == 0
