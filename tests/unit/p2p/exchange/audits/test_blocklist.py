"""The blocklist is used in threads, while the event loop replaces the state."""

from types import SimpleNamespace

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.exchange.audits.blocklist import DRAIN_S, GuestGameBlocklist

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
