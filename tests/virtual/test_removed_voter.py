"""Voters that stay away are replaced, but not by machines that may soon be gone too."""

import time

from managers.deciders.voter_policy import REPLACE_AFTER_S
from tests.support.nodes.process_cluster import is_converged


def test_a_voter_that_was_removed_while_it_was_away_finds_out_and_follows(cluster):
    cluster.start_voters()
    cluster.start("d", "a")
    cluster.until(is_converged)
    leader = str(cluster.until(is_converged)[0]["leader_id"])
    away = "c" if leader != "c" else "b"
    voters = sorted({*"abcd"} - {away})
    cluster.kill(away)
    cluster.scheduler.timer_slack_s = 0.25
    time.sleep(REPLACE_AFTER_S - 10)
    assert away in cluster.request(leader)["voters"]
    cluster.until(lambda statuses: is_converged(statuses) and statuses[0]["voters"] == voters)
    cluster.start(away)  # it is told of nobody: it has its log
    back = cluster.until(lambda statuses: is_converged(statuses) and statuses[0]["voters"] == voters)
    assert len(back) == 4
    assert not (cluster.folder / away / "raft" / "group").exists()


def test_machines_that_come_and_go_leave_a_group_that_can_write(cluster):
    """A voter vanishes while a spot machine leaves; another machine joins and vanishes too."""
    cluster.start_voters()
    cluster.start("d", "a", "node.spot=true")
    cluster.until(is_converged)
    cluster.stop("d")
    cluster.kill("c")
    cluster.start("e", "a")
    cluster.until(is_converged)
    time.sleep(20)
    cluster.kill("e")
    cluster.wait(lambda: "seq" in cluster.request("a", "POST", "/admin/halt", {}), 15)
