"""Raft timeouts."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class RaftTiming:
    """Timeouts and intervals in seconds; `LAN` and `WAN` are the two that are used."""

    period_s: float = 0.1  # the time between a leader's heartbeats
    idle_s: float = 0.35  # the time between an idle leader's heartbeats, each to one follower (heartbeat_pacer.py)
    timeout_min_s: float = 0.9  # shortest time without a heartbeat until a follower starts a pre-vote
    timeout_max_s: float = 1.5
    fallback_s: float = 1.5  # a leader steps down after this long without responses from a majority

    @property
    def leader_lease_s(self) -> float:
        """How long a voter grants no pre-vote after contact with a leader."""
        return self.timeout_min_s - 2 * self.period_s


LAN = RaftTiming()
# Each voter chooses for itself, so a leader's heartbeats must still suit followers that use LAN.
WAN = RaftTiming(timeout_min_s=1.5, timeout_max_s=3.0, fallback_s=3.0)
# Longer round trips suggest an internet link, where a retransmission can exceed the LAN timeouts.
WAN_ROUND_TRIP_S = 0.04


def choose_lan_or_wan(current: RaftTiming, round_trip_s: float) -> RaftTiming:
    """Choose the timing for the longest round trip to another voter.

    A voter that uses WAN returns to LAN only below half the threshold.
    """
    threshold_s = WAN_ROUND_TRIP_S / 2 if current is WAN else WAN_ROUND_TRIP_S
    return WAN if round_trip_s >= threshold_s else LAN
