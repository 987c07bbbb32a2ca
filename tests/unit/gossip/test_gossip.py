"""The rules of the protocol, one node at a time."""

from p2p.gossip.events import (
    Changed,
    Connected,
    Described,
    Dial,
    Disconnected,
    HangUp,
    IsolationChanged,
    Leaving,
    Received,
    Rejected,
    Superseded,
    Tick,
)
from p2p.gossip.frame import Ack, Ping, PingReq, PingReqResult, encode
from p2p.gossip.member import Description, Health, Identity, Reach, Status
from p2p.gossip.profile import LAN
from tests.unit.gossip.hand import Table, changes, record, rumour, sent, told

SIX = [f"n{at}" for at in range(6)]


def test_a_ping_is_answered():
    table = Table("own", ["a"])
    ((peer, answer),) = sent(table.step(Received("a", encode(Ping(7, 0)))), Ack)
    assert (peer, answer.number) == ("a", 7)


def test_a_suspicion_is_refuted_by_a_higher_incarnation():
    table = Table("own", ["a", "b"])
    table.wait(0.3)
    table.tell("a", rumour(record("own"), Status.SUSPECT, 5, whole=False))
    (answer, *_) = told(table.wait(0.3), "own")
    assert (answer.identity, answer.status) == (Identity(1, 1), Status.ALIVE)
    table.tell("b", rumour(record("own"), Status.SUSPECT, 5, whole=False))  # it has missed that
    assert told(table.wait(0.3), "own") == [answer]


def test_a_record_ends_a_suspicion():
    table = Table("own", ["a", "b"])
    table.tell("a", rumour(record("b"), Status.SUSPECT, 5, whole=False))
    assert table.status("b") is Status.SUSPECT
    table.tell("a", rumour(record("b", incarnation=1)))
    assert table.status("b") is Status.ALIVE


def test_a_suspicion_is_repeated():
    table = Table("own", SIX)
    far = "n5"
    table.tell(table.core.neighbours[0], rumour(record(far), Status.SUSPECT, 5, whole=False))
    assert told(table.wait(0.3), far)
    assert {it.status for it in told(table.wait(LAN.suspicion_s(7) / 2), far)} == {Status.SUSPECT}


def test_only_the_member_itself_raises_its_incarnation():
    table = Table("own", ["a", "b"])
    table.tell("a", rumour(record("b", incarnation=9), Status.SUSPECT, 5, whole=False))
    assert table.status("b") is Status.ALIVE
    forged = rumour(record("b", incarnation=9))
    forged = forged._replace(record=forged.record[:-1] + b"x")
    (effect,) = table.tell("a", forged)
    assert isinstance(effect, Rejected)
    (effect,) = table.tell("a", rumour(record("b", incarnation=9))._replace(identity=Identity(1, 10)))
    assert isinstance(effect, Rejected)
    assert table.core.members["b"].record.identity == Identity(1, 0)


def test_older_words_change_nothing():
    table = Table("own", ["a", "b"])
    table.tell("a", rumour(record("b", epoch=2)))
    table.tell("a", rumour(record("b", epoch=1, incarnation=99, health=Health.FAILING)))
    assert table.core.members["b"].record.identity == Identity(2, 0)


def test_who_does_not_answer_is_suspect_and_then_dead():
    table = Table("own", SIX)
    mute = table.core.neighbours[0]
    accused_at = None
    for _ in range(300):
        effects = table.wait(0.1)
        for peer, message in sent(effects):
            if isinstance(message, Ping) and peer != mute:
                table.step(Received(peer, encode(Ack(message.number, message.digest))))
            elif isinstance(message, PingReq):
                table.step(Received(peer, encode(PingReqResult(message.number, reached=False))))
        if accused_at is None and table.status(mute) is Status.SUSPECT:
            accused_at = table.now
            table.tell(table.core.neighbours[1], rumour(record(mute), Status.SUSPECT, 1, 2, 3, whole=False))
        if (mute, Status.DEAD) in changes(effects):
            break
    assert accused_at is not None
    assert abs(table.now - accused_at - LAN.suspicion_s(7)) < 0.2
    assert {node for node in SIX if table.status(node) is not Status.ALIVE} == {mute}


def test_a_lost_connection_is_a_reason_to_probe_and_no_verdict():
    table = Table("own", ["a", "b", "c"])
    effects = table.step(Disconnected("a"))
    assert effects == [Dial("a", ("a:8770",))]
    assert table.status("a") is Status.ALIVE
    assert "a" in {peer for peer, _ in sent(table.step(Connected("a")), Ping)}


def test_others_are_asked_before_a_member_is_suspected():
    table = Table("own", ["a", "b", "c"])
    table.step(Disconnected("a"))
    asked = sent(table.wait(0.6), PingReq)
    assert {(peer, it.target) for peer, it in asked if it.target == "a"} == {("b", "a"), ("c", "a")}
    number = next(it.number for _, it in asked if it.target == "a")
    table.step(Received("b", encode(PingReqResult(number, reached=True))))
    table.wait(0.3)
    assert table.status("a") is Status.ALIVE


def test_a_node_probes_for_others():
    table = Table("own", ["a", "b", "c"])
    ((_, ping),) = sent(table.step(Received("a", encode(PingReq(3, "b")))), Ping)
    assert sent(table.step(Received("b", encode(Ack(ping.number, 0)))), PingReqResult) == [
        ("a", PingReqResult(3, reached=True))
    ]
    table.step(Received("a", encode(PingReq(4, "c"))))
    assert ("a", PingReqResult(4, reached=False)) in sent(table.wait(0.5), PingReqResult)


def test_a_verdict_of_another_node_is_evidence_and_no_order():
    table = Table("own", SIX)
    table.tell(table.core.neighbours[0], rumour(record("n5"), Status.DEAD, whole=False))
    assert table.status("n5") is Status.SUSPECT
    assert ("n5", Status.DEAD) not in changes(table.wait(LAN.suspicion_s(7) - 0.1))
    assert ("n5", Status.DEAD) in changes(table.wait(0.2))


def test_a_newcomer_believes_that_a_member_died_before():
    table = Table("own", ["a"])
    table.tell("a", rumour(record("old"), Status.DEAD, age_s=3600))
    assert table.status("old") is Status.DEAD
    assert ("old", None) in changes(table.wait(24 * 3600 - 3600 + 31))
    assert "old" not in table.core.members


def test_who_stood_still_blames_nobody():
    table = Table("own", SIX)
    table.wait(0.9)  # pings are under way
    table.now += 3600
    effects = table.step(Tick())
    assert changes(effects) == []
    for peer in table.core.neighbours:  # what has waited in the sockets
        table.step(Received(peer, encode(Ping(1, 0))))
    assert {table.status(it) for it in SIX} == {Status.ALIVE}


def test_who_misses_more_than_a_third_is_isolated_and_judges_nobody():
    table = Table("own", SIX)
    effects = table.wait(50)
    assert IsolationChanged(isolated=True) in effects
    assert table.core.isolated
    assert {status for _, status in changes(effects)} == {Status.SUSPECT}
    assert any(isinstance(it, HangUp) for it in effects)  # it opens its connections anew


def test_after_a_while_the_isolated_node_judges_and_takes_it_back_when_it_hears_somebody():
    table = Table("own", SIX)
    effects = table.wait(200)
    assert {table.status(it) for it in SIX} == {Status.DEAD}
    assert {it.status for node in SIX for it in told(effects, node)} <= {Status.SUSPECT}
    assert table.core.isolated
    table.step(Connected("n3"))
    table.step(Received("n3", encode(Ping(1, 0))))
    assert {table.status(it) for it in SIX} == {Status.ALIVE}


def test_a_second_run_of_the_same_node_is_reported():
    table = Table("own", ["a"])
    assert table.tell("a", rumour(record("own", epoch=5))) == [Superseded(5)]


def test_a_change_of_the_node_reaches_its_peers():
    table = Table("own", ["a", "b"])
    table.wait(0.3)
    about = Description(health=Health.DEGRADED, cause="disk")
    table.step(Described(about))
    found = told(table.wait(0.3), "own")
    assert len(found) == 2
    assert table.core.members["own"].record.about == about
    table.step(Described(about))
    assert told(table.wait(0.3), "own") == []


def test_who_leaves_says_so_at_once_and_is_not_dead():
    table = Table("own", ["a", "b"])
    effects = table.step(Leaving())
    assert {it.status for it in told(effects, "own")} == {Status.LEFT}
    other = Table("a", ["own", "b"])
    other.tell("b", told(effects, "own")[0])
    other.step(Disconnected("own"))
    assert ("own", Status.DEAD) not in changes(other.wait(100))
    assert ("own", None) in changes(other.wait(3600))


def test_garbage_is_rejected():
    table = Table("own", ["a"])
    for frame in (b"", b"\xc1", b"\x90", bytes(1201), b"\x93\x00\x01\xff", b"\xdd\xff\xff\xff\xff"):
        (effect,) = table.step(Received("a", frame))
        assert isinstance(effect, Rejected), frame


def test_nodes_behind_nat_are_never_neighbours_and_dial_themselves():
    table = Table("own", SIX, connected=False, reach=Reach.OUTBOUND)
    assert len(table.core.neighbours) == 3
    assert {it.peer for it in table.step(Tick()) if isinstance(it, Dial)} == set(table.core.neighbours)
    for name in ("x", "y"):
        table.step(Connected(table.core.neighbours[0]))
        table.tell(table.core.neighbours[0], rumour(record(name, reach=Reach.OUTBOUND)))
    assert not {"x", "y"} & set(table.core.neighbours)


def test_dead_members_are_dialled_now_and_then():
    table = Table("own", ["a"])
    table.tell("a", rumour(record("old"), Status.DEAD))
    assert Dial("old", ("old:8770",)) in table.wait(31)


def test_changes_are_reported_once():
    table = Table("own", ["a"])
    news = rumour(record("b"))
    (change,) = [it for it in table.tell("a", news) if isinstance(it, Changed)]
    assert (change.node, change.status, change.record) == ("b", Status.ALIVE, record("b"))
    assert changes(table.tell("a", news)) == []
