"""Whose keys a node accepts, and with which rights."""

from managers.state.commands import RemoveMember, TakeRole
from managers.state.records.members import LEADER
from p2p.auth.member_keys import MemberKeys
from p2p.auth.node_key import encode_base64url
from p2p.auth.principals import Principal
from p2p.auth.request_signatures import RequestVerifier
from tests.support.builders.cluster_state import StateBuilder


def test_only_other_members_with_a_key_are_known():
    cluster = StateBuilder()
    for name in ("own", "leader", "worker"):
        cluster.join(name, public_key=encode_base64url(name.encode().ljust(32)))
    cluster.join("keyless")
    cluster.do(TakeRole(role=LEADER, node="leader", session=1, lease_s=60))
    keys = MemberKeys(lambda: cluster.state, "own")
    assert [keys.known(name) for name in ("own", "keyless", "stranger")] == [None] * 3
    assert [keys.known(name).principal for name in ("leader", "worker")] == [Principal.VOTER, Principal.WORKER]


def test_a_grant_ends_with_its_member_and_does_not_pass_to_a_namesake():
    cluster = StateBuilder()
    cluster.join("worker", public_key=encode_base64url(b"a" * 32))
    is_valid = RequestVerifier("c", "own", MemberKeys(lambda: cluster.state, "own"), since=0).validity("worker")
    assert is_valid()
    cluster.do(RemoveMember(node="worker"))
    assert not is_valid()
    cluster.join("worker", session=2, public_key=encode_base64url(b"b" * 32))
    assert not is_valid()
