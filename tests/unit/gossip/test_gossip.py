"""The rules of the protocol, one node at a time."""

from p2p.gossip.events import (
    DialPeer,
    DisconnectPeer,
    FrameReceived,
    FrameRejected,
    IsolationChanged,
    LeaveRequested,
    MemberChanged,
    OwnMetadataChanged,
    OwnSessionSuperseded,
    PeerConnected,
    PeerDisconnected,
    TimerTick,
)
from p2p.gossip.member_record import Dialability, MemberHealth, MemberStatus, NodeMetadata, RecordVersion
from p2p.gossip.messages import Ack, Ping, PingReq, PingReqResult, encode_flat_message
from p2p.gossip.timing_profile import LAN
from tests.unit.gossip.scripted_peers import GossipHarness, changes, record, rumour, sent, told

SIX = [f"n{at}" for at in range(6)]


def test_a_ping_is_answered():
    table = GossipHarness("own", ["a"])
    ((peer, answer),) = sent(table.step(FrameReceived("a", encode_flat_message(Ping(7, 0)))), Ack)
    assert (peer, answer.number) == ("a", 7)


def test_a_suspicion_is_refuted_by_a_higher_incarnation():
    table = GossipHarness("own", ["a", "b"])
    table.wait(0.3)
    table.tell("a", rumour(record("own"), MemberStatus.SUSPECT, 5, whole=False))
    (answer, *_) = told(table.wait(0.3), "own")
    assert (answer.identity, answer.status) == (RecordVersion(1, 1), MemberStatus.ALIVE)
    table.tell("b", rumour(record("own"), MemberStatus.SUSPECT, 5, whole=False))  # it has missed that
    assert told(table.wait(0.3), "own") == [answer]


def test_a_record_ends_a_suspicion():
    table = GossipHarness("own", ["a", "b"])
    table.tell("a", rumour(record("b"), MemberStatus.SUSPECT, 5, whole=False))
    assert table.status("b") is MemberStatus.SUSPECT
    table.tell("a", rumour(record("b", incarnation=1)))
    assert table.status("b") is MemberStatus.ALIVE


def test_a_suspicion_is_repeated():
    table = GossipHarness("own", SIX)
    far = "n5"
    table.tell(table.core.neighbours[0], rumour(record(far), MemberStatus.SUSPECT, 5, whole=False))
    assert told(table.wait(0.3), far)
    assert {it.status for it in told(table.wait(LAN.suspicion_timeout_s(7) / 2), far)} == {MemberStatus.SUSPECT}


def test_only_the_member_itself_raises_its_incarnation():
    table = GossipHarness("own", ["a", "b"])
    table.tell("a", rumour(record("b", incarnation=9), MemberStatus.SUSPECT, 5, whole=False))
    assert table.status("b") is MemberStatus.ALIVE
    forged = rumour(record("b", incarnation=9))
    forged = forged._replace(record=forged.record[:-1] + b"x")
    (effect,) = table.tell("a", forged)
    assert isinstance(effect, FrameRejected)
    (effect,) = table.tell("a", rumour(record("b", incarnation=9))._replace(identity=RecordVersion(1, 10)))
    assert isinstance(effect, FrameRejected)
    assert table.core.members["b"].record.identity == RecordVersion(1, 0)


def test_older_words_change_nothing():
    table = GossipHarness("own", ["a", "b"])
    table.tell("a", rumour(record("b", epoch=2)))
    table.tell("a", rumour(record("b", epoch=1, incarnation=99, health=MemberHealth.FAILING)))
    assert table.core.members["b"].record.identity == RecordVersion(2, 0)


def test_who_does_not_answer_is_suspect_and_then_dead():
    table = GossipHarness("own", SIX)
    mute = table.core.neighbours[0]
    accused_at = None
    for _ in range(300):
        effects = table.wait(0.1)
        for peer, message in sent(effects):
            if isinstance(message, Ping) and peer != mute:
                table.step(FrameReceived(peer, encode_flat_message(Ack(message.number, message.digest))))
            elif isinstance(message, PingReq):
                table.step(FrameReceived(peer, encode_flat_message(PingReqResult(message.number, reached=False))))
        if accused_at is None and table.status(mute) is MemberStatus.SUSPECT:
            accused_at = table.now
            table.tell(table.core.neighbours[1], rumour(record(mute), MemberStatus.SUSPECT, 1, 2, 3, whole=False))
        if (mute, MemberStatus.DEAD) in changes(effects):
            break
    assert accused_at is not None
    assert abs(table.now - accused_at - LAN.suspicion_timeout_s(7)) < 0.2
    assert {node for node in SIX if table.status(node) is not MemberStatus.ALIVE} == {mute}


def test_a_lost_connection_is_a_reason_to_probe_and_no_verdict():
    table = GossipHarness("own", ["a", "b", "c"])
    effects = table.step(PeerDisconnected("a"))
    assert effects == [DialPeer("a", ("a:8770",))]
    assert table.status("a") is MemberStatus.ALIVE
    assert "a" in {peer for peer, _ in sent(table.step(PeerConnected("a")), Ping)}


def test_others_are_asked_before_a_member_is_suspected():
    table = GossipHarness("own", ["a", "b", "c"])
    table.step(PeerDisconnected("a"))
    asked = sent(table.wait(0.6), PingReq)
    assert {(peer, it.target) for peer, it in asked if it.target == "a"} == {("b", "a"), ("c", "a")}
    number = next(it.number for _, it in asked if it.target == "a")
    table.step(FrameReceived("b", encode_flat_message(PingReqResult(number, reached=True))))
    table.wait(0.3)
    assert table.status("a") is MemberStatus.ALIVE


def test_a_node_probes_for_others():
    table = GossipHarness("own", ["a", "b", "c"])
    ((_, ping),) = sent(table.step(FrameReceived("a", encode_flat_message(PingReq(3, "b")))), Ping)
    assert sent(table.step(FrameReceived("b", encode_flat_message(Ack(ping.number, 0)))), PingReqResult) == [
        ("a", PingReqResult(3, reached=True))
    ]
    table.step(FrameReceived("a", encode_flat_message(PingReq(4, "c"))))
    assert ("a", PingReqResult(4, reached=False)) in sent(table.wait(0.5), PingReqResult)


def test_a_verdict_of_another_node_is_evidence_and_no_order():
    table = GossipHarness("own", SIX)
    table.tell(table.core.neighbours[0], rumour(record("n5"), MemberStatus.DEAD, whole=False))
    assert table.status("n5") is MemberStatus.SUSPECT
    assert ("n5", MemberStatus.DEAD) not in changes(table.wait(LAN.suspicion_timeout_s(7) - 0.1))
    assert ("n5", MemberStatus.DEAD) in changes(table.wait(0.2))


def test_a_newcomer_believes_that_a_member_died_before():
    table = GossipHarness("own", ["a"])
    table.tell("a", rumour(record("old"), MemberStatus.DEAD, age_s=3600))
    assert table.status("old") is MemberStatus.DEAD
    assert ("old", None) in changes(table.wait(24 * 3600 - 3600 + 31))
    assert "old" not in table.core.members


def test_who_stood_still_blames_nobody():
    table = GossipHarness("own", SIX)
    table.wait(0.9)  # pings are under way
    table.now += 3600
    effects = table.step(TimerTick())
    assert changes(effects) == []
    for peer in table.core.neighbours:  # what has waited in the sockets
        table.step(FrameReceived(peer, encode_flat_message(Ping(1, 0))))
    assert {table.status(it) for it in SIX} == {MemberStatus.ALIVE}


def test_who_misses_more_than_a_third_is_isolated_and_judges_nobody():
    table = GossipHarness("own", SIX)
    effects = table.wait(50)
    assert IsolationChanged(isolated=True) in effects
    assert table.core.is_isolated
    assert {status for _, status in changes(effects)} == {MemberStatus.SUSPECT}
    assert any(isinstance(it, DisconnectPeer) for it in effects)  # it opens its connections anew


def test_after_a_while_the_isolated_node_judges_and_takes_it_back_when_it_hears_somebody():
    table = GossipHarness("own", SIX)
    effects = table.wait(200)
    assert {table.status(it) for it in SIX} == {MemberStatus.DEAD}
    assert {it.status for node in SIX for it in told(effects, node)} <= {MemberStatus.SUSPECT}
    assert table.core.is_isolated
    table.step(PeerConnected("n3"))
    table.step(FrameReceived("n3", encode_flat_message(Ping(1, 0))))
    assert {table.status(it) for it in SIX} == {MemberStatus.ALIVE}


def test_a_second_run_of_the_same_node_is_reported():
    table = GossipHarness("own", ["a"])
    assert table.tell("a", rumour(record("own", epoch=5))) == [OwnSessionSuperseded(5)]


def test_a_change_of_the_node_reaches_its_peers():
    table = GossipHarness("own", ["a", "b"])
    table.wait(0.3)
    about = NodeMetadata(health=MemberHealth.DEGRADED, cause="disk")
    table.step(OwnMetadataChanged(about))
    found = told(table.wait(0.3), "own")
    assert len(found) == 2
    assert table.core.members["own"].record.metadata == about
    table.step(OwnMetadataChanged(about))
    assert told(table.wait(0.3), "own") == []


def test_who_leaves_says_so_at_once_and_is_not_dead():
    table = GossipHarness("own", ["a", "b"])
    effects = table.step(LeaveRequested())
    assert {it.status for it in told(effects, "own")} == {MemberStatus.LEFT}
    other = GossipHarness("a", ["own", "b"])
    other.tell("b", told(effects, "own")[0])
    other.step(PeerDisconnected("own"))
    assert ("own", MemberStatus.DEAD) not in changes(other.wait(100))
    assert ("own", None) in changes(other.wait(3600))


def test_garbage_is_rejected():
    table = GossipHarness("own", ["a"])
    for frame in (b"", b"\xc1", b"\x90", bytes(1201), b"\x93\x00\x01\xff", b"\xdd\xff\xff\xff\xff"):
        (effect,) = table.step(FrameReceived("a", frame))
        assert isinstance(effect, FrameRejected), frame


def test_nodes_behind_nat_are_never_neighbours_and_dial_themselves():
    table = GossipHarness("own", SIX, connected=False, reach=Dialability.OUTBOUND)
    assert len(table.core.neighbours) == 3
    assert {it.peer for it in table.step(TimerTick()) if isinstance(it, DialPeer)} == set(table.core.neighbours)
    for name in ("x", "y"):
        table.step(PeerConnected(table.core.neighbours[0]))
        table.tell(table.core.neighbours[0], rumour(record(name, reach=Dialability.OUTBOUND)))
    assert not {"x", "y"} & set(table.core.neighbours)


def test_dead_members_are_dialled_now_and_then():
    table = GossipHarness("own", ["a"])
    table.tell("a", rumour(record("old"), MemberStatus.DEAD))
    assert DialPeer("old", ("old:8770",)) in table.wait(31)


def test_changes_are_reported_once():
    table = GossipHarness("own", ["a"])
    news = rumour(record("b"))
    (change,) = [it for it in table.tell("a", news) if isinstance(it, MemberChanged)]
    assert (change.node, change.status, change.record) == ("b", MemberStatus.ALIVE, record("b"))
    assert changes(table.tell("a", news)) == []
