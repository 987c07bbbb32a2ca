"""Safeguards of elections: pre-vote (Raft dissertation 9.6), and the vote hold of a voter that has just started.

Pre-vote: a voter first asks whether it could win, so that a hopeless election raises no terms. A round is won when a
majority has not heard from a leader for a while and has logs that are no longer than the requester's. A granted
pre-vote is not binding, so nothing here has to be durable.

Vote hold: a voter whose folder was restored from an old copy has forgotten entries that it had confirmed. It cannot
tell this from its folder, so every voter restricts its vote at startup, until a leader's message matches its log. Until
then it votes only for a candidate whose log is as up to date as every voter's, since one of those logs has the entries
that it may have forgotten. If some voters cannot be reached for VOTE_HOLD_S, it votes without them, but only in terms
so high that it cannot have voted in them before. So two leaders never share a term, and a voter that returns with
different entries is detected. Pure: time is an argument.
"""

from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from p2p.consensus.raft.messages import PreVote, PreVoteResponse

VOTE_HOLD_S = 10.0  # how long to wait for the other voters to start too, for example after a power cut
# Terms skipped when the hold expires. This exceeds the number of elections during the useful life of a backup.
SKIPPED_TERMS = 10_000


@dataclass(frozen=True, slots=True)
class LogEnd:
    """Position of the last log entry; the longer log has the later last term or, if equal, the higher last index."""

    term: int
    index: int

    def is_as_up_to_date(self, other: "LogEnd") -> bool:
        """Return whether this log is at least as long as the other."""
        return (self.term, self.index) >= (other.term, other.index)


@dataclass(slots=True)
class _PreVoteRound:
    number: int
    granted: set[str] = field(default_factory=set)
    term: int = 0  # the highest term among the voters that granted the pre-vote


class PreVoteTracker:
    """The pre-vote rounds of one voter."""

    def __init__(self, node: str, first_round: int, now: float, timeout_s: float) -> None:
        """Create a tracker without an open round.

        `first_round` is random, so that responses to an earlier process of this node do not count. The node grants
        pre-votes only when it has had no leader for `timeout_s`; its start counts as contact with one.
        """
        self._node = node
        self._number = first_round
        self._leader_at = now
        self.timeout_s = timeout_s
        self._round: _PreVoteRound | None = None

    def record_leader_contact(self, now: float) -> None:
        """Record contact with the leader. This ends the current round."""
        self._leader_at = now
        self._round = None

    def start_round(self, end: LogEnd) -> PreVote:
        """Start a round and return the request to send to all other voters."""
        self._number += 1
        self._round = _PreVoteRound(self._number, {self._node})
        return PreVote(self._number, end.index, end.term)

    def handle_request(self, request: PreVote, end: LogEnd, term: int, *, leads: bool, now: float) -> PreVoteResponse:
        """Respond to another voter's request. `end`, `term` and `leads` describe this node."""
        has_live_leader = leads or now - self._leader_at < self.timeout_s
        granted = not has_live_leader and LogEnd(request.last_term, request.last_index).is_as_up_to_date(end)
        return PreVoteResponse(request.round, term, granted)

    def handle_response(self, peer: str, response: PreVoteResponse) -> None:
        """Count the response of another voter, unless it belongs to another round."""
        if self._round is not None and response.round == self._round.number and response.granted:
            self._round.granted.add(peer)
            self._round.term = max(self._round.term, response.term)

    def pop_winning_term(self, voters: Collection[str]) -> int | None:
        """End the round if a majority has granted it, and return their highest term. Otherwise return None."""
        current_round = self._round
        if current_round is None or len(current_round.granted & set(voters)) <= len(voters) / 2:
            return None
        self._round = None
        return current_round.term


class StartupVoteHold:
    """Restricts the votes of a voter until its log is known to be complete."""

    def __init__(self, node: str, term: int, now: Callable[[], float]) -> None:
        """Begin the hold. `term` is the latest term that the voter remembers."""
        self._node = node
        self._now = now
        self._until: float | None = now() + VOTE_HOLD_S
        self._ends: dict[str, LogEnd] = {}  # where other voters' logs end, as reported since this voter started
        self._later_term = term + SKIPPED_TERMS

    @property
    def is_active(self) -> bool:
        """Whether no leader's message has matched the log yet."""
        return self._until is not None

    def release(self) -> None:
        """End the hold, because the log is known to be complete."""
        self._until = None

    def record_peer_log_end(self, peer: str, end: LogEnd) -> None:
        """Record where the log of another voter ends."""
        if self._until is not None:
            self._ends[peer] = end

    def allows_vote(self, end: LogEnd, voters: Collection[str]) -> bool:
        """Return whether this voter may vote for a candidate, possibly itself, whose log ends at `end`."""
        if self._until is None or self._now() >= self._until:
            return True
        others = set(voters) - {self._node}
        return others <= self._ends.keys() and all(end.is_as_up_to_date(self._ends[voter]) for voter in others)

    def min_safe_term(self, term: int) -> int:
        """Return the term that an election must exceed.

        This is `term`, unless the hold has expired without being released. The voter may then have forgotten votes, so
        it skips the terms in which it could have given them.
        """
        return term if self._until is None or self._now() < self._until else max(term, self._later_term)
