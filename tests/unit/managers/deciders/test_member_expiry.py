"""Who has been silent for days is forgotten, and nobody too early."""

import pytest

from managers.deciders.member_expiry import MemberExpiryPolicy, SilenceAccumulator
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Join, RemoveMember, SetVoters
from ringrift_core.units import HOUR_S
from tests.support.builders.cluster_state import StateBuilder
from tests.support.builders.settings import build_settings

SETTINGS = build_settings(node={"forget_after_hours": 10, "forget_spot_after_hours": 2}, jobs={"lease_seconds": 30})


def gone(silent_h: dict[str, float], **node: float) -> list[str]:
    cluster = StateBuilder("a")
    for name in ("a", "b", "spot", "voter"):
        cluster.do(Join(node=name, session=1, cores=1, raft_address=f"{name}:1", spot=name == "spot"))
    cluster.do(SetVoters(voters=("voter",)))
    settings = SETTINGS if not node else build_settings(node=node)
    decision = MemberExpiryPolicy(settings).decide(
        cluster.state, cluster.now, {name: HOUR_S * for_h for name, for_h in silent_h.items()}
    )
    for body in decision.commands:
        assert isinstance(body, RemoveMember)
        cluster.do(body)
    return sorted({"a", "b", "spot", "voter"} - cluster.state.members.keys())


@pytest.mark.parametrize(
    ("silent_h", "expected"),
    [
        ({"a": 9.9, "spot": 1.9}, []),
        ({"a": 10.0, "spot": 1.9}, ["a"]),
        ({"a": 2.0, "spot": 2.0}, ["spot"]),
        ({"voter": 1e5, "stranger": 1e5}, []),
    ],
)
def test_spot_nodes_are_forgotten_sooner_and_voters_never(silent_h: dict[str, float], expected: list[str]):
    assert gone(silent_h) == expected


def test_a_limit_of_0_forgets_nobody():
    assert gone({"a": 1e5, "spot": 1e5}, forget_after_hours=0, forget_spot_after_hours=0) == []


def test_an_invitation_ends_when_it_says_and_a_guest_that_has_come_stays():
    cluster, names = StateBuilder("a"), ("guest.00000001", "guest.00000002", "guest.00000003")
    for name, for_s in zip(names, (-1, 1, -1), strict=True):
        cluster.invite(name, for_s)
    cluster.join(names[2])
    silent_s = dict.fromkeys(names[:2], 1e9)
    assert MemberExpiryPolicy(SETTINGS).decide(cluster.state, cluster.now, silent_s).commands == (
        RemoveMember(node=names[0]),
    )


def test_a_silence_is_counted_over_a_change_of_the_leader():
    count = SilenceAccumulator(LiveSettings(SETTINGS), 0.0, {})
    count.update({"a": 100.0}, epoch=5, at=10.0)
    count.update({}, epoch=6, at=20.0)  # the new leader has not missed anybody yet
    count.update({"a": 31.0}, epoch=6, at=60.0)
    assert count.silent_s == {"a": 140.0}
    count.update({}, epoch=6, at=79.0)
    assert count.silent_s == {"a": 140.0}
    count.update({}, epoch=6, at=81.0)
    assert count.silent_s == {}


def test_the_time_in_which_nobody_ran_does_not_count():
    before = SilenceAccumulator(LiveSettings(SETTINGS), 0.0, {})
    before.update({"a": 100.0}, epoch=5, at=10.0)
    after = SilenceAccumulator(LiveSettings(SETTINGS), 1e6, before.silent_s)
    after.update({"a": 31.0}, epoch=6, at=1e6 + 40.0)
    assert after.silent_s == {"a": 140.0}
