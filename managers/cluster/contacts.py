"""When each member was last heard from, by gossip or heartbeat; leases and voter selection depend on it. Pure.

Contact is normally observed through gossip. For members that have gossip switched off, the leader
relies on their heartbeats, and other nodes on the leader's summary. Times are arguments, in monotonic seconds.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Protocol

from managers.state.cluster_state import ClusterState

CHAMPIONS_BYTES = 16
STANDSTILL_S = 5.0  # polls are a second apart; a longer gap than this means that this node was stalled
PAIR = 2  # with two members, neither can tell whether the other is gone or it is cut off itself


@dataclass(frozen=True, slots=True)
class GossipObservation:
    """The latest record of a member, and whether it is online."""

    session: int  # the session in which the member signed the record
    is_alive: bool  # False: it is suspected, dead, or has left
    has_left: bool = False  # announced its shutdown
    addresses: tuple[str, ...] = ()
    health: str = "ok"  # ok, degraded or failing, as it reports itself
    cause: str = ""  # why it is not ok, as a short code
    files: str = ""  # a digest that changes with its files and installed champions; "": not reported
    champions: bytes = b""  # the `champions_digest` of the champions that it has installed

    @property
    def health_text(self) -> str:
        """Its health with the cause, for people."""
        return f"{self.health}: {self.cause}" if self.cause else self.health


def champions_digest(champions: Mapping[str, str]) -> bytes:
    """Hash all champions of a node into one digest, which is empty if there are none."""
    text = "\n".join(f"{game} {sha256}" for game, sha256 in sorted(champions.items()))
    return blake2b(text.encode(), digest_size=CHAMPIONS_BYTES).digest() if text else b""


class GossipView(Protocol):
    """This node's view of the others through gossip."""

    @property
    def is_cut_off(self) -> bool:
        """Whether so many members are missing at once that the fault may be this node's."""

    def member_observations(self) -> Mapping[str, GossipObservation]:
        """Return the latest observation of each other member, by name."""


class ContactTracker:
    """Tracks when each session of a member was last heard."""

    def __init__(self, standstill_s: float = STANDSTILL_S) -> None:
        self._standstill_s = standstill_s
        self._heard_at: dict[tuple[str, int], float] = {}
        self._polled_at: float | None = None
        self._excused_s = 0.0

    def record_contact(self, node: str, session: int, at: float) -> None:
        """Record that a member was in contact at this time."""
        self._heard_at[node, session] = max(at, self._heard_at.get((node, session), at))

    def update(self, state: ClusterState, gossip: GossipView, at: float) -> None:
        """Record what gossip knows; call it once a second.

        A new member counts as heard. Time in which this node was stalled, or may itself have been cut off, does not
        count as silence of the others.
        """
        passed_s = 0.0 if self._polled_at is None else at - self._polled_at
        self._polled_at = at
        is_own_fault = passed_s > self._standstill_s or (gossip.is_cut_off and len(state.members) > PAIR)
        excused_s = passed_s if is_own_fault else 0.0
        self._excused_s += excused_s

        # Move each last contact forward by the excused time, and drop the sessions that have ended.
        sessions = ((member.node, member.session) for member in state.members.values())
        self._heard_at = {key: min(at, self._heard_at.get(key, at) + excused_s) for key in sessions}
        for node, observation in gossip.member_observations().items():
            if observation.is_alive and (node, observation.session) in self._heard_at:
                self._heard_at[node, observation.session] = at

    def stall_adjusted_now(self, at: float) -> float:
        """Return `at`, or the time of the last update if this node has been stalled since then."""
        return self._polled_at if self._polled_at is not None and at - self._polled_at > self._standstill_s else at

    def clock_excluding_outages(self, at: float) -> float:
        """Return `at` less the time that this node was stalled or cut off, for the deadlines of other nodes."""
        return at - self._excused_s

    def since_contact_s(self, node: str, session: int, at: float) -> float:
        """Return the seconds since a member was heard, or 0 for a new member."""
        return max(0.0, at - self._heard_at.get((node, session), at))

    def silent_longer_than(self, seconds: float, state: ClusterState, at: float) -> dict[str, float]:
        """Return the members that have been silent for more than `seconds`, with the length of their silence."""
        silences_s = {
            member.node: self.since_contact_s(member.node, member.session, at) for member in state.members.values()
        }
        return {node: ago_s for node, ago_s in silences_s.items() if ago_s > seconds}
