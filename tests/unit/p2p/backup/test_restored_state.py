"""What a new cluster knows of the old one."""

from managers.state.commands import InitClusterId, Join, ReportSelfplayCount, SetVoters, TakeRole
from managers.state.records.jobs import JobStatus
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER
from p2p.backup.restore import build_new_cluster_state
from tests.support.builders.cluster_state import GAME, NODE, digest, single_node

NEW_ID = "ab" * 16


def test_the_old_nodes_are_gone_and_what_they_have_learned_stays():
    loop = single_node()
    loop.do(InitClusterId(cluster_id="cd" * 16))
    loop.do(Join(node="voter", session=1, cores=2, addresses=("10.0.0.1:8770",), raft_address="10.0.0.1:8771"))
    loop.do(SetVoters(voters=("voter",)))
    loop.do(TakeRole(role=LEADER, node="voter", session=1, lease_s=60, term=7))
    loop.count_games(games=500, rows=9_000)
    loop.add_champion(digest(1), elo=1400)
    running = loop.start_selfplay()
    old = loop.state
    new = build_new_cluster_state(old, NEW_ID)

    assert (new.cluster_id, new.members, new.voters, new.roles) == (NEW_ID, {}, (), {})
    assert new.learner(GAME).champion == digest(1)
    assert new.learner(GAME).total_data == old.learner(GAME).total_data
    assert new.jobs.active[running].status is JobStatus.QUEUED
    assert new.seq > old.seq + len(old.members), "fences of the old cluster are never given again"

    loop.state = new
    loop.do(Join(node=NODE, session=1, cores=2))
    loop.do(ReportSelfplayCount(game=GAME, node=NODE, count=SelfplayCount(games=10, rows=200)))
    total = loop.state.learner(GAME).total_data
    assert (total.games, total.rows) == (510, 9_200), "a new node with an old name counts from its first game"
