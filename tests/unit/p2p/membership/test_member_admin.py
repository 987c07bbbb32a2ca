"""Nodes are drained, paused and removed step by step; what is impossible is refused with advice."""

import asyncio
import json
from collections.abc import Coroutine
from types import SimpleNamespace

import pytest

from managers.deciders.voter_policy import choose_voters
from managers.files.file_ref import FileRef
from managers.state.cluster_state import CommandResult
from managers.state.commands import CommandPayload, Complete, ReportSelfplayCount, SetVoters, TakeRole
from managers.state.records.learners import SelfplayCount
from managers.state.records.members import LEADER
from p2p.membership.member_admin import MemberActionProgress, MemberAdmin
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError, UnverifiedAddressError
from p2p.transport.server.error_responses import RequestError
from tests.support.builders.champion_ratings import queue_rating
from tests.support.builders.cluster_state import GAME, A, StateBuilder, rating_outcome, training, training_outcome

FILE = FileRef(kind="net", game=GAME, sha256="a" * 64, size_bytes=2_000_000, chunks="a" * 64, at=1, own=True)


class Leader:
    """A cluster led by its first node, as the orders see it."""

    def __init__(self, nodes: str, voters: str = "") -> None:
        self.cluster = StateBuilder()
        for node in nodes:
            self.cluster.join(node)
        self.cluster.do(TakeRole(role=LEADER, node=nodes[0], session=1, lease_s=60))
        if voters:
            self.cluster.do(SetVoters(voters=tuple(voters)))
        self.current_voters = set(voters)
        self.silent_nodes: dict[str, str] = {}
        self.outages: dict[str, str] = {}  # nodes that are down, but whose leases have not expired
        self.files: dict[str, tuple[FileRef, ...] | None] = {}
        self.told: list[tuple[str, object]] = []
        self.withdrawn: list[str] = []
        self.refusal = ""  # code with which nodes refuse calls
        self.unproven_calls = 0  # how many calls fail before the node has proven its address
        self.orders = MemberAdmin(self, self, SimpleNamespace(handover=self, withdrawn=self), self)

    @property
    def down_nodes(self) -> dict[str, str]:
        return self.outages | self.silent_nodes

    async def withdraw(self, node: str, _reason: str) -> None:
        self.withdrawn.append(node)

    @property
    def state(self):
        return self.cluster.state

    async def write(self, body: CommandPayload) -> CommandResult:
        return self.cluster.submit(body)

    async def list_unreplicated(self, node: str) -> tuple[FileRef, ...] | None:
        return self.files.get(node, ())

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        if self.unproven_calls:
            self.unproven_calls -= 1
            raise UnverifiedAddressError(node, "b:1 cannot be reached: Connection refused")
        if self.refusal == "down":
            raise UnreachableError(node, "it is down")
        if self.refusal:
            raise CallRefusedError(node, 404, self.refusal, "no", {})
        self.told.append((node, json.loads(body)))
        return MemberActionProgress(node=node, done=True, text="so be it").model_dump_json().encode()

    def policy(self) -> None:
        """One pass of what chooses the voters, and of what changes their group."""
        voters = choose_voters(
            self.cluster.state, dict.fromkeys(self.silent_nodes, 40.0), self.cluster.state.members.keys()
        )
        if voters != self.cluster.state.voters:
            self.cluster.do(SetVoters(voters=voters))
        self.current_voters = set(self.cluster.state.voters)


def do[T](work: Coroutine[None, None, T]) -> T:
    return asyncio.run(work)


def test_a_node_is_drained_once_its_jobs_have_ended_and_others_have_its_files():
    leader = Leader("abc")
    job = leader.cluster.enqueue(training())
    fence = leader.cluster.lease(job, "b")
    leader.files["b"] = None
    first = do(leader.orders.drain("b"))
    assert (first.done, first.waits) == (False, (f"{job} must finish",))
    assert leader.cluster.state.members["b"].draining
    leader.cluster.do(Complete(job=job, fence=fence, outcome=training_outcome("f" * 64)))
    assert do(leader.orders.drain("b")).waits == ("cannot fetch the file list from b yet",)
    leader.files["b"] = (FILE,)
    assert do(leader.orders.drain("b")).waits == ("other nodes are copying 1 files that exist nowhere else (2.0 MB)",)
    leader.files["b"] = ()
    last = do(leader.orders.drain("b"))
    assert (last.done, last.text) == (True, "b is drained: its machine can be switched off")


def test_a_drained_voter_gives_its_vote_to_another_node_or_keeps_it():
    leader = Leader("abcd", "abc")
    assert do(leader.orders.drain("b")).waits == ("d is taking over its vote",)
    leader.policy()
    assert do(leader.orders.drain("b")).done
    assert leader.cluster.state.voters == ("a", "c", "d")
    leader = Leader("abc", "abc")
    kept = do(leader.orders.drain("b"))
    leader.policy()
    assert kept == do(leader.orders.drain("b"))
    assert kept.text.endswith("it keeps its vote, so a and c must stay online in the meantime")
    assert leader.cluster.state.voters == ("a", "b", "c")


def test_a_silent_node_keeps_what_only_it_has():
    leader = Leader("abc")
    leader.silent_nodes["b"] = "silent for 40 s"
    assert do(leader.orders.drain("b")).waits == (
        "b is silent for 40 s: cannot copy the files that exist only on that node",
    )


@pytest.mark.parametrize(("nodes", "left"), [("abcd", "acd"), ("abc", "ac")])
def test_a_voter_gives_up_its_vote_before_it_is_removed(nodes: str, left: str):
    leader = Leader(nodes, "abc")
    steps = 0
    while not do(leader.orders.remove("b")).done:
        leader.policy()
        steps += 1
        assert steps < 5
    assert "b" not in leader.cluster.state.members
    assert leader.cluster.state.voters == tuple(left)
    leader.policy()
    assert leader.cluster.state.voters == tuple(left)


def test_a_node_that_still_votes_is_not_forgotten():
    leader = Leader("abcd", "acd")
    leader.current_voters = {*"abcd"}
    assert do(leader.orders.remove("b")).waits == ("b is handing over its vote",)
    leader.current_voters = {*"acd"}
    assert do(leader.orders.remove("b")).done


@pytest.mark.parametrize("order", ["drain", "remove"])
@pytest.mark.parametrize(
    ("nodes", "voters", "silent", "node", "code", "words"),
    [
        ("ab", "", "", "a", "last_voter", "a is the last voter"),
        ("abc", "a", "", "a", "last_voter", "start more nodes first"),
        (
            "abc",
            "abc",
            "b",
            "c",
            "no_majority",
            "because b is not responding: restart or remove the unresponsive node first",
        ),
        ("ab", "", "", "gpu", "", "unknown node gpu"),
    ],
)
def test_what_would_end_the_cluster_is_refused(
    order: str, nodes: str, voters: str, silent: str, node: str, code: str, words: str
):
    leader = Leader(nodes, voters)
    leader.outages = dict.fromkeys(silent, "not responding")
    before = leader.cluster.state
    with pytest.raises(RequestError, match=words) as refused:
        do(getattr(leader.orders, order)(node))
    assert refused.value.code == code
    assert leader.cluster.state == before


def test_a_silent_voter_can_be_removed():
    leader = Leader("abc", "abc")
    leader.silent_nodes["c"] = "silent for 40 s"
    assert not do(leader.orders.remove("c")).done
    assert not do(leader.orders.remove("c")).done
    leader.policy()
    assert do(leader.orders.remove("c")).done


def test_an_unknown_node_is_named_with_the_nearest():
    leader = Leader("a")
    for node in ("gpu-1", "laptop"):
        leader.cluster.join(node)
    with pytest.raises(RequestError, match=r"unknown node laptpo; did you mean laptop\?") as refused:
        do(leader.orders.pause("laptpo", None))
    assert refused.value.status == 404


def test_a_pause_is_told_to_the_node_itself():
    leader = Leader("ab")
    assert do(leader.orders.pause("b", 60.0)).text == "so be it"
    do(leader.orders.drain("b"))
    do(leader.orders.resume("b"))
    assert leader.told == [("b", {"for_s": 60.0, "paused": True}), ("b", {"for_s": None, "paused": False})]
    assert not leader.cluster.state.members["b"].draining


def test_a_node_that_cannot_be_told_is_paused_at_its_own_machine():
    leader = Leader("ab")
    leader.refusal = "down"
    with pytest.raises(RequestError, match="run this on that machine: ringrift nodes pause b"):
        do(leader.orders.pause("b", None))


def test_a_guest_is_removed_with_its_games_also_after_it_has_left():
    leader, guest = Leader("abc"), "guest.00000001"
    leader.cluster.join(guest)
    leader.cluster.do(ReportSelfplayCount(game=GAME, node=guest, count=SelfplayCount(games=5, rows=50)))
    assert do(leader.orders.remove(guest, with_results=True)).done
    assert guest not in leader.cluster.state.members
    assert do(leader.orders.remove(guest, with_results=True)).done
    assert leader.withdrawn == [guest, guest]


def test_a_guest_that_has_left_only_a_rating_can_be_withdrawn():
    leader, guest = Leader("abc"), "guest.00000001"
    cluster = leader.cluster
    cluster.join(guest)
    cluster.force_promote(A)
    job = queue_rating(cluster)
    cluster.do(Complete(job=job, fence=cluster.start_job(job, guest), outcome=rating_outcome(2500)))
    assert do(leader.orders.remove(guest)).done
    assert do(leader.orders.remove(guest, with_results=True)).done
    assert leader.withdrawn == [guest]


@pytest.mark.parametrize(("node", "why"), [("b", "only the games of guests"), ("guest.00000002", "unknown node")])
def test_only_the_games_of_known_guests_can_be_deleted(node, why):
    leader = Leader("abc")
    with pytest.raises(RequestError, match=why):
        do(leader.orders.remove(node, with_results=True))
    assert "b" in leader.cluster.state.members
    assert not leader.withdrawn


def test_an_order_waits_for_a_new_node_to_prove_its_address_but_not_forever(monkeypatch):
    monkeypatch.setattr("p2p.membership.member_admin.PROOF_RETRY_S", 0)
    leader = Leader("ab")
    leader.unproven_calls = 3
    assert do(leader.orders.resume("b")).done
    leader.unproven_calls = 1000
    with pytest.raises(RequestError, match="Connection refused; run this on that machine"):
        do(leader.orders.pause("b", None))
    assert leader.told == [("b", {"for_s": None, "paused": False})]


@pytest.mark.parametrize(("spare", "voters"), [("ready", "abc"), ("silent", "ab"), ("without raft", "ab")])
def test_a_removal_shrinks_the_voters_only_if_no_other_node_can_take_the_vote(spare, voters):
    leader = Leader("abc", "abc")
    leader.cluster.join("d", raft_address="" if spare == "without raft" else "d:1")
    if spare == "silent":
        leader.silent_nodes["d"] = "silent"
    for _ in range(3):
        assert not do(leader.orders.remove("c")).done
    assert leader.state.voters == tuple(voters)


def test_a_voter_that_the_majority_needs_may_be_drained_if_it_has_a_replacement():
    leader = Leader("abcd", "abc")
    leader.silent_nodes["b"] = "silent"
    assert do(leader.orders.drain("c")).waits == ("d is taking over its vote",)


def test_no_other_voter_of_five_has_to_stay_online_for_one_that_is_drained():
    assert do(Leader("abcde", "abcde").orders.drain("e")).text.endswith("can be switched off")


def test_a_refusal_by_the_node_or_the_state_is_not_reported_as_success():
    leader = Leader("ab")
    leader.refusal = "busy"
    with pytest.raises(RequestError, match="run this on that machine"):
        do(leader.orders.resume("b"))
    leader.cluster.send = lambda _command: SimpleNamespace(accepted=False, reason="not now")
    with pytest.raises(RequestError, match="was refused: not now"):
        do(leader.orders.remove("b"))
