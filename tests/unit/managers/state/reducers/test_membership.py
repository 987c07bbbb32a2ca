"""Origins and tokens, in both schemas and across finalization."""

import pytest

from managers.audit.trust import is_guest_audited_later
from managers.state.commands import (
    CommandEnvelope,
    InitClusterId,
    Invite,
    Join,
    RemoveMember,
    ReportSelfplayCount,
    SetWithdrawal,
    TakeRole,
)
from managers.state.records.members import RENTER, NodeTrustOrigin
from managers.state.records.withdrawals import WithdrawalRecord
from p2p.auth.access_tokens import make_view_token
from p2p.auth.command_authorization import authorize_command
from tests.support.builders.cluster_state import GAME, StateBuilder

SESSION = 1_800_000_000_000
RENTED, INVITED, OTHER_GUEST = "guest.1000000a", "guest.0000000b", "guest.6154e44b"
KEY = "A" * 43


def start_cluster(*, rents=True):
    cluster = StateBuilder("owner")
    cluster.do(InitClusterId(cluster_id="c" * 32))
    cluster.join()
    if rents:
        cluster.do(TakeRole(role=RENTER, node="owner", session=1, lease_s=400.0))
    return cluster


def check_rights(cluster, node, body):
    """The command of a node, and whether a voter lets it into the log."""
    command = CommandEnvelope(client=f"{node}/1/X", sequence=1, at=cluster.now, body=body)
    return command, authorize_command(command, node, cluster.state, clock=cluster.now, wall=cluster.now) is None


@pytest.mark.parametrize("is_removed_meanwhile", [False, True])
@pytest.mark.parametrize("has_joined", [False, True])
@pytest.mark.parametrize(
    ("fields", "is_allowed"),
    [
        ({}, False),
        ({"origin": "rented"}, False),
        ({"origin": "invited"}, True),
    ],
)
def test_a_guest_cannot_raise_its_trust(fields, is_allowed, has_joined, is_removed_meanwhile):
    cluster, guest = start_cluster(), OTHER_GUEST
    cluster.invite(guest, origin=NodeTrustOrigin.INVITED)
    if has_joined:
        cluster.join(guest, origin=NodeTrustOrigin.OWN)
    body = Join(**{"node": guest, "session": SESSION, "cores": 4, **fields})
    command, has_right = check_rights(cluster, guest, body)
    assert has_right == is_allowed
    if is_removed_meanwhile:
        cluster.do(RemoveMember(node=guest))
    if has_right:
        assert cluster.send(command).accepted
        assert cluster.state.members[guest].origin is NodeTrustOrigin.INVITED


def test_origins_outlive_membership_and_an_unknown_node_is_trusted_least():
    cluster, nodes = start_cluster(), ("second", RENTED, INVITED)
    for node in nodes:
        cluster.join(node, session=SESSION)
        cluster.do(ReportSelfplayCount(game=GAME, node=node, count={"games": 1}))
        cluster.do(RemoveMember(node=node))
    state = cluster.machine.load(cluster.machine.dump(cluster.state))
    assert [state.origin(node) for node in nodes] == list(NodeTrustOrigin)
    assert state.guest_origins(GAME) == {NodeTrustOrigin.RENTED, NodeTrustOrigin.INVITED}
    assert state.origin("stranger") is NodeTrustOrigin.INVITED
    assert not is_guest_audited_later(state, "stranger", NodeTrustOrigin.INVITED)


def test_members_invitations_and_view_tokens_never_share_a_name():
    cluster = StateBuilder()
    token, _ = make_view_token(2e9)
    cluster.do(token)
    cluster.join("guest.00000001")
    cluster.invite("guest.00000002")
    for name in (token.name, "guest.00000001", "guest.00000002"):
        cluster.expect_refusal(token.model_copy(update={"name": name}))
        cluster.expect_refusal(Invite(node=name, origin="invited", public_key="", expires_at=2_000_000_000))


def test_only_a_later_decision_replaces_a_withdrawal():
    cluster = StateBuilder()
    decisions = [
        SetWithdrawal(node="guest.00000001", withdrawal=WithdrawalRecord(at=at, reason="")) for at in (5, 4, 6)
    ]
    assert [cluster.submit(decision).accepted for decision in decisions] == [True, False, True]
