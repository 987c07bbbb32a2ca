"""Keeps a voter that has just started from voting with a folder that was restored from an old copy.

Such a voter has forgotten entries that it had confirmed, but still votes. Nothing in its folder shows that, so every
voter doubts its own log at startup. The doubt ends when a leader's message matches its log. Without a leader the voter
votes only for a node whose log is as long as that of every voter: one of them has what it may have forgotten. If some
cannot be asked for VOTE_HOLD_S, it continues without them, but only in terms in which it cannot have voted before. So the
entries of two leaders always differ in their terms, and a voter that returns with other entries is recognised. Pure.
"""

from collections.abc import Callable, Collection

from p2p.consensus.pre_vote import LogEnd

VOTE_HOLD_S = 10.0  # for the other voters to start too, after a power cut for example
SKIPPED_TERMS = 10_000  # that are left out then: more than there are elections while a copy is of any use


class StartupVoteHold:
    """The doubt of one voter in its own log."""

    def __init__(self, node: str, term: int, now: Callable[[], float]) -> None:
        """`term` is the one that the voter remembers."""
        self._node = node
        self._now = now
        self._until: float | None = now() + VOTE_HOLD_S
        self._ends: dict[str, LogEnd] = {}  # of the logs of other voters, as they have told since this one started
        self._later_term = term + SKIPPED_TERMS

    @property
    def is_active(self) -> bool:
        """Whether no leader's message has fitted the log yet."""
        return self._until is not None

    def release(self) -> None:
        """A leader's message has fitted the log, which now has everything."""
        self._until = None

    def record_log_end(self, peer: str, end: LogEnd) -> None:
        """Note where the log of another voter ends."""
        if self._until is not None:
            self._ends[peer] = end

    def allows_vote(self, end: LogEnd, voters: Collection[str]) -> bool:
        """Return whether to vote for a voter whose log ends there, which may be this one."""
        if self._until is None or self._now() >= self._until:
            return True
        others = set(voters) - {self._node}
        return others <= self._ends.keys() and all(end.is_as_up_to_date(self._ends[it]) for it in others)

    def min_safe_term(self, term: int) -> int:
        """Return the term that an election must exceed if `term` would do for a voter that has forgotten nothing."""
        return term if self._until is None or self._now() < self._until else max(term, self._later_term)
