"""A voter whose place was taken while it was away comes back with its old log, and follows."""

import time

from managers.deciders.raft_voter_selection import REPLACE_AFTER_S
from tests.support.nodes.process_cluster import is_converged


def test_a_voter_that_was_removed_while_it_was_away_finds_out_and_follows(cluster):
    cluster.start_voters()
    cluster.start("d", "a")
    cluster.until(is_converged)
    leader = str(cluster.until(is_converged)[0]["leader_id"])
    away = "c" if leader != "c" else "b"
    voters = sorted({*"abcd"} - {away})
    cluster.kill(away)
    time.sleep(REPLACE_AFTER_S - 10)
    assert away in cluster.request(leader)["voters"]
    cluster.until(lambda statuses: is_converged(statuses) and statuses[0]["voters"] == voters)
    cluster.start(away)  # it is told of nobody: it has its log
    back = cluster.until(lambda statuses: is_converged(statuses) and statuses[0]["voters"] == voters)
    assert len(back) == 4
    assert not (cluster.folder / away / "raft" / "group").exists()
