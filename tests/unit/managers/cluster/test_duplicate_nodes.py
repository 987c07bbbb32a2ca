"""Two processes with one key are noticed by their heartbeats."""

from managers.cluster.heartbeat_table import FORGET_S, LATE_S, DuplicateNodeDetector
from managers.state.commands import Join
from tests.support.builders.cluster_state import StateBuilder


def test_a_node_runs_twice_when_an_earlier_session_goes_on():
    cluster, twins = StateBuilder("a"), DuplicateNodeDetector()
    cluster.do(Join(node="n", session=2, cores=1))
    member = cluster.state.members["n"]
    for session, at in ((2, 0.0), (1, 1.0), (1, 1.1)):  # requests of a process that has ended
        twins.record_heartbeat(member, session, at)
    assert not twins.is_running_twice(member)
    twins.record_heartbeat(member, 1, 1.1 + LATE_S)
    assert twins.is_running_twice(member)
    cluster.do(Join(node="n", session=3, cores=1))
    assert not twins.is_running_twice(cluster.state.members["n"]), "the earlier one has joined again"
    twins.record_heartbeat(member, 2, 1.1 + LATE_S + FORGET_S + 1.0)
    assert not twins.is_running_twice(member)
