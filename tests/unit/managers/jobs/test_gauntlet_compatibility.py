"""A node plays a first gauntlet so that its leader can read the result."""

import json

import pytest

from tests.support.builders.cluster_state import A, B, StateBuilder
from tests.unit.managers.jobs.test_job_manager import JobManagerHarness, run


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
