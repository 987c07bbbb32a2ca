"""Nodes that are silent lose their jobs."""

from managers.deciders.scheduling.job_reaper import expire_silent_leases
from managers.state.commands import ExpireLeases
from tests.support.builders.cluster_state import StateBuilder, selfplay


def test_silent_nodes_with_jobs_lose_them_once_and_the_jobs_wait_again():
    cluster = StateBuilder("a")
    for node in "abc":
        cluster.join(node)
    for node in "ab":
        cluster.start_job(cluster.enqueue(selfplay()), node)
    decision = expire_silent_leases(cluster.state, {"b", "c", "stranger"})
    assert decision.commands == (ExpireLeases(node="b", session=1),)
    cluster.apply_decision(decision)
    assert {job.status for job in cluster.state.jobs.on("a")} == {"running"}
    assert sorted(job.status for job in cluster.state.jobs.active.values()) == ["queued", "running"]
    assert not expire_silent_leases(cluster.state, {"b", "c"}).commands
