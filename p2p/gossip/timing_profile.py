"""The parameters of the protocol, each with its formula and its consequence. Modelled on memberlist's configuration.

N is the number of members that are alive or suspect. The health score is 0 on a healthy node; see `score_max`.
"""

from dataclasses import dataclass
from math import log10


@dataclass(frozen=True, slots=True)
class GossipProfile:
    """One set of parameters; each node chooses its own (`choose_profile`)."""

    probe_interval_s: float
    """A node probes one neighbour per interval (times its health score + 1): the one that was silent for longest.

    All members together probe N times per interval, so each is also probed about once. A shorter interval finds
    failures sooner and costs traffic in proportion.
    """

    timeout_min_s: float
    """The shortest time that a probe waits for an ack.

    Between the two limits it waits for the mean round trip to the neighbour + 4 deviations + 0.2 s. That should cover a
    lost packet, which TCP repeats after 0.2 s or more. Too short: needless requests to other members.
    """

    timeout_max_s: float
    """The longest time that a probe waits, also while the round trip is unknown or a connection must be opened."""

    indirect_s: float
    """How long other members may then take to probe the neighbour (times the health score + 1) before it is suspect.

    They may have to open a connection, which takes three round trips; the request and its response take two more.
    """

    suspicion_max_factor: float
    """How many times longer a suspicion lasts that no member confirms than one that all confirm.

    shortest = 4 * log10(max(10, N)) * probe_interval_s; longest = shortest * this factor. The shortest must give a
    suspicion time to reach the suspect, and a refutation to come back. Each confirmation by another observer shortens
    it: longest - (longest - shortest) * log(confirmations + 1) / log(expected + 1).
    """

    gossip_interval_s: float
    """How long updates wait, so that several share a frame.

    They are sent once over each connection and reach 1,000 members after about six such steps. Longer: fewer frames,
    later updates.
    """

    sync_interval_s: float
    """The least time between two comparisons of members by neighbours whose digests differ.

    A new connection always allows one. No updates are lost while a connection lasts, so a comparison repairs only the
    effects of broken connections and bugs.
    """

    reconnect_interval_s: float
    """A node tries to reach one dead member per interval, so that the halves of a split cluster find each other again.

    With N nodes and D dead members, each of these is tried N / D times per interval.
    """

    isolation_s: float
    """How long a node that loses more than a third of the members at once declares none of them dead.

    It assumes that it is isolated itself. Longer: fewer wrong verdicts after a network failure. Shorter: a cluster that
    really loses that many at once notices it sooner.
    """

    helpers: int = 3
    """How many other members are asked to probe a neighbour that does not respond.

    If p is the probability that the path between two healthy nodes is broken, a false suspicion has the
    probability p ** (helpers + 1).
    """

    confirmations: int = 3
    """How many other neighbours must confirm a suspicion for the shortest timeout; all, if there are fewer."""

    score_max: int = 7
    """The highest health score. The score rises when this node itself seems to be slow, and falls with each ack.

    It rises by 1 when timers run late, when the node has to refute a suspicion, and for each helper that does not
    respond. At 7 the node probes an eighth as often, and waits eight times longer before it suspects a member.
    """

    lag_s: float = 0.25
    """If a timer runs later than this, the node was overloaded, paused or asleep.

    Its clock for probes and suspicions leaves out that time, so no member is suspected because this node was paused.
    """

    idle_s: float = 30.0
    """A connection to a member that is not a neighbour is closed after this time without a frame."""

    def suspicion_timeout_s(self, members: int) -> float:
        """Return the shortest time between a suspicion and a verdict."""
        return 4 * log10(max(10, members)) * self.probe_interval_s


LAN = GossipProfile(
    probe_interval_s=1.0,
    timeout_min_s=0.5,
    timeout_max_s=0.5,
    indirect_s=0.5,
    suspicion_max_factor=6.0,
    gossip_interval_s=0.2,
    sync_interval_s=30.0,
    reconnect_interval_s=30.0,
    isolation_s=60.0,
)

INTERNET = GossipProfile(
    probe_interval_s=2.0,
    timeout_min_s=0.5,
    timeout_max_s=1.5,
    indirect_s=1.5,
    suspicion_max_factor=4.0,
    gossip_interval_s=0.5,
    sync_interval_s=60.0,
    reconnect_interval_s=60.0,
    isolation_s=120.0,
    idle_s=60.0,
)

INTERNET_ROUND_TRIP_S = 0.04  # five such round trips and one resent packet use up nearly all of LAN's `indirect_s`


def choose_profile(current: GossipProfile, round_trip_s: float) -> GossipProfile:
    """Choose the profile for the longest round trip to a neighbour.

    A node that uses INTERNET returns to LAN only below half the threshold.
    """
    threshold_s = INTERNET_ROUND_TRIP_S / 2 if current is INTERNET else INTERNET_ROUND_TRIP_S
    return INTERNET if round_trip_s >= threshold_s else LAN
