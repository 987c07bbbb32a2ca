"""A node runs what the voters of the state ask of it, and the leader brings the group in line with them."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from managers.log.local_consensus import LocalConsensus
from managers.machine.node_folder import NodeFolder
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.commands import Join, SetVoters
from managers.state.state_machine import StateMachine
from p2p.auth.node_key import NodeKey
from p2p.consensus.process.pipe_messages import RaftPeer
from p2p.consensus.raft.effects import RaftRole, VoterStatus
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.repair.stopped_node import NON_VOTER_FACT
from p2p.node.voter_reconciler import VoterReconciler, build_raft_peers, delete_raft_log, delete_single_node_log
from ringrift_core.errors import RulesError
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.scripted_parts import MemoryStore
from tests.support.system.threadless_loop import threadless

KEYS = {node: NodeKey(node.encode() * 32) for node in "abcd"}


class Raft(RaftConsensus[ClusterState, CommandResult]):
    """A voter that notes what it is asked."""

    is_joining = False

    def __init__(self, voters: str, connected: str = "", refusal: str = "") -> None:
        self.standing = VoterStatus(RaftRole.LEADER, "a", 3, True, tuple(voters), 1)
        self.reached = tuple(connected)
        self.refusal = refusal
        self.asked: list[str] = []
        self.told: list[tuple[RaftPeer, ...]] = []

    @property
    def voter_status(self) -> VoterStatus | None:
        return self.standing

    @property
    def connected_peers(self) -> tuple[str, ...]:
        return self.reached

    def set_peers(self, peers: tuple[RaftPeer, ...]) -> None:
        self.told.append(peers)

    async def add_voter(self, node: str) -> None:
        self.asked.append(f"+{node}")
        if self.refusal:
            raise RulesError(self.refusal)

    async def remove_voter(self, node: str) -> None:
        self.asked.append(f"-{node}")

    async def transfer_leadership(self, node: str | None = None) -> None:
        self.asked.append(f"transfer {node}")


@dataclass
class FakeSeat:
    """A seat that goes over at once."""

    state: ClusterState
    engine: Any
    problem_hint: str = ""
    changes: list[str] = field(default_factory=list)

    async def switch_engine(
        self, make: Callable[[int, ClusterState], Any], ready: Callable[[], Awaitable[None]]
    ) -> None:
        self.changes.append(make(7, self.state))
        await ready()


class Made:
    """Engines by name."""

    def create_founding_voter(self, version: int, state: ClusterState) -> Any:
        return f"founder of {version} {len(state.members)}"

    def create_joining_voter(self, version: int, state: ClusterState) -> Any:
        return f"joiner of {version} {len(state.members)}"

    def create_non_voter(self, version: int, state: ClusterState) -> Any:
        return f"follower of {version} {','.join(state.voters)}"


def state_of(voters: str) -> ClusterState:
    """Four members, some of them voters."""
    cluster = StateBuilder()
    for node, key in KEYS.items():
        cluster.do(Join(node=node, session=1, cores=1, public_key=key.text, raft_address=f"127.0.0.1:{ord(node)}"))
    if voters:
        cluster.do(SetVoters(voters=tuple(voters)))
    return cluster.state


@dataclass
class Removed:
    """What other members are said to have said."""

    removed: bool
    message: str

    async def check_demoted(self, state: ClusterState, *, leaderless: bool) -> bool:
        return self.removed and leaderless and bool(state.voters)


def looked(
    folder: Path,
    state: ClusterState,
    engine: object,
    *,
    node: str = "a",
    leads: bool = True,
    removed: bool = False,
    better: str | None = None,
) -> list[str]:
    """What one look changes of the seat; `follows` where it was kept."""
    seat, kept = FakeSeat(state, engine), list[str]()

    async def follows(facts: dict[str, bool]) -> None:
        assert facts == {NON_VOTER_FACT: True}
        kept.append("follows")

    link: Any = Made()
    link.consensus, link.changed_addresses = seat, dict
    link.basics = SimpleNamespace(store=SimpleNamespace(save_state=follows))
    status = SimpleNamespace(better_leader=better)
    local: Any = SimpleNamespace(name=node, folder=NodeFolder(folder), is_leader=leads, status=status)
    voting = VoterReconciler(local, link, Removed(removed, "they have gone on"))  # type: ignore[arg-type]
    asyncio.run(voting.reconcile())
    return seat.changes + kept


def test_a_cluster_of_one_that_is_to_vote_founds_a_group_and_its_log_does_not_come_back(tmp_path: Path):
    folder = NodeFolder(tmp_path)
    folder.group.mkdir(parents=True)
    (folder.group / "log-1").write_bytes(b"of an earlier try")
    (folder.log / "log-1").write_bytes(b"of the cluster of one")
    assert looked(tmp_path, state_of("abc"), LocalConsensus(StateMachine(), None)) == ["founder of 7 4"]
    assert list(folder.log.iterdir()) == []


def test_a_cluster_of_one_without_voters_stays_one_and_brings_its_state_to_any_others(tmp_path: Path):
    assert looked(tmp_path, state_of(""), LocalConsensus(StateMachine(), None)) == []
    assert looked(tmp_path, state_of("b"), LocalConsensus(StateMachine(), None)) == ["founder of 7 4"]


def test_a_follower_that_is_to_vote_joins_with_an_empty_log(tmp_path: Path):
    assert looked(tmp_path, state_of("abc"), object(), node="c", leads=False) == ["joiner of 7 4"]
    assert looked(tmp_path, state_of("abc"), object(), node="d", leads=False) == []


def test_a_voter_that_is_none_any_more_follows_the_others_and_keeps_that_it_does(tmp_path: Path):
    folder = NodeFolder(tmp_path)
    folder.group.mkdir(parents=True)
    changed = looked(tmp_path, state_of("abc"), Raft("abc"), node="d", leads=False)
    assert changed == ["follower of 7 a,b,c", "follows"]
    assert not folder.group.exists()


def test_a_voter_without_a_leader_follows_when_the_others_have_gone_on_without_it(tmp_path: Path):
    engine = Raft("abc")
    assert looked(tmp_path, state_of("abc"), engine, node="c", leads=False, removed=True) == []
    engine.standing = replace(engine.standing, leader=None)
    assert looked(tmp_path, state_of("abc"), engine, node="c", leads=False) == []
    changed = looked(tmp_path, state_of("abc"), engine, node="c", leads=False, removed=True)
    assert changed == ["follower of 7 a,b,c", "follows"]


def test_a_voter_that_the_group_still_has_goes_on(tmp_path: Path):
    assert looked(tmp_path, state_of("abc"), Raft("abcd"), node="d", leads=False) == []


@pytest.mark.parametrize(
    ("wanted", "present", "connected", "asked"),
    [
        ("abc", "a", "bc", ["+b"]),  # one after the other
        ("abc", "a", "c", ["+c"]),  # who is not there yet is waited for
        ("abc", "a", "", []),
        ("abc", "abc", "bc", []),
        ("abd", "abc", "bcd", ["+d"]),  # the substitute first
        ("abd", "abc", "bd", ["-c"]),  # but for one that is gone: of four, three would be needed
        ("abd", "ab", "bd", ["+d"]),
        ("ab", "abc", "bc", ["-c"]),  # a person removes it
        ("abd", "abc", "b", []),  # the one that is gone stays until there is one
        ("abd", "abcd", "bd", ["-c"]),
        ("bcd", "abcd", "bcd", ["transfer None"]),  # nobody leaves itself out
    ],
)
def test_the_leader_lets_in_and_leaves_out_one_at_a_time(
    tmp_path: Path, wanted: str, present: str, connected: str, asked: list[str]
):
    engine = Raft(present, connected)
    looked(tmp_path, state_of(wanted), engine)
    assert engine.asked == asked
    other = Raft(present, connected)
    looked(tmp_path, state_of(wanted), other, leads=False)
    assert other.asked == []


def test_a_leader_hands_the_lead_to_a_better_voter_that_it_hears(tmp_path: Path):
    for better, asked in (("c", ["transfer c"]), ("b", []), ("d", []), (None, [])):
        engine = Raft("abc", "cd")
        looked(tmp_path, state_of("abc"), engine, better=better)
        assert engine.asked == asked


def test_what_cannot_be_now_is_tried_again(tmp_path: Path):
    engine = Raft("a", "bc", refusal="another change is under way")
    assert looked(tmp_path, state_of("abc"), engine) == []
    assert engine.asked == ["+b"]


def test_the_raft_process_hears_of_voters_and_of_those_that_should_be(tmp_path: Path):
    engine = Raft("abd", "b")
    looked(tmp_path, state_of("abc"), engine)
    assert [[peer.node for peer in told] for told in engine.told] == [["b", "c", "d"]]
    assert engine.told[0][0] == RaftPeer("b", (f"127.0.0.1:{ord('b')}",), KEYS["b"].public)


def test_who_has_no_key_is_no_peer_and_who_has_no_address_can_only_dial():
    cluster = StateBuilder()
    cluster.do(Join(node="a", session=1, cores=1, public_key=KEYS["a"].text))
    cluster.do(Join(node="b", session=1, cores=1, raft_address="h:1"))
    cluster.do(Join(node="c", session=1, cores=1, public_key=KEYS["c"].text, raft_address="[::1]:5"))
    found = build_raft_peers(cluster.state, {"a", "b", "c", "x"}, {})
    assert [(peer.node, peer.addresses) for peer in found] == [("a", ()), ("c", ("[::1]:5",))]


def test_a_voter_is_dialled_where_it_was_found():
    cluster = StateBuilder()
    for node, raft in (("b", "b:8770"), ("c", "c:8771")):
        cluster.do(
            Join(
                node=node,
                session=1,
                cores=1,
                public_key=KEYS[node].text,
                addresses=(f"{node}:8770",),
                raft_address=raft,
            )
        )
    found = build_raft_peers(cluster.state, {"b", "c"}, {"b": "10.0.0.9:9000", "c": "[::9]:9010"})
    assert [peer.addresses for peer in found] == [
        ("10.0.0.9:9000", "b:8770"),
        ("[::9]:9010", "c:8771", "c:8770"),
    ]


def test_what_is_removed_may_be_gone_already(tmp_path: Path):
    delete_raft_log(NodeFolder(tmp_path))
    delete_single_node_log(NodeFolder(tmp_path))


@threadless
async def test_a_voter_that_is_demoted_and_returns_starts_afresh(tmp_path):
    first = Raft("abc")
    second = Raft("abc")
    second.standing = None  # its process is starting
    link = Made()
    seat = link.consensus = FakeSeat(state_of("abc"), first)
    link.changed_addresses = dict
    link.basics = SimpleNamespace(store=MemoryStore())
    folder = NodeFolder(tmp_path)
    local = SimpleNamespace(name="c", folder=folder, is_leader=False)
    reconciler = VoterReconciler(local, link, Removed(removed=True, message="asking the others"))
    await reconciler.reconcile()
    assert seat.problem_hint == "asking the others"

    first.standing = replace(first.standing, leader=None)
    await reconciler.reconcile()
    assert seat.problem_hint == ""

    for leftover in (folder.group, folder.group.with_name("group.gone")):
        (leftover / "old").mkdir(parents=True)
    seat.engine = object()
    await reconciler.reconcile()
    assert list(folder.log.iterdir()) == []

    seat.engine = second
    await reconciler.reconcile()
    assert len(first.told) == len(second.told) == 1


def test_a_new_voter_waits_to_be_added_to_the_group(tmp_path):
    assert looked(tmp_path, state_of("abd"), Raft("ab"), node="d", leads=False) == []


def test_the_leadership_is_not_transferred_while_the_voters_are_changing(tmp_path):
    engine = Raft("ab", "bc")
    looked(tmp_path, state_of("abc"), engine, better="b")
    assert engine.asked == ["+c"]
