"""One voter against peers that the test plays: what it may say, and when."""

from types import SimpleNamespace

import pytest
from pysyncobj.config import FAIL_REASON

from p2p.consensus.raft import pysyncobj_adapter, pysyncobj_conversion
from p2p.consensus.raft.effects import (
    DivergenceKind,
    PayloadsCommitted,
    ProposalFailed,
    RaftRole,
    SendToPeer,
    SnapshotInstalled,
    SnapshotRequested,
    VoterDiverged,
    VoterStatus,
)
from p2p.consensus.raft.election_guards import SKIPPED_TERMS, VOTE_HOLD_S
from p2p.consensus.raft.log_codec import MEMBERSHIP, NO_OP, PAYLOAD_BYTES_MAX, encode_payloads, pack_msgpack
from p2p.consensus.raft.log_store import RaftStore
from p2p.consensus.raft.messages import (
    AppendEntries,
    AppendResponse,
    ForwardedCommand,
    ForwardResponse,
    InstallSnapshot,
    InvalidMessageError,
    LeaderAliveRelay,
    PreVote,
    PreVoteResponse,
    RaftMessage,
    RequestVote,
    TimeoutNow,
    VoteGranted,
    decode_message,
    encode_message,
)
from p2p.consensus.raft.node import JOURNAL_BYTES_MAX, LAST_RESORT_S, RESYNC_INDEX, CompactionLimits, RaftNode
from p2p.consensus.raft.snapshot import RaftSnapshot
from p2p.consensus.raft.timeouts import LAN, RaftTiming
from ringrift_core.errors import RulesError
from tests.unit.p2p.consensus.raft.scripted_peers import RaftHarness, entry

BASE = (3, 0)  # index and term of the last entry of a founded group


def ask(hand: RaftHarness, term: int, *, peer: str = "c", index: int = 3, last_term: int = 0) -> bool:
    return bool(hand.receive(peer, RequestVote(term, index, last_term)))


def test_alone_it_leads_and_agrees_at_once():
    hand = RaftHarness("a")
    hand.raft.propose(1, b"one")
    hand.raft.propose(2, b"two")
    assert PayloadsCommitted(3, (b"one", b"two")) in hand.tick()
    assert (hand.standing().role, hand.standing().leader, hand.standing().voters) == (RaftRole.LEADER, "a", ("a",))


def test_a_start_tells_the_base_and_then_what_was_agreed_on():
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1), entry(5, 1), commit=4)
    hand.tick(1.1)
    hand.effects.clear()
    hand.open()
    assert [it for it in hand.effects if isinstance(it, SnapshotInstalled | PayloadsCommitted)] == [
        SnapshotInstalled(2, b"dump"),
        PayloadsCommitted(3, (b"4",)),
    ]


def test_an_answer_leaves_when_the_entries_are_on_the_disk():
    hand = RaftHarness()
    assert hand.append(1, BASE, entry(4, 1)) == [AppendResponse(1, 5, reset=False, success=True)]
    hand.power_cut()
    assert hand.store[2:] == [entry(4, 1)]


def test_a_vote_is_given_once_in_a_term_also_after_a_power_cut():
    hand = RaftHarness()
    assert ask(hand, 5, peer="b")
    assert not ask(hand, 5)
    hand.power_cut()
    for peer in "bc":
        hand.receive(peer, PreVote(1, *BASE))
    assert not ask(hand, 5)
    assert ask(hand, 6)


def test_a_vote_that_is_not_stored_is_found(monkeypatch):
    keep = RaftStore.setCurrentTerm
    monkeypatch.setattr(RaftStore, "setCurrentTerm", lambda store, term, vote: keep(store, term, None))
    with pytest.raises(AssertionError):
        test_a_vote_is_given_once_in_a_term_also_after_a_power_cut()


def test_a_shorter_log_gets_no_vote():
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1))
    assert not ask(hand, 5, index=3, last_term=0)
    assert ask(hand, 6, index=4, last_term=1)


def test_nobody_is_told_a_higher_term_before_a_majority_would_vote():
    hand = RaftHarness()
    hand.tick(5)
    asked = [it for it in hand.sent() if isinstance(it, PreVote)]
    assert len(asked) == 2  # both others
    assert hand.standing().term == 0
    hand.receive("d", PreVoteResponse(asked[0].round, 9, granted=True))  # no voter
    hand.receive("b", PreVoteResponse(asked[0].round - 1, 9, granted=True))  # an earlier round
    hand.receive("b", PreVoteResponse(asked[0].round, 9, granted=False))
    assert hand.standing().term == 0
    hand.receive("b", PreVoteResponse(asked[0].round, 9, granted=True))
    assert hand.standing().term == 10
    assert hand.standing().role is RaftRole.CANDIDATE


def test_who_hears_a_leader_would_vote_for_nobody_else():
    hand = RaftHarness()
    hand.append(1, BASE)
    asked = PreVote(7, 3, 0)
    assert hand.receive("c", asked) == [PreVoteResponse(7, 1, granted=False)]
    hand.tick(0.75)
    assert hand.receive("c", asked) == [PreVoteResponse(7, 1, granted=True)]
    assert hand.receive("c", PreVote(8, 2, 9)) == [PreVoteResponse(8, 1, granted=True)]
    assert hand.receive("c", PreVote(9, 2, 0)) == [PreVoteResponse(9, 1, granted=False)]


def test_a_vote_counts_once_and_from_a_voter_only():
    hand = RaftHarness("a", "b", "c", "e", "f")
    hand.tick(1.6)
    asked = next(it for it in hand.sent() if isinstance(it, PreVote))
    for friend in ("b", "c"):
        hand.receive(friend, PreVoteResponse(asked.round, 0, granted=True))
    hand.receive("b", VoteGranted(1), VoteGranted(1))
    hand.receive("d", VoteGranted(1))
    assert hand.standing().role is RaftRole.CANDIDATE
    hand.receive("c", VoteGranted(0), VoteGranted(1))
    assert hand.standing().role is RaftRole.LEADER


def test_an_answer_to_another_term_commits_nothing():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.raft.propose(1, b"one")
    hand.tick()
    hand.receive("c", AppendResponse(term - 1, 6, reset=False, success=True))
    hand.receive("d", AppendResponse(term, 6, reset=False, success=True))  # no voter
    hand.receive("c", AppendResponse(term, 60, reset=False, success=True))  # more than there is
    assert hand.applied == []
    hand.receive("c", AppendResponse(term, 6, reset=False, success=True))
    assert hand.applied == [b"one"]


def test_counting_answers_to_another_term_is_found(monkeypatch):
    monkeypatch.setattr(
        RaftNode, "_handle_append_response", lambda raft, peer, message: raft._deliver_to_syncobj(peer, message)
    )
    with pytest.raises((AssertionError, KeyError)):
        test_an_answer_to_another_term_commits_nothing()


def test_a_leader_that_hears_of_a_later_term_stands_down():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.receive("c", AppendResponse(term + 3, 4, reset=False, success=False))
    assert (hand.standing().role, hand.standing().term, hand.standing().leader) == (RaftRole.FOLLOWER, term + 3, None)


def test_a_leader_of_an_earlier_term_is_told():
    hand = RaftHarness()
    hand.append(5, BASE)
    assert hand.receive("c", AppendEntries(4, 3, 3, 0, ())) == [AppendResponse(5, 4, reset=False, success=False)]
    assert hand.standing().leader == "b"


def test_entries_that_are_there_are_not_touched_again():
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1), entry(5, 1), commit=5)
    calls = len(hand.disk.calls)
    assert hand.append(1, BASE, entry(4, 1), entry(5, 1), commit=5) == [AppendResponse(1, 6, reset=False, success=True)]
    assert len(hand.disk.calls) == calls


def test_where_logs_differ_the_first_open_entry_is_asked_for():
    hand = RaftHarness()
    hand.append(1, BASE, *(entry(index, 1) for index in range(4, 10)), commit=5)
    assert hand.append(3, (9, 2), commit=5) == [AppendResponse(3, 6, reset=True, success=False)]
    hand.append(3, (5, 1), entry(6, 3, b"other"), commit=6)
    assert hand.applied == [b"4", b"5", b"other"]


def dump_parts(base: RaftSnapshot, term: int = 1, size: int = 40) -> list[InstallSnapshot]:
    content = base.encode()
    starts = range(0, len(content), size)
    return [InstallSnapshot(term, at, at == starts[-1], content[at : at + size]) for at in starts]


NEWER = RaftSnapshot(9, b"newer dump", (NO_OP, 8, 1), entry(9, 1), ("a", "b", "d"))


def test_a_blank_node_takes_a_dump_and_votes_when_it_has_the_rest():
    hand = RaftHarness(blank=True)
    hand.tick(5)
    assert hand.sent() == []  # it does not ask for votes
    assert not ask(hand, 1)
    assert hand.receive("c", PreVote(1, 9, 9)) == []
    assert hand.append(1, (12, 1), commit=9) == [AppendResponse(1, 2, reset=True, success=False)]
    parts = dump_parts(NEWER)
    answers = hand.receive("b", *parts)
    assert answers[0] == AppendResponse(1, 2, reset=False, success=False)  # it is there
    assert answers[-1] == AppendResponse(1, 10, reset=False, success=True)
    assert SnapshotInstalled(9, b"newer dump", rolls_back=True) in hand.effects
    assert hand.standing().voters == ("a", "b", "d")
    hand.tick(5)
    assert not ask(hand, 2, peer="d", index=20, last_term=2)
    hand.power_cut()
    assert not ask(hand, 2, peer="d", index=20, last_term=2)
    hand.append(1, (9, 1), entry(10, 1))
    assert ask(hand, 2, peer="d", index=20, last_term=2)


@pytest.mark.parametrize("at", [0, 3, 20, 90])
def test_a_damaged_dump_is_refused(at):
    hand = RaftHarness(blank=True)
    parts = dump_parts(NEWER, size=1 << 20)
    content = bytearray(parts[0].content)
    content[at % len(content)] ^= 1
    with pytest.raises(InvalidMessageError):
        hand.receive("b", InstallSnapshot(1, 0, last=True, content=bytes(content)))
    assert hand.store.has_no_snapshot


def test_a_dump_with_a_gap_is_dropped():
    hand = RaftHarness(blank=True)
    parts = dump_parts(NEWER)
    hand.receive("b", parts[0], *parts[2:])
    assert hand.store.has_no_snapshot
    hand.receive("b", *parts)
    assert not hand.store.has_no_snapshot


def test_no_part_of_a_dump_says_that_entries_here_are_agreed_on():
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1), entry(5, 1, b"never agreed on"))
    known = RaftSnapshot(3, b"", (NO_OP, 3, 0), entry(4, 1), ("a", "b", "c"))
    newer = dump_parts(NEWER, term=2)
    hand.receive("b", *dump_parts(known, term=2), *newer[:-1])
    assert hand.applied == []
    hand.receive("b", newer[-1])
    assert hand.applied == []
    assert hand.store.getRaftCommitIndex() == 9
    hand.append(2, (9, 1), entry(10, 2), commit=10)
    assert hand.applied == [b"10"]


def test_believing_the_commit_index_of_a_dump_is_found(monkeypatch):
    def believing(message: RaftMessage) -> dict[str, object]:
        said = pysyncobj_conversion.to_syncobj_message(message)
        return {**said, "commit_index": 9} if isinstance(message, InstallSnapshot) else said

    monkeypatch.setattr(pysyncobj_adapter, "pysyncobj_conversion", SimpleNamespace(
        to_syncobj_message=believing, from_syncobj_message=pysyncobj_conversion.from_syncobj_message))  # fmt: skip
    with pytest.raises(AssertionError, match="never agreed on"):
        test_no_part_of_a_dump_says_that_entries_here_are_agreed_on()


def test_a_dump_of_what_is_there_already_is_dropped():
    hand = RaftHarness()
    hand.append(1, BASE, *(entry(index, 1) for index in range(4, 12)), commit=10)
    hand.effects.clear()
    hand.receive("b", *dump_parts(NEWER))
    assert not any(isinstance(it, SnapshotInstalled) for it in hand.effects)
    assert len(hand.store) == 10
    ahead = RaftSnapshot(
        10, b"x", entry(10, 1), entry(11, 1), ("a", "b")
    )  # not known to be agreed on, but the same entries
    hand.receive("b", *dump_parts(ahead))
    assert len(hand.store) == 10


def test_a_leader_sends_its_dump_to_who_is_too_far_behind():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.effects.clear()
    hand.receive("c", AppendResponse(term, 2, reset=True, success=False))
    hand.tick(0.2)
    parts = [it for it in hand.sent() if isinstance(it, InstallSnapshot)]
    assert hand.store.snapshot is not None
    assert b"".join(it.content for it in parts) == hand.store.snapshot.encode()
    assert [it for it in hand.sent() if isinstance(it, AppendEntries) and it.previous_index == 3]


def test_a_dump_is_asked_for_behind_what_leads_to_it_and_trims_the_log():
    hand = RaftHarness("a", limits=CompactionLimits(compact_entries=3))
    for number in range(3):
        hand.raft.propose(number, b"%d" % number)
        hand.tick()
    news = [it for it in hand.effects if isinstance(it, PayloadsCommitted | SnapshotRequested)]
    assert news == [
        PayloadsCommitted(3, (b"0",)),
        PayloadsCommitted(4, (b"1",)),
        SnapshotRequested(4),
        PayloadsCommitted(5, (b"2",)),
    ]
    hand.raft.propose(3, b"3")
    hand.tick()
    length = len(hand.store)
    hand.raft.provide_snapshot(5, b"of another state")
    hand.tick()
    assert len(hand.store) == length
    hand.raft.provide_snapshot(4, b"state")
    hand.tick()
    assert len(hand.store) == 4
    hand.power_cut()
    assert SnapshotInstalled(4, b"state") in hand.effects


def test_retelling_begins_with_the_base_and_asks_again_for_the_dump():
    hand = RaftHarness("a", limits=CompactionLimits(compact_entries=2))
    for number in range(4):
        hand.raft.propose(number, b"%d" % number)
        hand.tick()
    told = [
        it
        for it in hand.raft.tick_with_full_replay()
        if isinstance(it, SnapshotInstalled | PayloadsCommitted | SnapshotRequested)
    ]
    wanted = next(it for it in told if isinstance(it, SnapshotRequested)).version
    before, behind = tuple(b"%d" % i for i in range(wanted - 2)), tuple(b"%d" % i for i in range(wanted - 2, 4))
    expected = [SnapshotInstalled(2, b"dump"), PayloadsCommitted(3, before), SnapshotRequested(wanted)]
    assert told == expected + ([PayloadsCommitted(wanted + 1, behind)] if behind else [])


def test_a_follower_sends_the_leader_what_it_is_asked_for():
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.raft.propose(1, b"one")
    hand.raft.propose(2, b"two")
    hand.tick()
    commands = [it for it in hand.sent() if isinstance(it, ForwardedCommand)]
    assert len(commands) == 1
    hand.receive("b", ForwardResponse(commands[0].number, 0, 4, 1))
    hand.append(1, BASE, (commands[0].command, 4, 1), commit=4)
    assert hand.applied == [b"one", b"two"]
    assert hand.refused == []


@pytest.mark.parametrize("end", ["silence", "broken connection"])
def test_a_leader_that_goes_leaves_it_open_what_became_of_a_command(end):
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.raft.propose(1, b"one")
    hand.tick()
    if end == "silence":
        hand.tick(1.6)
    else:
        hand.raft.on_disconnected("b")
        hand.tick()
    assert [(it.number, it.maybe) for it in hand.refused] == [(1, True)]
    assert hand.refused[0].reason == "the leader stopped responding"


def test_a_deposed_leader_refuses_a_proposal_beyond_the_end_of_the_new_log():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.raft.propose(1, b"one")  # at index 5, after the no-op
    hand.tick()
    hand.append(term + 1, BASE, (NO_OP, 4, term + 1))
    assert hand.refused == []  # a voter that has the entry can still be elected
    hand.append(term + 1, (4, term + 1), commit=4)
    assert [(failure.number, failure.maybe) for failure in hand.refused] == [(1, False)]


def test_a_follower_refuses_a_forwarded_proposal_beyond_the_end_of_the_new_log():
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.raft.propose(1, b"one")
    hand.tick()
    (forwarded,) = [message for message in hand.sent() if isinstance(message, ForwardedCommand)]
    hand.receive("b", ForwardResponse(forwarded.number, 0, 6, 1))
    hand.append(1, BASE, entry(4, 1), commit=4)
    assert hand.refused == []
    hand.receive("c", AppendEntries(2, 5, 4, 1, ((NO_OP, 5, 2),)))
    assert [(failure.number, failure.maybe) for failure in hand.refused] == [(1, False)]


def test_a_voter_refuses_to_truncate_applied_entries():
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1), entry(5, 1), commit=5)
    hand.append(1, BASE, commit=5)
    hand.append(1, BASE, entry(4, 1), commit=5)
    hand.append(1, (5, 1), entry(6, 1), commit=6)
    assert hand.applied == [b"4", b"5", b"6"]
    assert divergences(hand) == [("a", DivergenceKind.REFUSED_TRUNCATION)] * 2


def test_a_voter_that_is_catching_up_learns_that_its_proposal_was_refused():
    hand = RaftHarness(blank=True)
    hand.append(1, (9, 1))
    hand.raft.propose(1, b"one")
    hand.tick()
    (forwarded,) = [message for message in hand.sent() if isinstance(message, ForwardedCommand)]
    hand.receive("b", ForwardResponse(forwarded.number, FAIL_REASON.QUEUE_FULL, 0, 0))
    assert [(failure.number, failure.maybe) for failure in hand.refused] == [(1, False)]


def test_a_leader_refuses_the_proposal_of_a_node_that_is_not_a_voter():
    hand = RaftHarness()
    hand.elect("b")
    responses = hand.receive("d", ForwardedCommand(7, encode_payloads([b"one"])))
    assert responses == [ForwardResponse(7, FAIL_REASON.REQUEST_DENIED, 0, 0)]
    assert hand.store[-1][0] == NO_OP


def test_a_removed_voter_learns_why_its_proposal_was_refused():
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.raft.propose(1, b"one")
    hand.tick()
    (forwarded,) = [message for message in hand.sent() if isinstance(message, ForwardedCommand)]
    hand.receive("b", ForwardResponse(forwarded.number, FAIL_REASON.REQUEST_DENIED, 0, 0))
    (failure,) = hand.refused
    assert "not a voter" in failure.reason
    assert not failure.maybe


def test_without_a_leader_a_proposal_is_refused_with_the_reason():
    hand = RaftHarness()
    hand.raft.propose(1, b"one")
    hand.tick()
    hand.raft.on_disconnected("b")
    hand.raft.on_disconnected("c")
    hand.raft.propose(2, b"two")
    hand.tick()
    blank = RaftHarness(blank=True)
    blank.raft.propose(3, b"three")
    blank.tick()
    reasons = [it.reason for it in (*hand.refused, *blank.refused)]
    assert [
        "no leader has been elected yet" in reasons[0],
        "no connection to b, c" in reasons[1],
        "state" in reasons[2],
    ] == [True] * 3
    assert not any(it.maybe for it in (*hand.refused, *blank.refused))


def test_bodies_have_a_size_and_the_queue_has_a_bound():
    hand = RaftHarness("a")
    with pytest.raises(RulesError):
        hand.raft.propose(1, bytes(PAYLOAD_BYTES_MAX + 1))
    for number in range(12):
        hand.raft.propose(number, bytes(PAYLOAD_BYTES_MAX))
    hand.tick()
    assert [it.number for it in hand.refused] == [7, 8, 9, 10, 11]
    assert len(hand.applied) == 7
    hand.raft.propose(20, b"again")
    hand.tick()
    assert hand.applied[-1] == b"again"


def test_a_log_that_is_never_trimmed_takes_no_more():
    hand = RaftHarness("a")
    for number in range(8):
        for _ in range(7):
            hand.raft.propose(number, bytes(PAYLOAD_BYTES_MAX))
        hand.tick()
    assert hand.store.size_bytes < JOURNAL_BYTES_MAX + (9 << 20)
    assert {it.number for it in hand.refused} == {6, 7}
    assert "log is full" in hand.refused[0].reason
    assert [it.version for it in hand.effects if isinstance(it, SnapshotRequested)] != []


def test_voters_change_one_at_a_time_and_only_when_they_are_there():
    hand = RaftHarness()
    with pytest.raises(RulesError, match="only the leader"):
        hand.raft.add_voter("d")
    term = hand.elect("b")
    with pytest.raises(RulesError, match="not been committed"):
        hand.raft.add_voter("d")  # nothing of this term is committed
    hand.receive("b", AppendResponse(term, 5, reset=False, success=True))
    for wrong in ("e", "b"):
        with pytest.raises(RulesError, match=r"not connected|already"):
            hand.raft.add_voter(wrong)
    for wrong in ("a", "d"):
        with pytest.raises(RulesError, match=r"itself|not a voter"):
            hand.raft.remove_voter(wrong)
    hand.raft.add_voter("d")
    with pytest.raises(RulesError, match="not been committed"):
        hand.raft.remove_voter("c")
    hand.tick()
    assert hand.standing().voters == ("a", "b", "c", "d")
    with pytest.raises(RulesError, match="not been committed"):
        hand.raft.remove_voter("c")
    for peer in ("b", "d"):
        hand.receive(peer, AppendResponse(term, 6, reset=False, success=True))
    hand.raft.remove_voter("c")
    hand.tick()
    assert hand.standing().voters == ("a", "b", "d")


def test_who_votes_is_known_after_a_restart_though_it_was_not_committed():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.receive("b", AppendResponse(term, 5, reset=False, success=True))
    hand.raft.add_voter("d")
    hand.tick()
    hand.power_cut()
    assert hand.standing().voters == ("a", "b", "c", "d")


def test_it_leads_when_its_leader_asks_it_to():
    hand = RaftHarness()
    hand.append(1, BASE)
    hand.receive("c", TimeoutNow(1))
    assert hand.standing().role is RaftRole.FOLLOWER
    hand.receive("b", TimeoutNow(1))
    assert hand.standing().role is RaftRole.CANDIDATE
    assert hand.standing().term == 2


@pytest.mark.parametrize("frame", [b"", b"\xc1", b"\x80", b"\x91\x05", b"\x91\x63", b"\x95" + bytes(5)])
def test_what_is_no_message_is_refused(frame):
    hand = RaftHarness()
    with pytest.raises(InvalidMessageError):
        hand.raft.receive("b", frame)


def confirm(hand, term, peers="bc"):
    for peer in peers:
        hand.receive(peer, AppendResponse(term, hand.store[-1][1] + 1, reset=False, success=True))


def receivers(hand, kind):
    sends = (effect for effect in hand.effects if isinstance(effect, SendToPeer))
    return [send.peer for send in sends if isinstance(decode_message(send.frame), kind)]


def divergences(hand):
    return [(effect.node, effect.how) for effect in hand.effects if isinstance(effect, VoterDiverged)]


def test_a_leader_that_should_not_lead_offers_its_role_to_one_voter_after_the_other():
    hand = RaftHarness()
    with pytest.raises(RulesError, match="only the leader"):
        hand.raft.transfer_leadership(None)
    term = hand.elect("b")
    with pytest.raises(RulesError, match="up to date"):
        hand.raft.transfer_leadership("b")
    hand.raft.may_lead = False
    for offered in ("b", "b", "bc"):
        confirm(hand, term)
        assert receivers(hand, TimeoutNow) == list(offered)
        hand.now += 0.6 * LAN.timeout_max_s
    hand.raft.resync_from_leader()
    hand.tick()
    assert receivers(hand, TimeoutNow) == list("bcb")
    assert hand.raft.next_tick_in_s == 0
    assert not hand.receive("c", PreVote(1, 9, 9))[0].granted


def test_a_voter_that_should_not_lead_declines_an_offer_and_campaigns_only_as_a_last_resort():
    hand = RaftHarness()
    hand.raft.may_lead = False
    hand.append(1, BASE)
    hand.raft.receive("b", encode_message(TimeoutNow(1)))
    assert hand.raft.next_tick_in_s == 0
    hand.tick(5)
    hand.append(1, BASE)
    assert hand.raft.next_tick_in_s > 0
    hand.tick(LAST_RESORT_S)
    assert not receivers(hand, PreVote | RequestVote)
    hand.tick(LAN.timeout_max_s)
    assert receivers(hand, PreVote) == ["b", "c"]
    assert hand.raft.next_tick_in_s == 0


def test_new_timeouts_apply_to_heartbeats_relays_and_pre_votes():
    hand = RaftHarness()
    hand.raft.set_timeouts(RaftTiming(timeout_min_s=20, timeout_max_s=20.5))
    for peer, message in [("b", AppendEntries(1, 3, *BASE, ())), ("c", LeaderAliveRelay(1))] * 2:
        hand.receive(peer, message)
        assert 20 <= hand.raft.next_tick_in_s <= 20.5
        hand.tick(19)
        assert not hand.receive("c", PreVote(1, *BASE))[0].granted


def test_a_leader_without_responses_steps_down_after_its_timeout_and_waits_before_it_campaigns():
    hand = RaftHarness()
    hand.elect("b")
    hand.raft.set_timeouts(RaftTiming(fallback_s=20))
    hand.effects.clear()
    hand.tick(19)
    assert not any(isinstance(effect, VoterStatus) for effect in hand.effects)
    hand.tick(2)
    hand.tick()
    assert hand.standing().role is RaftRole.FOLLOWER
    assert not receivers(hand, PreVote)


@pytest.mark.parametrize("is_requested", [False, True])
def test_a_diverged_voter_does_not_vote_until_it_has_the_snapshot_and_the_log_of_the_leader(is_requested):
    hand = RaftHarness()
    hand.append(1, BASE, entry(4, 1), commit=4)
    if is_requested:
        hand.raft.resync_from_leader()
    for _ in range(2):
        responses = hand.append(2, BASE, entry(4, 1 if is_requested else 2))
        assert responses == [AppendResponse(2, RESYNC_INDEX, reset=True, success=False)]
    assert (divergences(hand), hand.standing().term) == ([("a", "overruled")], 2)
    hand.receive("b", *dump_parts(NEWER, term=2))
    hand.append(2, (12, 2))
    assert not ask(hand, 3, peer="d", index=20, last_term=2)
    hand.effects.clear()
    hand.append(2, (9, 1))
    assert ask(hand, 3, peer="d", index=20, last_term=2)
    assert not any(isinstance(effect, SnapshotInstalled) for effect in hand.effects)


def test_a_leader_reports_a_follower_that_has_forgotten_entries_or_requests_a_resync():
    hand = RaftHarness()
    term = hand.elect("b")
    confirm(hand, term, "b")
    hand.receive("b", AppendResponse(term - 1, 4, reset=True, success=False))
    hand.receive("b", AppendResponse(term, 4, reset=False, success=True))
    assert not divergences(hand)
    hand.receive("b", *[AppendResponse(term, 4, reset=True, success=False)] * 2)
    hand.receive("c", AppendResponse(term, RESYNC_INDEX, reset=True, success=False))
    assert divergences(hand) == [("b", "forgot"), ("c", "overruled")]


def test_forwarded_commands_are_limited_per_tick_and_refused_by_a_full_log(monkeypatch):
    forwarded = ForwardedCommand(7, encode_payloads([b"one"]))
    monkeypatch.setattr("p2p.consensus.raft.node.FORWARDED_BYTES_MAX", len(forwarded.command))
    monkeypatch.setattr("p2p.consensus.raft.node.JOURNAL_BYTES_MAX", 2 * len(forwarded.command))
    hand = RaftHarness()
    hand.elect("b")
    for refused in (1, 1, 2):
        responses = hand.receive("b", forwarded, forwarded)
        assert responses.count(ForwardResponse(7, FAIL_REASON.QUEUE_FULL, 0, 0)) == refused
    hand.raft.propose(1, b"own")
    hand.tick()
    assert "log is full" in hand.refused[0].reason


def test_a_restarted_voter_waits_for_all_log_ends_or_votes_only_in_much_later_terms():
    hand = RaftHarness()
    hand.power_cut()
    assert PreVote(0, *BASE) in hand.sent()
    assert not ask(hand, 5)
    hand.tick(2)
    hand.receive("c", PreVoteResponse(hand.sent()[-1].round, 0, granted=True))
    assert not receivers(hand, RequestVote)
    hand.tick(VOTE_HOLD_S)
    hand.tick()
    assert not ask(hand, 5)
    assert ask(hand, SKIPPED_TERMS + 1)


def test_late_pre_votes_and_votes_do_not_count_and_each_term_has_new_ones():
    hand = RaftHarness("a", "b", "c", "d")

    def start_round():
        hand.tick(2)
        return PreVoteResponse(hand.sent()[-1].round, 0, granted=True)

    def grant(response):
        for peer in "bc":
            hand.receive(peer, response)

    earlier, later = start_round(), start_round()
    grant(earlier)
    hand.append(1, BASE)
    grant(later)
    assert not receivers(hand, RequestVote)
    for term in (2, 3):
        grant(start_round())
        hand.receive("b", VoteGranted(term), VoteGranted(term - 1), VoteGranted(term))
        assert (hand.standing().role, hand.standing().term) == (RaftRole.CANDIDATE, term)
    hand.receive("c", VoteGranted(3))
    assert hand.standing().role is RaftRole.LEADER


def test_the_quorum_follows_the_connections_and_nothing_is_sent_over_a_lost_one():
    hand = RaftHarness()
    for peer, has_quorum in [("b", True), ("c", False)]:
        hand.raft.receive(peer, encode_message(PreVote(1, *BASE)))
        hand.raft.on_disconnected(peer)
        hand.tick()
        assert hand.standing().quorum == has_quorum
    assert not hand.sent()


@pytest.mark.parametrize("limits", [CompactionLimits(compact_entries=4), CompactionLimits(compact_bytes=400)])
def test_a_failed_snapshot_is_requested_again_only_after_as_many_entries(limits):
    hand = RaftHarness("a", limits=limits)
    versions = []
    for number in range(9):
        hand.raft.propose(number, bytes(100))
        for effect in (*hand.tick(), *hand.tick()):
            if isinstance(effect, SnapshotRequested):
                versions.append(effect.version)
                hand.raft.provide_snapshot(effect.version, None)
    assert versions == [versions[0], versions[0] + 4]


def test_a_full_replay_keeps_failed_proposals_and_happens_once():
    hand = RaftHarness()
    hand.raft.propose(1, b"one")
    assert list(map(type, hand.raft.tick_with_full_replay())) == [SnapshotInstalled, ProposalFailed]
    assert hand.tick() == []


def test_a_proposal_that_a_snapshot_covers_has_an_unknown_outcome():
    hand = RaftHarness()
    term = hand.elect("b")
    hand.raft.propose(1, b"one")
    hand.tick()
    hand.receive("b", *dump_parts(NEWER, term=term + 1))
    assert [(failure.number, failure.maybe) for failure in hand.refused] == [(1, True)]


def test_a_restarted_voter_does_not_reuse_the_numbers_of_its_requests():
    hand = RaftHarness()
    numbers = set()
    for _ in range(2):
        hand.append(1, BASE)
        hand.raft.propose(1, b"one")
        hand.tick()
        numbers.add(hand.sent()[-1].number)
        hand.tick(2)
        numbers.add(hand.sent()[-1].round)
        hand.power_cut()
    assert len(numbers) == 4


def test_a_removed_voter_does_not_campaign():
    hand = RaftHarness()
    hand.append(1, BASE, (MEMBERSHIP + pack_msgpack(["rem", "a"]), 4, 1))
    hand.tick(5)
    assert hand.standing().voters == ("b", "c")
    assert not receivers(hand, PreVote)
