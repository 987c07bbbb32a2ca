"""The blocklist is used in threads, while the event loop replaces the state."""

from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from managers.state.commands import Drain
from p2p.exchange.audits.blocklist import DRAIN_S, GuestGameBlocklist
from p2p.exchange.audits.withdrawal_file import read_withdrawals
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import START
from tests.support.nodes.exchange_node import INVITED, RENTED, write_file

GUEST = "guest.0000000a"


class JoiningNode:
    """A node whose state has a withdrawn guest as a member after some reads."""

    name = "own"

    def __init__(self, folder, reads_before_join):
        self.folder = folder
        self.reads_before_join = reads_before_join

    def clock(self):
        return 2 * DRAIN_S

    @property
    def state(self):
        self.reads_before_join -= 1
        members = {GUEST: SimpleNamespace(draining=False)} if self.reads_before_join < 0 else {}
        withdrawals = {GUEST: SimpleNamespace(at=1.0, reason="false games")}
        return SimpleNamespace(members=members, withdrawals=withdrawals, is_guest=lambda node: node == GUEST)


@pytest.mark.parametrize("reads_before_join", range(4))
def test_a_guest_may_join_at_any_moment_of_a_pass(tmp_path, reads_before_join):
    blocklist = GuestGameBlocklist(JoiningNode(NodeFolder(tmp_path), reads_before_join))
    blocklist.reinstate_restored()
    blocklist.reinstate_restored()
    assert GUEST not in blocklist


def test_a_withdrawal_survives_a_restart_without_a_quorum_and_is_replicated_once(build_node):
    node = build_node("a", GUEST)
    node.has_quorum = False
    node.withdraw(GUEST)
    assert not node.state.withdrawals
    assert GUEST in node.files.withdrawn
    restarted = GuestGameBlocklist(node)
    assert restarted.withdrawal_times == {GUEST: START}
    node.has_quorum = True
    node.run(restarted.publish())
    published = node.state
    assert published.withdrawals[GUEST].reason == "false games"
    node.run(restarted.publish())
    assert node.state is published
    restarted.set_withdrawal(GUEST, "")
    node.run(restarted.publish())
    assert GUEST not in node.files.withdrawn, "the later decision wins, even within the same instant"
    assert node.files.audit_failures == {}


def test_guests_do_not_replicate_withdrawals(build_node):
    node = build_node(RENTED, GUEST)
    before = node.state
    node.withdraw(GUEST)
    assert node.state is before


def test_only_a_member_that_works_long_after_its_withdrawal_counts_as_restored(build_node):
    node = build_node("a", GUEST, RENTED)
    blocklist = node.files.withdrawn
    for guest in (GUEST, RENTED, INVITED):
        node.withdraw(guest)
    node.cluster.do(Drain(node=RENTED))
    blocklist.reinstate_restored()
    assert blocklist.withdrawn_member_reasons.keys() == {GUEST, RENTED}
    for _ in range(2):
        node.advance(DRAIN_S + 1)
        blocklist.reinstate_restored()
        assert blocklist.withdrawal_times.keys() == {RENTED, INVITED}
        assert blocklist.known[GUEST].at == START + DRAIN_S + 1


def test_a_damaged_file_is_reported_and_replaced(build_node):
    node = build_node("a")
    write_file(node.folder.withdrawn, b"damaged")
    with pytest.raises(StorageError, match="is damaged"):
        read_withdrawals(node.folder)
    GuestGameBlocklist(node).set_withdrawal(GUEST, "false games")
    assert read_withdrawals(node.folder).keys() == {GUEST}
