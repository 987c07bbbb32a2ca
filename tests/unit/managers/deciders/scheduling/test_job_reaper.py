"""Nodes that are silent lose their jobs."""

import pytest

from managers.deciders.scheduling.job_reaper import (
    NodeAssignmentBackoff,
    UnstartedJobReaper,
    expire_silent_leases,
    extend_penalty,
)
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import ExpireLeases
from tests.support.builders.cluster_state import START, StateBuilder, selfplay
from tests.support.builders.settings import build_settings
from tests.unit.managers.deciders.snapshots import make_job, make_play, make_run, make_state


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


@pytest.mark.parametrize(("after_s", "count"), [(60, 3), (86_400, 1)])
def test_a_lapse_long_after_the_last_penalty_starts_a_new_streak(after_s, count):
    assert extend_penalty(NodeAssignmentBackoff(2, START), START + after_s).count == count


def test_a_job_lapses_after_two_long_leases_and_older_jobs_do_not_lift_the_penalty():
    reaper = UnstartedJobReaper(LiveSettings(build_settings(jobs={"lease_seconds": 100})))
    older = make_job(make_play(), "a")
    state = make_state(older, make_job(make_run(), "a", status="leased"))
    assert [len(reaper.decide(state, (), at).commands) for at in (0, 199, 201)] == [0, 0, 1]
    reaper.decide(make_state(older), (), 202)
    assert list(reaper.penalized_nodes(202)) == ["a"]
