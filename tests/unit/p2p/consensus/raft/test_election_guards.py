"""Whether a voter that has just started may help to elect somebody."""

from p2p.consensus.raft.election_guards import SKIPPED_TERMS, VOTE_HOLD_S, LogEnd, StartupVoteHold

VOTERS = ("a", "b", "c")
SHORT, LONG = LogEnd(1, 5), LogEnd(1, 9)


class Voter(StartupVoteHold):
    """The voter `a`, which remembers term 3."""

    def __init__(self) -> None:
        self.now = 100.0
        super().__init__("a", 3, lambda: self.now)


def test_only_the_longest_log_of_all_voters_is_helped():
    it = Voter()
    it.record_peer_log_end("b", SHORT)
    assert not it.allows_vote(LONG, VOTERS), "c may have more"
    it.record_peer_log_end("c", LONG)
    assert (it.allows_vote(SHORT, VOTERS), it.allows_vote(LONG, VOTERS)) == (False, True)
    assert it.min_safe_term(3) == 3


def test_a_leaders_message_that_fits_ends_the_doubt():
    it = Voter()
    it.release()
    assert (it.is_active, it.allows_vote(SHORT, VOTERS), it.min_safe_term(3)) == (False, True, 3)


def test_without_the_others_it_goes_on_in_a_term_that_it_cannot_know():
    it = Voter()
    assert not it.allows_vote(SHORT, VOTERS)
    it.now += VOTE_HOLD_S
    assert it.allows_vote(SHORT, VOTERS)
    assert (it.min_safe_term(3), it.min_safe_term(2 * SKIPPED_TERMS)) == (3 + SKIPPED_TERMS, 2 * SKIPPED_TERMS)


def test_a_voter_alone_has_nobody_to_wait_for():
    assert Voter().allows_vote(SHORT, ("a",))
