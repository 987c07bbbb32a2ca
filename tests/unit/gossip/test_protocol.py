"""What the gossip protocol passes on, to whom and when. Periodic probes are delayed, so that none interferes."""

from dataclasses import replace

import pytest

from p2p.gossip import events, messages, protocol
from p2p.gossip.member_record import MemberStatus, NodeMetadata
from p2p.gossip.member_table import RETENTION_S
from p2p.gossip.messages import Ack, BucketDigests, Ping, PingReq, PingReqResult, UpdateBatch, encode_flat_message
from p2p.gossip.timing_profile import INTERNET, LAN, GossipProfile
from tests.unit.gossip import scripted_peers
from tests.unit.gossip.scripted_peers import GossipHarness, changes, record, rumour, sent, told

SUSPICION_S = 4


@pytest.fixture
def node(monkeypatch):
    monkeypatch.setattr(scripted_peers, "LAN", replace(LAN, probe_interval_s=1e6))
    monkeypatch.setattr(GossipProfile, "suspicion_timeout_s", lambda *_: SUSPICION_S)
    node = GossipHarness("own", "abc")
    node.wait(1)
    return node


def suspicion(name, *suspecters):
    return rumour(record(name), MemberStatus.SUSPECT, *suspecters, whole=False)


def receive(node, peer, message):
    return node.step(events.FrameReceived(peer, encode_flat_message(message)))


def updated_peers(node, seconds=0.25):
    return "".join(sorted(peer for peer, _ in sent(node.wait(seconds), UpdateBatch)))


@pytest.mark.parametrize(("peer", "pings"), [("a", 0), ("z", 1)])
def test_both_sides_of_a_new_connection_send_their_record_and_only_one_its_digest(node, peer, pings):
    assert len(sent(node.step(events.PeerConnected(peer)), Ping)) == pings
    assert told(node.wait(0.25), "own") == [rumour(record("own"))]


def test_each_step_of_a_comparison_is_answered(node):
    assert sent(receive(node, "a", Ack(0, 1)), BucketDigests)
    assert sent(node.step(events.FrameReceived("a", messages.encode_bucket_digests([0] * messages.BUCKETS))))
    (no_members,) = messages.encode_versions(0, messages.POSITION_MAX, [])
    node.step(events.FrameReceived("a", no_members))
    assert told(node.wait(0.25), "b") == [rumour(record("b"))]


@pytest.mark.parametrize(("senders", "receivers"), [("a", "b"), ("ab", "")])
def test_a_new_record_goes_only_to_peers_that_lack_it(node, senders, receivers):
    for sender in senders:
        node.tell(sender, rumour(record("c", incarnation=1)))
    assert updated_peers(node) == receivers


@pytest.mark.parametrize(("known_to_b", "receivers"), [((1, 2, 3), "c"), ((1,), "bc")])
def test_a_suspicion_goes_only_to_peers_that_lack_a_confirmation(node, known_to_b, receivers):
    assert node.tell("a", suspicion("c", 1, 2, 3)) == [events.MemberChanged("c", MemberStatus.SUSPECT, record("c"))]
    node.tell("b", suspicion("c", *known_to_b))
    assert updated_peers(node) == receivers


def test_a_suspect_that_sends_a_frame_is_told_of_the_suspicion_and_all_hear_the_verdict(node):
    node.tell("a", suspicion("c", 1, 2, 3))
    node.wait(0.25)
    receive(node, "b", Ping(1, 0))
    receive(node, "c", Ping(1, 0))
    assert updated_peers(node) == "c"
    assert told(node.wait(SUSPICION_S), "c")[-1].status is MemberStatus.DEAD
    assert changes(node.tell("a", suspicion("c", 4))) == []


def test_an_unconfirmed_suspicion_is_checked_once_repeated_ever_more_rarely_and_lasts_longer(node):
    ((peer, ping),) = sent(node.tell("a", suspicion("c", 1)), Ping)
    receive(node, peer, Ack(ping.number, ping.digest))
    assert node.tell("b", suspicion("c", 1)) == []
    node.wait(1)
    assert [updated_peers(node, 4) for _ in range(5)] == ["abc", "abc", "", "abc", ""]
    assert node.status("c") is MemberStatus.SUSPECT
    assert changes(node.wait(4)) == [("c", MemberStatus.DEAD)]


def test_a_verdict_ends_an_old_suspicion_after_a_last_chance_for_a_refutation(node):
    ((peer, ping),) = sent(node.tell("a", suspicion("c", 1)), Ping)
    receive(node, peer, Ack(ping.number, ping.digest))
    node.wait(SUSPICION_S + 1)
    assert changes(node.tell("a", rumour(record("c"), MemberStatus.DEAD))) == []
    assert changes(node.wait(0.25)) == [("c", MemberStatus.DEAD)]


def test_an_isolated_node_accepts_a_verdict_only_after_a_full_timeout(node):
    node.tell("a", suspicion("b", 1, 2, 3), suspicion("c", 1, 2, 3))
    assert events.IsolationChanged(isolated=True) in node.wait(SUSPICION_S + 1)
    verdict = rumour(record("c"), MemberStatus.DEAD)
    node.tell("a", verdict)
    assert changes(node.wait(SUSPICION_S - 0.5)) == []
    node.tell("a", verdict)
    assert changes(node.wait(1)) == [("c", MemberStatus.DEAD)]


def test_a_refuted_suspicion_is_neither_repeated_nor_expires(node):
    node.tell("a", suspicion("c", 1, 2, 3), rumour(record("c", incarnation=1)))
    node.wait(0.25)
    assert node.wait(2 * SUSPICION_S) == []


def test_a_known_member_may_refute_a_verdict_on_its_newer_record(node):
    node.tell("a", rumour(record("c", incarnation=1), MemberStatus.DEAD))
    assert node.status("c") is MemberStatus.SUSPECT


@pytest.mark.parametrize("excuse", ["", "was suspected", "was stalled", "helper reached it"])
def test_a_neighbour_that_cannot_be_dialled_is_soon_suspected_unless_the_fault_may_be_here(node, excuse):
    if excuse == "was suspected":
        node.tell("a", suspicion("own", 1))
    if excuse == "was stalled":
        node.now += 1000
    node.step(events.PeerDisconnected("c"))
    (helper, request), _ = sent(node.step(events.DialFailed("c")), PingReq)
    receive(node, helper, PingReqResult(request.number, reached=excuse == "helper reached it"))
    effects = node.wait(1.5 * LAN.indirect_s)
    assert changes(effects) == ([] if excuse else [("c", MemberStatus.SUSPECT)])
    assert events.DialPeer("c", ("c:8770",)) not in effects


def test_a_lost_connection_to_a_member_that_is_not_a_neighbour_starts_no_probe(node):
    node.tell("a", rumour(record("c", incarnation=1, left=True)))
    assert node.step(events.PeerDisconnected("c")) == []


def test_a_full_table_refuses_new_members_but_takes_new_records(node, monkeypatch):
    monkeypatch.setattr(protocol, "MEMBERS_MAX", 4)
    (rejection,) = node.tell("a", rumour(record("d")))
    assert "maximum of 4 members" in rejection.reason
    assert changes(node.tell("a", rumour(record("c", epoch=2)))) == [("c", MemberStatus.ALIVE)]


def test_a_record_with_a_wrong_signature_is_rejected(node):
    update = rumour(record("d"))
    (rejection,) = node.tell("a", update._replace(record=bytes(64) + update.record[64:]))
    assert "signature is invalid" in rejection.reason


def test_a_dead_member_is_remembered_from_the_time_of_its_death(node):
    age_s = int(RETENTION_S[MemberStatus.DEAD] - 2 * LAN.reconnect_interval_s)
    node.tell("a", rumour(record("old"), MemberStatus.DEAD, age_s=age_s))
    assert {update.age_s for update in told(node.wait(LAN.reconnect_interval_s), "old")} == {age_s}
    assert node.status("old") is MemberStatus.DEAD
    assert changes(node.wait(3 * LAN.reconnect_interval_s)) == [("old", None)]


def test_a_node_that_has_left_stays_silent(node):
    node.tell("a", rumour(record("old"), MemberStatus.DEAD))
    node.step(events.LeaveRequested())
    assert node.step(events.OwnMetadataChanged(NodeMetadata())) == []
    assert node.wait(RETENTION_S[MemberStatus.LEFT] + 60) == []


@pytest.mark.parametrize(("members", "timeout_s"), [(2, 12), (100, 24), (1000, 36)])
def test_a_suspicion_lasts_longer_with_the_logarithm_of_the_cluster_size(members, timeout_s):
    assert replace(LAN, probe_interval_s=3).suspicion_timeout_s(members) == pytest.approx(timeout_s)


def test_only_dead_members_are_dialled_and_again_after_each_failure(node):
    node.tell("a", rumour(record("old"), MemberStatus.DEAD))
    for _ in range(3):
        assert events.DialPeer("old", ("old:8770",)) in node.wait(LAN.reconnect_interval_s)
        node.step(events.DialFailed("old"))


def test_a_node_with_slow_round_trips_switches_to_internet_timings():
    node = GossipHarness("own", "a")
    pings = []
    for _ in range(100):
        effects = node.wait(0.1)
        assert events.IsolationChanged(isolated=False) not in effects
        for peer, ping in pings:
            receive(node, peer, Ack(ping.number, ping.digest))
        pings = sent(effects, Ping)
    assert node.core.timing_profile is INTERNET


def test_isolation_is_noticed_within_one_period_and_lost_members_are_dialled_at_once():
    node = GossipHarness("own", "a")
    node.tell("a", *(rumour(record(f"old{number}"), MemberStatus.DEAD) for number in range(20)), suspicion("a", 1))
    effects = node.wait(3 * LAN.probe_interval_s)
    assert effects.count(events.IsolationChanged(isolated=True)) == 1
    assert events.DisconnectPeer("a") in effects
    assert any(effect.peer != "a" for effect in effects if isinstance(effect, events.DialPeer))
