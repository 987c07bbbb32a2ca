"""Decides which heartbeats a leader sends, so that an idle group costs little.

While commands are written, every follower gets a heartbeat each `period_s`. Once all connected followers have responded
and nothing is new, the group is idle: every `idle_s` one follower gets an `IdleHeartbeat`, in turn, and tells the
others that the leader is alive.
"""

from collections.abc import Collection
from dataclasses import dataclass

from p2p.consensus.raft.messages import AppendEntries, IdleHeartbeat

RESPONSE_S = 0.3  # a follower that takes longer to respond gets every heartbeat again


@dataclass(slots=True)
class _FollowerState:
    latest: AppendEntries | None = None  # the last message to it
    sent_at: float = 0.0
    unacked_since: float | None = None


class HeartbeatPacer:
    """The heartbeats of one voter while it leads."""

    def __init__(self, idle_s: float) -> None:
        """Begin without followers.

        `idle_s` is the time between two heartbeats of an idle leader.
        """
        self._idle_s = idle_s
        self._followers: dict[str, _FollowerState] = {}

    def add_follower(self, peer: str) -> None:
        """Register a connection to a peer."""
        self._followers[peer] = _FollowerState()

    def remove_follower(self, peer: str) -> None:
        """Register the loss of the connection to a peer."""
        self._followers.pop(peer, None)

    def record_response(self, peer: str) -> None:
        """Register that a follower has responded."""
        if peer in self._followers:
            self._followers[peer].unacked_since = None

    def throttle_heartbeat(
        self, peer: str, message: AppendEntries, voters: Collection[str], now: float
    ) -> AppendEntries | IdleHeartbeat | None:
        """Return the message to send to a follower in place of `message`, or None to send nothing now."""
        follower = self._followers[peer]
        outgoing: AppendEntries | IdleHeartbeat = message
        if not message.entries and self._is_group_idle(message, voters, now):
            group = [other for name, other in self._followers.items() if name in voters]
            waited_longest = min(group, key=lambda other: other.sent_at)
            if follower is not waited_longest or now - max(other.sent_at for other in group) < self._idle_s:
                return None
            outgoing = IdleHeartbeat(message.term, message.commit_index, message.previous_index, message.previous_term)

        follower.latest = message
        follower.sent_at = now
        if follower.unacked_since is None:
            follower.unacked_since = now
        return outgoing

    def _is_group_idle(self, message: AppendEntries, voters: Collection[str], now: float) -> bool:
        """Return whether every connected voter has already received this same heartbeat and is responding."""
        return all(
            follower.latest == message
            and (follower.unacked_since is None or now - follower.unacked_since <= RESPONSE_S)
            for name, follower in self._followers.items()
            if name in voters
        )
