"""Origins and tokens, in both schemas and across finalization."""

import hashlib
import json
from random import Random

import pytest

from managers.deciders.audit.trust import is_guest_audited_later
from managers.state.commands import (
    CommandEnvelope,
    ConfirmRentals,
    FinalizeUpgrade,
    HaltAll,
    InitClusterId,
    Invite,
    Join,
    RemoveMember,
    ReportSelfplayCount,
    SetAdminToken,
    SetWithdrawal,
    TakeRole,
    encode,
)
from managers.state.records.members import RENTER, NodeTrustOrigin
from managers.state.records.withdrawals import WithdrawalRecord
from managers.state.schema import NotFinalizedError
from managers.state.state_machine import StateMachine
from managers.state.versioned_codec import decode_command, decode_state, encode_state
from p2p.auth.access_tokens import is_valid_view_token, make_view_token
from p2p.auth.command_authorization import authorize_command
from p2p.auth.member_keys import MemberKeys
from p2p.backup.restore import build_new_cluster_state
from tests.support.builders.cluster_state import GAME, StateBuilder

SESSION = 1_800_000_000_000
RENTED, INVITED, INVITED_BY_0_2 = "guest.1000000a", "guest.0000000b", "guest.6154e44b"
KEY = "A" * 43
FINALIZE = FinalizeUpgrade(schema_version=2)
# Of all snapshots that release 0.3.0 computes from `version_1_log`.
DIGEST_OF_0_3 = "d23ee6bdb7ad4b58bf8037b5bd1f1a8cc1cf733077f99b5c65ce5e77d0d3c8cc"


def version_1_log(seed=1, length=1500):
    """Commands that treat tokens as members and roles in every way that version 1 allows."""
    rng, names = Random(seed), ["a", "b", "guest.0000000a", "guest.1000000b", "guest.2000000c", "guest.3000000d"]
    for number in range(1, length + 1):
        node, session = rng.choice(names), rng.choice([2000, 2000, 3000, 1_800_000_000_000])
        own = {"node": node, "session": session}
        role = {**own, "role": rng.choice(["RENTER", "LEADER", "ADMIN_TOKEN.aa", "ADMIN_TOKEN.bb"])}
        join = {"kind": "join", **own, "cores": 0, "spot": rng.random() < 0.5, "public_key": rng.choice(["", "A" * 43])}
        bodies = [
            join,
            {**join, "cores": rng.choice([0, 4]), "raft_address": "h:1"},
            {"kind": "leave", "node": node},
            {"kind": "drain", "node": node, "draining": rng.random() < 0.5},
            {"kind": "expire", **own},
            {"kind": "take_role", **role, "lease_s": rng.choice([1.0, 1.0, 5000.0])},
            {"kind": "yield_role", **role},
            {"kind": "set_voters", "voters": rng.choice([[], [node]])},
            {"kind": "count_data", "game": "hex8_2p", "node": node, "count": {"games": number}},
        ]
        yield json.dumps({"client": "c", "sequence": number, "at": 1000 * number, "body": rng.choice(bodies)}).encode()


def start_cluster(schema, *, rents=True):
    cluster = StateBuilder("owner", schema=schema)
    cluster.do(InitClusterId(cluster_id="c" * 32))
    cluster.join()
    if rents:
        cluster.do(TakeRole(role=RENTER, node="owner", session=1, lease_s=400.0))
    return cluster


def check_rights(cluster, node, body, version=2):
    """The command of a node, and whether a voter lets it into the log."""
    command = CommandEnvelope(version=version, client=f"{node}/1/X", sequence=1, at=cluster.now, body=body)
    decoded = decode_command(encode(command), cluster.state)
    return command, authorize_command(decoded, node, cluster.state, clock=cluster.now, wall=cluster.now) is None


def test_schema_1_has_the_bytes_of_the_earlier_release_after_every_command():
    machine, digest = StateMachine(), hashlib.sha256()
    state = machine.initial()
    for content in version_1_log():
        state, _ = machine.apply(state, content)
        digest.update(snapshot := machine.dump(state))
        assert machine.load(snapshot) == state
    assert digest.hexdigest() == DIGEST_OF_0_3


def test_tokens_survive_finalization_without_their_old_encodings():
    cluster = start_cluster(1)
    record, token = make_view_token(cluster.now + 60)
    cluster.do(record)
    cluster.invite(RENTED, public_key=KEY)
    cluster.do(SetAdminToken(digest="d" * 64, node="owner", session=1))
    assert list(json.loads(encode_state(cluster.state))["members"]) == ["owner", record.name, RENTED]
    before = cluster.state
    cluster.do(FINALIZE)
    stored = json.loads(snapshot := encode_state(cluster.state))
    assert (list(stored["members"]), list(stored["roles"])) == (["owner"], [RENTER])
    assert b"schema1" not in snapshot
    for state in (before, decode_state(snapshot)):
        assert is_valid_view_token(state, token, cluster.now)
        assert (state.admin_token.digest, state.unconfirmed_rentals) == ("d" * 64, (RENTED,))
        assert MemberKeys(lambda state=state: state, "owner").known(RENTED).is_guest
        restored = decode_state(encode_state(build_new_cluster_state(state, "e" * 32)))
        assert (restored.member_and_token_count, restored.admin_token, restored.roles) == (0, None, {})
    assert "another key" in cluster.expect_refusal(Join(node=RENTED, session=SESSION, cores=1))
    cluster.join(RENTED, public_key=KEY, origin=NodeTrustOrigin.INVITED)
    assert cluster.state.members[RENTED].is_rented


@pytest.mark.parametrize("is_removed_meanwhile", [False, True])
@pytest.mark.parametrize("has_joined", [False, True])
@pytest.mark.parametrize(
    ("version", "fields", "is_allowed"),
    [
        (1, {}, True),
        (1, {"session": 2000, "cores": 0, "spot": True}, False),
        (1, {"session": 2000, "cores": 0}, False),
        (2, {}, False),
        (2, {"origin": "rented"}, False),
        (2, {"origin": "invited"}, True),
    ],
)
def test_a_guest_cannot_raise_its_trust(version, fields, is_allowed, has_joined, is_removed_meanwhile):
    cluster, guest = start_cluster(2), INVITED_BY_0_2
    cluster.invite(guest, origin=NodeTrustOrigin.INVITED)
    if has_joined:
        cluster.join(guest, origin=NodeTrustOrigin.OWN)
    body = Join(**{"node": guest, "session": SESSION, "cores": 4, **fields})
    command, has_right = check_rights(cluster, guest, body, version)
    assert has_right == is_allowed
    if is_removed_meanwhile:
        cluster.do(RemoveMember(node=guest))
    if has_right:
        assert cluster.send(command).accepted
        assert cluster.state.members[guest].origin is NodeTrustOrigin.INVITED


@pytest.mark.parametrize("schema", [1, 2])
def test_origins_outlive_membership_and_an_unknown_node_is_trusted_least(schema):
    cluster, nodes = start_cluster(schema), ("second", RENTED, INVITED)
    for node in nodes:
        cluster.join(node, session=SESSION)
        cluster.do(ReportSelfplayCount(game=GAME, node=node, count={"games": 1}))
        cluster.do(RemoveMember(node=node))
    state = decode_state(encode_state(cluster.state))
    assert [state.origin(node) for node in nodes] == list(NodeTrustOrigin)
    assert state.guest_origins(GAME) == {NodeTrustOrigin.RENTED, NodeTrustOrigin.INVITED}
    assert state.origin("stranger") is NodeTrustOrigin.INVITED
    assert not is_guest_audited_later(state, "stranger", NodeTrustOrigin.INVITED)


@pytest.mark.parametrize("has_rented", [False, True])
def test_a_guest_of_release_0_2_is_invited_in_a_cluster_that_does_not_rent(has_rented):
    cluster = start_cluster(1, rents=has_rented)
    cluster.join(INVITED_BY_0_2, session=SESSION)
    cluster.do(HaltAll(by="owner", reason="two days pass"), after_s=2 * 86_400)
    assert cluster.state.members[INVITED_BY_0_2].origin is NodeTrustOrigin.INVITED
    cluster.do(FINALIZE)
    cluster.do(TakeRole(role=RENTER, node="owner", session=1, lease_s=400.0))
    assert cluster.state.members[INVITED_BY_0_2].origin is NodeTrustOrigin.INVITED


def test_confirming_rentals_only_lowers_the_trust_of_guests_from_schema_1():
    cluster, newer = start_cluster(1), "guest.20000000"
    for node in (RENTED, INVITED, INVITED_BY_0_2):
        cluster.join(node, session=SESSION)
    cluster.do(FINALIZE)
    cluster.invite(newer)
    body = ConfirmRentals(nodes=(RENTED, INVITED))
    assert [check_rights(cluster, node, body)[1] for node in ("owner", RENTED)] == [True, False]
    cluster.do(body)
    assert list(filter(cluster.state.is_rented, (RENTED, INVITED, INVITED_BY_0_2, newer))) == [RENTED, newer]


def test_schema_1_refuses_an_invitation_whose_name_would_mean_more_trust():
    with pytest.raises(NotFinalizedError):
        start_cluster(1).do(Invite(node=RENTED, origin=NodeTrustOrigin.INVITED, public_key=KEY, expires_at=2000))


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
