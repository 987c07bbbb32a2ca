"""DemotionDetector: lets a voter find out that it was replaced while it was away.

The other voters no longer connect to it, so it never gets the log entry that removed it. A voter without a leader
therefore asks other members for their status. It was replaced if a voter of the same cluster lists it neither among the
current voters nor among those that the state wants. That voter must have a leader and a majority, and a state at least
as new as this node's. A voter that is cut off with an old log therefore cannot mislead it.
"""

import logging
from collections.abc import Callable, Iterable, Mapping

from managers.state.cluster_state import ClusterState
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.membership.join.bootstrap import CONTACTS_MAX, NodeContact
from p2p.membership.voters.monitor import QUERIED_MAX, VoterMonitor, fetch_voter_reports
from p2p.membership.voters.status_reports import VoterReport
from p2p.transport.client.signed_calls import CallError

LEADERLESS_S = 3.0  # without a leader; an election is over before that
PAUSE_S = 5.0  # between two rounds of queries
NAMED_MAX = 4  # nodes that a message names
OTHER_CLUSTER = "other_cluster"  # code of a refusal

logger = logging.getLogger(__name__)


class DemotionDetector:
    """Checks whether one voter was replaced; call `check_demoted` often. `message` has the latest finding."""

    def __init__(
        self,
        node: str,
        calls: SignedRequestSender,
        voters: VoterMonitor,
        on_contacts: Callable[[Iterable[NodeContact]], None],
        monotonic: Callable[[], float],
    ) -> None:
        """`on_contacts` gets addresses of voters that this node's state may not have."""
        self._node = node
        self._calls = calls
        self._voters = voters
        self._on_contacts = on_contacts
        self._monotonic = monotonic
        self._leaderless_since: float | None = None
        self._next_query_at = 0.0
        self._turn = 0
        self.message = ""

    async def check_demoted(self, state: ClusterState, *, leaderless: bool) -> bool:
        """Whether the other voters have replaced this node; `leaderless` is whether it has no leader now."""
        now = self._monotonic()
        if not leaderless:
            self._leaderless_since = None
            self.message = ""
            return False
        if self._leaderless_since is None:
            self._leaderless_since = now
        if now - self._leaderless_since < LEADERLESS_S or now < self._next_query_at:
            return False
        own = self._voters.own_voter_report()
        found = await fetch_voter_reports(self._calls, self._choose_nodes_to_query(own, state))
        found |= await fetch_voter_reports(self._calls, self._discover_voters(found))
        self._next_query_at = self._monotonic() + PAUSE_S
        reports = [it for it in found.values() if isinstance(it, VoterReport)]
        without = [it for it in reports if proves_demotion(own, it)]
        if reports or find_other_cluster_nodes(found):
            self.message = describe_demotion(found, without)
        if without:
            self._on_contacts(collect_contacts(without))
            logger.warning("voters: %s", self.message)
        return bool(without)

    def _choose_nodes_to_query(self, own: VoterReport, state: ClusterState) -> list[str]:
        """The voters that this node knows, and some of the other members, different ones in each round."""
        voters = sorted({*own.voters, *own.wanted} - {self._node})[:QUERIED_MAX]
        others = sorted(node for node in state.members if node != self._node and node not in voters)
        count = min(QUERIED_MAX - len(voters), len(others))
        some = [others[(self._turn + offset) % len(others)] for offset in range(count)]
        self._turn += count
        return [*voters, *some]

    def _discover_voters(self, found: Mapping[str, VoterReport | CallError]) -> list[str]:
        """The voters that are named in the responses and were not queried yet; reports their addresses."""
        reports = [it for it in found.values() if isinstance(it, VoterReport)]
        self._on_contacts(collect_contacts(reports))
        return sorted({node for it in reports for node in it.wanted} - {self._node, *found})


def proves_demotion(own: VoterReport, other: VoterReport) -> bool:
    """Whether a voter's status proves that the voters have replaced this node."""
    same = other.cluster_id == own.cluster_id and other.version >= own.version and other.epoch >= own.epoch
    return same and other.serves and own.node not in {*other.voters, *other.wanted}


def collect_contacts(reports: Iterable[VoterReport]) -> list[NodeContact]:
    """The addresses of voters, from the status of several nodes."""
    found: dict[str, NodeContact] = {}
    for it in reports:
        for contact in it.contacts:
            found.setdefault(contact.node, contact)
    return [*found.values()][:CONTACTS_MAX]


def describe_demotion(found: Mapping[str, VoterReport | CallError], without: list[VoterReport]) -> str:
    """The finding as a message for the user; "" if there is none."""
    if without:
        latest = max(without, key=lambda it: it.version)
        return (
            f"this node is no longer a voter and will continue as a non-voter: {latest.node} reports that the "
            f"voters are {', '.join(latest.voters)} (epoch {latest.epoch}, version {latest.version})"
        )
    if elsewhere := find_other_cluster_nodes(found):
        return (
            f"found another cluster at {', '.join(elsewhere[:NAMED_MAX])}: if it was recovered from this one, "
            "stop this node and make it leave (ringrift-p2p voters leave)"
        )
    return ""


def find_other_cluster_nodes(found: Mapping[str, VoterReport | CallError]) -> list[str]:
    """The nodes at whose addresses another cluster responds."""
    return [node for node, it in found.items() if isinstance(it, CallError) and OTHER_CLUSTER in it.codes]
