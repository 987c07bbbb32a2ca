"""Jobs that were given to a node and do not start go to another one."""

from managers.deciders.scheduling.job_reaper import FETCH_S, PAUSE_S, UNREPORTED_S, UnstartedJobReaper
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Assign, HaltAll, MarkJobStarted, RequeueJob, ResumeAll
from managers.state.records.jobs import JobStatus
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import StateBuilder, training


def given(cluster: StateBuilder, name: str, node: str = "b") -> int:
    return cluster.do(Assign(job=name, node=node, session=1)).seq


def made() -> tuple[StateBuilder, UnstartedJobReaper, str]:
    cluster = StateBuilder("a")
    cluster.join("b")
    return cluster, UnstartedJobReaper(LiveSettings(Settings())), cluster.enqueue(training())


def test_a_job_that_its_node_does_not_even_name_is_taken_back_soon():
    cluster, unstarted, name = made()
    fence = given(cluster, name)
    assert not unstarted.decide(cluster.state, (), 0.0).commands
    assert not unstarted.decide(cluster.state, (), UNREPORTED_S).commands
    cluster.apply_decision(taken := unstarted.decide(cluster.state, (), UNREPORTED_S + 1))
    assert taken.commands == (RequeueJob(job=name, fence=fence, reason="b did not start the job in time"),)
    assert cluster.state.jobs.active[name].status is JobStatus.QUEUED


def test_nobody_is_blamed_while_everything_is_halted():
    cluster, unstarted, name = made()
    given(cluster, name)
    unstarted.decide(cluster.state, (), 0.0)
    cluster.do(HaltAll(by="test", reason="test"))
    assert not unstarted.decide(cluster.state, (), UNREPORTED_S + 1).commands
    cluster.do(ResumeAll(by="test"))
    assert not unstarted.decide(cluster.state, (), UNREPORTED_S + 2).commands


def test_a_node_may_fetch_for_as_long_as_nodes_do():
    cluster, unstarted, name = made()
    given(cluster, name)
    unstarted.decide(cluster.state, {name}, 0.0)
    assert not unstarted.decide(cluster.state, {name}, FETCH_S).commands
    assert unstarted.decide(cluster.state, {name}, FETCH_S + 1).commands


def test_who_lets_jobs_lapse_again_and_again_gets_fewer_until_it_starts_one():
    cluster, unstarted, name = made()
    at, pauses = 0.0, []
    for _ in range(3):
        given(cluster, name)
        unstarted.decide(cluster.state, (), at)
        at += UNREPORTED_S + 1
        cluster.apply_decision(unstarted.decide(cluster.state, (), at))
        assert "failed to start" in unstarted.penalized_nodes(at)["b"]
        pauses.append(next(s for s in range(0, 10_000, 10) if not unstarted.penalized_nodes(at + s)))
    assert pauses == [PAUSE_S, 4 * PAUSE_S, 16 * PAUSE_S]
    fence = given(cluster, name)
    unstarted.decide(cluster.state, (), at)
    cluster.do(MarkJobStarted(job=name, fence=fence))
    unstarted.decide(cluster.state, (), at + 1)
    assert not unstarted.penalized_nodes(at + 1)
