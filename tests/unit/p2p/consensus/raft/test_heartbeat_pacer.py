"""Which heartbeats an idle leader sends, and what a follower does with them."""

from p2p.consensus.raft.heartbeat_pacer import HeartbeatPacer
from p2p.consensus.raft.messages import (
    AppendEntries,
    AppendResponse,
    IdleHeartbeat,
    LeaderAliveRelay,
    PreVote,
    PreVoteResponse,
)
from tests.unit.p2p.consensus.raft.scripted_peers import RaftHarness, entry

BASE = (3, 0)
BEAT = AppendEntries(1, 3, 3, 0, ())
GROUP = ("a", "b", "c", "d")


def cycle(beats: HeartbeatPacer, now: float, message: AppendEntries = BEAT, silent: str = "") -> list[str]:
    """Who gets something in one round of the leader; all answer but `silent`."""
    got = []
    for peer in "bcd":
        if (found := beats.throttle_heartbeat(peer, message, GROUP, now)) is not None:
            got.append(peer + ("." if isinstance(found, IdleHeartbeat) else ""))
            if peer != silent:
                beats.record_response(peer)
    return got


def connected() -> HeartbeatPacer:
    beats = HeartbeatPacer(0.35)
    for peer in "bcd":
        beats.add_follower(peer)
    assert cycle(beats, 0.0) == ["b", "c", "d"]
    return beats


def test_an_idle_leader_beats_to_one_follower_in_turn():
    beats = connected()
    rounds = [cycle(beats, number / 10) for number in range(1, 17)]
    assert [got for got in rounds if got] == [["b."], ["c."], ["d."], ["b."]]


def test_news_reach_everybody_at_once():
    beats = connected()
    assert cycle(beats, 0.1, AppendEntries(1, 3, 3, 0, (entry(4, 1),))) == ["b", "c", "d"]
    assert cycle(beats, 0.2, AppendEntries(1, 4, 4, 1, ())) == ["b", "c", "d"]
    assert cycle(beats, 0.3, AppendEntries(1, 4, 4, 1, ())) == []


def test_a_follower_that_does_not_answer_ends_the_rest():
    beats = connected()
    assert cycle(beats, 0.4, silent="b") == ["b."]
    assert cycle(beats, 0.6) == []
    assert cycle(beats, 0.8, silent="b") == ["b", "c", "d"]
    assert cycle(beats, 0.9, silent="b") == ["b", "c", "d"]
    beats.remove_follower("b")
    assert beats.throttle_heartbeat("c", BEAT, GROUP, 1.0) is None


def test_a_follower_tells_the_others_and_answers():
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.effects.clear()
    assert hand.receive("b", IdleHeartbeat(1, 3, *BASE)) == [AppendResponse(1, 4, reset=False, success=True)]
    assert [it for it in hand.sent() if isinstance(it, LeaderAliveRelay)] == [
        LeaderAliveRelay(1)
    ]  # to c; d has no vote


def test_what_others_tell_puts_off_an_election_while_the_leader_is_known():
    hand = RaftHarness()
    hand.append(1, BASE)
    for _ in range(8):
        hand.tick(0.5)
        hand.receive("c", LeaderAliveRelay(1))
    assert not [it for it in hand.sent() if isinstance(it, PreVote)]
    assert hand.receive("c", PreVote(7, 3, 0)) == [PreVoteResponse(7, 1, granted=False)]
    hand.raft.on_disconnected("b")
    for _ in range(4):
        hand.tick(0.5)
        hand.receive("c", LeaderAliveRelay(1))
    assert [it for it in hand.sent() if isinstance(it, PreVote)]


def test_an_earlier_term_puts_off_nothing():
    hand = RaftHarness()
    hand.append(2, BASE)
    for _ in range(4):
        hand.tick(0.5)
        hand.receive("c", LeaderAliveRelay(1))
    assert [it for it in hand.sent() if isinstance(it, PreVote)]
