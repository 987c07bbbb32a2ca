"""When each member was last heard from, by gossip or heartbeat; leases and voter selection depend on it. Pure.

Contact is normally observed through gossip. For members that do not gossip, such as nodes of version 0.1.0, the leader
relies on their heartbeats, and other nodes on the leader's summary. Times are arguments, in monotonic seconds.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Protocol

from managers.state.cluster_state import ClusterState

CHAMPIONS_BYTES = 16
STANDSTILL_S = 5.0  # between two polls, which are a second apart; a longer pause means that this node was stalled
PAIR = 2  # members; neither can tell whether the other one is gone or it is cut off itself


@dataclass(frozen=True, slots=True)
class GossipObservation:
    """The latest record of a member, and whether it is online."""

    session: int  # in which it has signed the record
    is_alive: bool  # False: it is suspected, dead, or has left
    has_left: bool = False  # announced its shutdown
    addresses: tuple[str, ...] = ()
    health: str = "ok"  # ok, degraded or failing, as it reports itself
    cause: str = ""  # why it is not ok, as a short code
    files: str = ""  # a digest that changes with its files and installed champions; "": not reported
    champions: bytes = b""  # `champions_digest` of those that it has installed

    @property
    def health_text(self) -> str:
        """Its health with the cause, for people."""
        return f"{self.health}: {self.cause}" if self.cause else self.health


def champions_digest(champions: Mapping[str, str]) -> bytes:
    """One digest of all champions of a node; empty where there are none."""
    text = "\n".join(f"{game} {sha256}" for game, sha256 in sorted(champions.items()))
    return blake2b(text.encode(), digest_size=CHAMPIONS_BYTES).digest() if text else b""


class GossipView(Protocol):
    """This node's view of the others through gossip."""

    @property
    def is_cut_off(self) -> bool:
        """Whether so many members are missing at once that the fault may be this node's."""

    def member_observations(self) -> Mapping[str, GossipObservation]:
        """The other members by name."""


class NoGossip:
    """The gossip of a node that takes no part in it."""

    is_cut_off = False

    def member_observations(self) -> Mapping[str, GossipObservation]:
        """Nothing."""
        return {}


class ContactTracker:
    """When each member was last heard, by its session."""

    def __init__(self, standstill_s: float = STANDSTILL_S) -> None:
        self._standstill_s = standstill_s
        self._heard_at: dict[tuple[str, int], float] = {}
        self._polled_at: float | None = None
        self._excused_s = 0.0

    def record_contact(self, node: str, session: int, at: float) -> None:
        """Record that a member was in contact at this time."""
        self._heard_at[node, session] = max(at, self._heard_at.get((node, session), at))

    def update(self, state: ClusterState, gossip: GossipView, at: float, ignored: Collection[str] = ()) -> None:
        """Record what gossip knows; call it once a second.

        A new member counts as heard. Time in which this node was stalled, or may itself have been cut off, does not
        count as silence of the others. The `ignored` members cannot work, so their gossip does not count as contact.
        """
        passed_s = 0.0 if self._polled_at is None else at - self._polled_at
        self._polled_at = at
        is_own_fault = passed_s > self._standstill_s or (gossip.is_cut_off and len(state.members) > PAIR)
        excused_s = passed_s if is_own_fault else 0.0
        self._excused_s += excused_s
        members = ((it.node, it.session) for it in state.members.values())
        self._heard_at = {who: min(at, self._heard_at.get(who, at) + excused_s) for who in members}
        for node, found in gossip.member_observations().items():
            if found.is_alive and node not in ignored and (node, found.session) in self._heard_at:
                self._heard_at[node, found.session] = at

    def stall_adjusted_now(self, at: float) -> float:
        """`at`, or the time of the last update if this node has been stalled since and has yet to excuse that."""
        return self._polled_at if self._polled_at is not None and at - self._polled_at > self._standstill_s else at

    def clock_excluding_outages(self, at: float) -> float:
        """A time without the periods in which this node was stalled or cut off; for deadlines of other nodes."""
        return at - self._excused_s

    def since_contact_s(self, node: str, session: int, at: float) -> float:
        """Seconds since a member was heard; 0 for one that is new."""
        return max(0.0, at - self._heard_at.get((node, session), at))

    def silent_longer_than(self, seconds: float, state: ClusterState, at: float) -> dict[str, float]:
        """Members that have not been heard for more than `seconds`, and for how long."""
        found = {it.node: self.since_contact_s(it.node, it.session, at) for it in state.members.values()}
        return {node: ago_s for node, ago_s in found.items() if ago_s > seconds}
