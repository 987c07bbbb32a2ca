"""A node notices that it was removed, and believes nobody else than the voters."""

import asyncio
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from managers.state.cluster_state import ClusterState
from managers.state.commands import RemoveMember, SetVoters, TakeRole
from managers.state.records.members import LEADER
from p2p.membership.liveness.removal_detector import MembershipStatus, OwnRemovalDetector, require_not_removed
from p2p.membership.repair.stopped_node import GUEST_FACT, REMOVED_FACT
from p2p.transport.client.signed_calls import CallRefusedError, UnreachableError
from ringrift_core.errors import RingriftError
from tests.support.builders.cluster_state import StateBuilder

HOUR_S = 3600.0
UNKNOWN = "unknown_sender"


@dataclass
class Others:
    """The voters a, b and c as node n reaches them."""

    codes: dict[str, str] = field(default_factory=dict)  # of their refusals; without one a node is down
    now: float = 0.0
    asked: int = 0

    async def request(
        self, node: str, method: str, path: str, body: bytes = b"", *, timeout_s: float, bytes_max: int
    ) -> bytes:
        self.asked += 1
        if node in self.codes:
            raise CallRefusedError(node, 401, self.codes[node], "no", {})
        raise UnreachableError(node, "it is down")

    def watch(self, forget_after_s: float = HOUR_S) -> OwnRemovalDetector:
        return OwnRemovalDetector("n", self, lambda: forget_after_s, lambda: self.now)


def state(*, member: bool = True) -> ClusterState:
    cluster = StateBuilder()
    for node in "abcn":
        cluster.join(node)
    cluster.do(SetVoters(voters=("a", "b", "c")))
    if not member:
        cluster.do(RemoveMember(node="n"))
    return cluster.state


def looks(watch: OwnRemovalDetector, found: ClusterState, trouble: str = "") -> MembershipStatus:
    return asyncio.run(watch.check_membership(found, trouble))


def test_a_member_asks_nobody():
    others = Others()
    assert looks(others.watch(), state()) is MembershipStatus.MEMBER
    assert others.asked == 0


def test_the_state_says_that_a_node_was_removed():
    others = Others()
    watch = others.watch()
    looks(watch, state())
    others.now += HOUR_S - 1
    assert looks(watch, state(member=False)) is MembershipStatus.REMOVED


def test_a_guest_that_is_removed_before_its_first_check_notices():
    watch = Others().watch()
    watch.mark_known_to_cluster()
    assert looks(watch, state(member=False)) is MembershipStatus.REMOVED


def test_a_node_that_has_yet_to_join_was_not_removed():
    assert looks(Others().watch(), state(member=False)) is MembershipStatus.MEMBER


@pytest.mark.parametrize(
    ("codes", "expected"),
    [
        ({"a": UNKNOWN, "b": UNKNOWN}, MembershipStatus.REMOVED),
        ({"a": UNKNOWN}, MembershipStatus.MEMBER),  # it may be behind
        ({"a": UNKNOWN, "b": "clock_off", "c": "not_allowed"}, MembershipStatus.MEMBER),
        ({}, MembershipStatus.MEMBER),
    ],
)
def test_a_node_that_is_cut_off_believes_a_majority_of_the_voters(codes: dict[str, str], expected: MembershipStatus):
    watch = Others(codes).watch()
    assert looks(watch, state(), "no voter has responded") is expected


@pytest.mark.parametrize(
    ("forget_after_s", "expected"), [(HOUR_S, MembershipStatus.FORGOTTEN), (0.0, MembershipStatus.REMOVED)]
)
def test_a_node_that_was_away_for_long_was_forgotten(forget_after_s: float, expected: MembershipStatus):
    others = Others({"a": UNKNOWN, "b": UNKNOWN, "c": UNKNOWN})
    watch = others.watch(forget_after_s)
    looks(watch, state())
    others.now += HOUR_S
    assert looks(watch, state(), "no voter has responded") is expected


def test_a_node_that_was_in_contact_until_now_was_removed_however_long_it_has_run():
    others = Others()
    detector = others.watch()
    for _ in range(2):
        others.now += 2 * HOUR_S
        looks(detector, state())
    assert looks(detector, state(member=False), "no leader") is MembershipStatus.REMOVED


@pytest.mark.parametrize("voters", [(), ("a", "n")])
def test_in_a_pair_the_word_of_the_leader_is_enough(voters):
    cluster = StateBuilder()
    for node in "an":
        cluster.join(node)
    cluster.do(TakeRole(role=LEADER, node="a", session=1, lease_s=60))
    if voters:
        cluster.do(SetVoters(voters=voters))
    assert looks(Others({"a": UNKNOWN}).watch(), cluster.state, "no leader") is MembershipStatus.REMOVED


@pytest.mark.parametrize(("is_guest", "advice"), [(True, "tokens use"), (False, "voters leave")])
def test_a_removed_node_refuses_to_start_and_says_how_to_return(is_guest, advice):
    with pytest.raises(RingriftError, match=advice):
        require_not_removed({REMOVED_FACT: True, GUEST_FACT: is_guest}, Path("data"))
