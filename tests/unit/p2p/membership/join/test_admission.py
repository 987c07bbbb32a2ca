"""Who is let into a cluster, and what the others are told."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from managers.cluster.hardware_reports import OWN_VERSIONS, PROTOCOL
from managers.state.commands import InitClusterId, Join, SetVoters
from p2p.auth.node_key import NodeKey
from p2p.auth.refusal import Refusal
from p2p.membership.join.admission import (
    PEER_RATE,
    SKEW_S,
    JoinRefusedError,
    JoinRequest,
    JoinResponse,
    sign_join_request,
)
from p2p.membership.join.bootstrap import NodeContact
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.admission import build_admission

WALL = 1_700_000_000.0
KEY, OTHER = NodeKey(b"k" * 32), NodeKey(b"o" * 32)
VOTER = Join(
    node="v", session=1, cores=1, public_key=OTHER.text, addresses=("v:8770",), raft_address="v:8771", protocol=PROTOCOL
)


def record(**changes: object) -> Join:
    plain = {
        "node": "n",
        "session": 1,
        "cores": 2,
        "public_key": KEY.text,
        "protocol": PROTOCOL,
        "rules": OWN_VERSIONS.rules,
    }
    return Join.model_validate({**plain, **changes})


@dataclass
class Cluster:
    """A cluster of the member v, which lets nodes in."""

    commanded: StateBuilder = field(default_factory=StateBuilder)
    wall: float = WALL
    is_voter: bool = True
    nonces: int = 0

    def __post_init__(self) -> None:
        self.commanded.do(InitClusterId(cluster_id="c" * 32))
        self.commanded.do(VOTER)
        self.admission = build_admission(self.commanded, "v", lambda: self.wall, self)

    def wish(
        self, body: Join | None = None, *, key: NodeKey = KEY, audience: str = "v", at: float = WALL
    ) -> JoinRequest:
        self.nonces += 1
        return sign_join_request(body or record(), audience, key, now=at, nonce=self.nonces.to_bytes(12, "big"))

    def admit(self, form: JoinRequest | None = None, address: str = "10.0.0.1") -> JoinResponse:
        return asyncio.run(self.admission.admit(form or self.wish(), address))

    def refused(self, form: JoinRequest, address: str = "10.0.0.1") -> Refusal:
        before = self.commanded.state.members
        with pytest.raises(JoinRefusedError) as caught:
            self.admit(form, address)
        assert self.commanded.state.members == before
        return caught.value.refusal


def test_a_node_is_let_in_and_told_what_it_needs():
    cluster = Cluster()
    found = cluster.admit()
    assert (found.node, found.cluster_id, found.version, found.session) == ("v", "c" * 32, 7, 1)
    assert [(it.node, it.addresses, it.public_key) for it in found.members] == [
        ("v", ("v:8770",), OTHER.text),
        ("n", (), KEY.text),
    ]
    assert found.remarks == ()
    assert cluster.commanded.state.members["n"].public_key == KEY.text


def test_a_card_names_the_voters():
    cluster = Cluster()
    cluster.commanded.do(SetVoters(voters=("v",)))
    cluster.admit()
    card = cluster.admission.node_info()
    assert (card.node, card.cluster_id, card.contacts) == ("v", "c" * 32, (NodeContact(node="v", address="v:8770"),))


def test_other_rules_are_let_in_and_told():
    (remark,) = Cluster().admit(Cluster().wish(record(rules="other"))).remarks
    assert "gets no jobs" in remark


@pytest.mark.parametrize(
    ("form", "code", "words"),
    [
        (lambda it: it.wish(record(node="v", session=2)), "other_key", "--node-id"),
        (
            lambda it: it.wish(record(cores=1 << 60)),
            "out_of_bounds",
            ("the record of n is implausible: cores is beyond 4,096"),
        ),
        (lambda it: it.wish(key=OTHER), "bad_signature", "not signed with its key"),
        (lambda it: it.wish(record(public_key="")), "bad_signature", "not signed with its key"),
        (lambda it: it.wish(audience="w"), "other_audience", "this node is v"),
        (lambda it: it.wish(at=WALL - 61), "clock_off", "differ by -61 s"),
        (lambda it: it.wish(at=WALL + 61), "clock_off", "differ by +61 s"),
        (lambda it: it.wish().model_copy(update={"record": "{}"}), "bad_record", "missing a member record"),
        (lambda it: it.wish().model_copy(update={"signature": "a"}), "bad_record", "or a signature"),
        (lambda it: it.wish().model_copy(update={"timestamp": f"{WALL + 1:.6f}"}), "bad_signature", "not signed"),
        (lambda it: it.wish().model_copy(update={"record": record(cores=9).model_dump_json()}), "bad_signature", ""),
    ],
)
def test_refusals_say_what_to_do(form: Callable[[Cluster], JoinRequest], code: str, words: str):
    cluster = Cluster()
    found = cluster.refused(form(cluster))
    assert (found.code, words in found.message) == (code, True)
    if code == "clock_off":
        assert found.details == {"server_time": WALL}


def test_an_old_session_is_told_the_latest_one():
    cluster = Cluster()
    cluster.admit(cluster.wish(record(session=4)))
    assert cluster.refused(cluster.wish(record(session=4))).details == {"session": 4.0}
    assert cluster.admit(cluster.wish(record(session=5))).session == 5


def test_a_wish_is_good_once():
    cluster = Cluster()
    form = cluster.wish()
    cluster.admit(form)
    assert cluster.refused(form).code == "replayed"
    cluster.wall += 61
    assert cluster.refused(form).code == "clock_off"


def test_who_does_not_vote_lets_nobody_in():
    assert Cluster(is_voter=False).refused(Cluster().wish()).code == "not_voter"


def test_wishes_of_one_peer_are_bounded():
    cluster = Cluster()
    for number in range(int(PEER_RATE.burst)):
        cluster.admit(cluster.wish(record(session=number + 1)))
    assert cluster.refused(cluster.wish(record(session=99))).code == "too_many_wishes"
    assert cluster.admit(cluster.wish(record(session=99)), "10.0.0.2").session == 99


def test_a_nonce_is_remembered_while_its_request_is_valid_and_then_makes_room(monkeypatch):
    monkeypatch.setattr("p2p.membership.join.admission.NONCES_MAX", 1)
    cluster = Cluster()
    request = cluster.wish()
    cluster.admit(request)
    cluster.wall += SKEW_S - 1
    assert cluster.refused(request).code == "replayed"
    cluster.wall += 2 * SKEW_S
    assert cluster.admit(cluster.wish(record(session=2), at=cluster.wall)).session == 2


def test_a_short_nonce_is_not_signed():
    with pytest.raises(ValueError, match="a nonce must have"):
        sign_join_request(record(), "v", KEY, now=WALL, nonce=b"short")


def test_a_new_node_learns_of_own_members_but_not_of_guests():
    cluster = Cluster()
    cluster.commanded.join("guest.00aabbcc")
    assert {member.node for member in cluster.admit().members} == {"v", "n"}


def test_a_join_that_the_state_refuses_is_not_confirmed():
    cluster = Cluster()
    cluster.commanded.send = lambda _command: SimpleNamespace(accepted=False, reason="not now")
    assert cluster.refused(cluster.wish()) == Refusal("refused", 409, "not now")
