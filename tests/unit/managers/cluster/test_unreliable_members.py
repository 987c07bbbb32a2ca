"""Which members the leader quarantines, and that it does so once for each fault."""

import pytest

from managers.cluster.unreliable_members import UnreliableMemberTracker
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Drain, RemoveMember
from tests.support.builders.cluster_state import GAME, A, StateBuilder
from tests.support.builders.settings import build_settings


def build_tracker(cluster):
    return UnreliableMemberTracker(LiveSettings(build_settings()), lambda: cluster.now)


def test_a_suspect_is_drained_only_once_so_that_an_admin_can_undo_it():
    cluster = StateBuilder("a")
    cluster.join()
    tracker = build_tracker(cluster)
    suspects = {"a": "invented", "gone": "invented"}
    assert tracker.drain_suspects(cluster.state, suspects).commands == (Drain(node="a"),)
    assert tracker.drain_suspects(cluster.state, suspects).commands == ()
    assert tracker.quarantined == {"a": "its games failed verification: invented"}


@pytest.mark.parametrize(("presence", "quarantined"), [("responding", ["a"]), ("silent", []), ("removed", [])])
def test_a_responding_member_that_lost_its_net_is_quarantined_once(presence, quarantined):
    cluster = StateBuilder("a")
    cluster.train_net(A)
    if presence == "removed":
        cluster.do(RemoveMember(node="a"))
    tracker = build_tracker(cluster)
    tracker.quarantine_for_lost_nets(cluster.state, {GAME: A}, ["a"] if presence == "silent" else [])
    assert list(tracker.quarantined) == quarantined

    cluster.advance(1e7)
    tracker.quarantine_for_lost_nets(cluster.state, {GAME: A}, [])
    assert not tracker.quarantined
