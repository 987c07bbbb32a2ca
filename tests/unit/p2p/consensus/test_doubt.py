"""Whether a voter that has just started may help to elect somebody."""

from p2p.consensus.doubt import TERMS, VOTE_HOLD_S, StartupVoteHold
from p2p.consensus.pre_vote import LogEnd

VOTERS = ("a", "b", "c")
SHORT, LONG = LogEnd(1, 5), LogEnd(1, 9)


class Voter(StartupVoteHold):
    """The voter `a`, which remembers term 3."""

    def __init__(self) -> None:
        self.now = 100.0
        super().__init__("a", 3, lambda: self.now)


def test_only_the_longest_log_of_all_voters_is_helped():
    it = Voter()
    it.note_end("b", SHORT)
    assert not it.allows(LONG, VOTERS), "c may have more"
    it.note_end("c", LONG)
    assert (it.allows(SHORT, VOTERS), it.allows(LONG, VOTERS)) == (False, True)
    assert it.term_after(3) == 3


def test_a_leaders_message_that_fits_ends_the_doubt():
    it = Voter()
    it.end()
    assert (it.lasts, it.allows(SHORT, VOTERS), it.term_after(3)) == (False, True, 3)


def test_without_the_others_it_goes_on_in_a_term_that_it_cannot_know():
    it = Voter()
    assert not it.allows(SHORT, VOTERS)
    it.now += VOTE_HOLD_S
    assert it.allows(SHORT, VOTERS)
    assert (it.term_after(3), it.term_after(2 * TERMS)) == (3 + TERMS, 2 * TERMS)


def test_a_voter_alone_has_nobody_to_wait_for():
    assert Voter().allows(SHORT, ("a",))
