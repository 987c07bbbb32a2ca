"""A node is restored from an old copy of its folder while its cluster lives on; another has a state of its own."""

import shutil
import time
from collections.abc import Sequence
from unittest import mock

from managers.state import state_machine
from managers.state.commands import HaltAll
from p2p.consensus.raft.messages import AppendEntries
from p2p.consensus.raft.node import RaftNode
from tests.support.nodes.process_cluster import JsonResponse, is_converged
from tests.support.virtual.cluster import has_three_voters

NAMES = "abc"
FORGOT = "its data folder was restored from an old backup"
DIFFERS = "its state diverged from the other voters"


def start(cluster, name: str) -> None:
    cluster.start(name, NAMES.replace(name, ""))


def halted(status: JsonResponse) -> str:
    halt = status["halt"]
    return str(halt["reason"]) if isinstance(halt, dict) else ""


def named(statuses: Sequence[JsonResponse], trouble: str) -> bool:
    """Whether every node says in its health what is wrong with a node."""
    return all(trouble in str(status["health"]) for status in statuses)


def test_a_cluster_has_one_state_again_after_a_voter_came_back_with_an_old_copy(cluster):
    for name in NAMES:
        start(cluster, name)
    leader = str(cluster.until(has_three_voters)[0]["leader_id"])
    restored, away = sorted({*NAMES} - {leader})
    cluster.stop(restored)
    copy = shutil.copytree(cluster.folder / restored, cluster.folder / "copy")

    def restore() -> None:
        shutil.rmtree(cluster.folder / restored)
        shutil.copytree(copy, cluster.folder / restored)

    start(cluster, restored)
    cluster.until(has_three_voters)
    assert cluster.request(leader, "POST", "/admin/halt", {"reason": "kept"})["changed"]
    cluster.until(lambda statuses: has_three_voters(statuses) and all(halted(status) == "kept" for status in statuses))
    cluster.stop(restored)
    restore()
    start(cluster, restored)
    cluster.until(lambda statuses: has_three_voters(statuses) and named(statuses, f"{restored}: {FORGOT}"))
    assert halted(cluster.request(restored)) == "kept"

    cluster.stop(away)
    assert cluster.request(leader, "POST", "/admin/resume", {})["changed"]
    assert cluster.request(leader, "POST", "/admin/halt", {"reason": "lost"})["changed"]
    cluster.until(lambda statuses: all(halted(status) == "lost" for status in statuses))
    cluster.stop(restored)
    cluster.stop(leader)
    restore()
    start(cluster, restored)
    start(cluster, away)
    cluster.until(
        lambda statuses: is_converged(statuses) and {halted(status) for status in statuses} <= {"", "kept"}
    )  # nobody knows better
    start(cluster, leader)
    statuses = cluster.until(lambda statuses: has_three_voters(statuses) and named(statuses, f"{leader}: {DIFFERS}"))
    assert any(DIFFERS in condition.message for condition in cluster.conditions(leader))
    assert "lost" not in {halted(status) for status in statuses}


def test_a_voter_with_another_state_than_the_others_is_named_and_takes_theirs(cluster):
    def miss_the_first_halt(state, command):
        after, result = apply(state, command)
        if cluster.current == "c" and isinstance(command.body, HaltAll) and not missed:
            missed.append(command)
            after = after.model_copy(update={"halt": None})
        return after, result

    missed = []
    apply = state_machine.apply
    cluster.patch.setattr(state_machine, "apply", miss_the_first_halt)
    cluster.start_voters()
    assert cluster.request("a", "POST", "/admin/halt", {"reason": "missed"})["changed"]
    cluster.until(lambda statuses: [halted(status) for status in statuses] == ["missed", "missed", ""])
    cluster.until(lambda statuses: named(statuses, f"c: {DIFFERS}"))
    cluster.until(lambda statuses: has_three_voters(statuses) and {halted(status) for status in statuses} == {"missed"})


def test_a_follower_refuses_to_truncate_applied_entries_and_raises_a_condition(cluster):
    def receive_a_short_log(raft, peer, message):
        if cluster.current == "b" and isinstance(message, AppendEntries):
            _, index, term = raft._store[-2]
            message = AppendEntries(message.term, index, index, term, ())
        receive(raft, peer, message)

    cluster.start_voters()
    assert cluster.request("a", "POST", "/admin/halt", {"reason": "kept"})["changed"]
    time.sleep(1)
    receive = RaftNode._handle_leader_message
    with mock.patch.object(RaftNode, "_handle_leader_message", receive_a_short_log):
        time.sleep(2)
    cluster.wait(lambda: all("TruncationRefused" in str(cluster.request(name, path="/health")) for name in "ab"), 20)
    assert halted(cluster.request("b")) == "kept"
    assert cluster.request("b", "POST", "/admin/resume", {})["changed"]
    assert not cluster.request("b", path="/events?types=STATE_REPLACED")["events"]
    cluster.wait(lambda: "TruncationRefused" not in str(cluster.conditions("b")), 90)
