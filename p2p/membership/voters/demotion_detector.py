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

LEADERLESS_S = 3.0  # queries begin after this long without a leader; an election takes less
PAUSE_S = 5.0  # the pause between two rounds of queries
NAMED_MAX = 4  # most nodes that a message names
OTHER_CLUSTER = "other_cluster"  # the error code with which a node of another cluster refuses a call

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
        """Create the detector of one voter.

        `on_contacts` gets addresses of voters that this node's state may not have.
        """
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
        """Return whether the other voters have replaced this node. `leaderless` is whether it has no leader now."""
        now = self._monotonic()
        if not leaderless:
            self._leaderless_since = None
            self.message = ""
            return False
        if self._leaderless_since is None:
            self._leaderless_since = now
        if now - self._leaderless_since < LEADERLESS_S or now < self._next_query_at:
            return False

        own_report = self._voters.own_voter_report()
        responses = await fetch_voter_reports(self._calls, self._choose_nodes_to_query(own_report, state))
        responses |= await fetch_voter_reports(self._calls, self._discover_voters(responses))
        self._next_query_at = self._monotonic() + PAUSE_S

        reports = [response for response in responses.values() if isinstance(response, VoterReport)]
        proofs = [report for report in reports if proves_demotion(own_report, report)]
        if reports or find_other_cluster_nodes(responses):
            self.message = describe_demotion(responses, proofs)
        if proofs:
            self._on_contacts(collect_contacts(proofs))
            logger.warning("voters: %s", self.message)
        return bool(proofs)

    def _choose_nodes_to_query(self, own: VoterReport, state: ClusterState) -> list[str]:
        """Return the voters that this node knows, and some of the other members, different ones in each round."""
        voters = sorted({*own.voters, *own.wanted} - {self._node})[:QUERIED_MAX]
        others = sorted(node for node in state.members if node != self._node and node not in voters)
        count = min(QUERIED_MAX - len(voters), len(others))
        chosen_others = [others[(self._turn + offset) % len(others)] for offset in range(count)]
        self._turn += count
        return [*voters, *chosen_others]

    def _discover_voters(self, responses: Mapping[str, VoterReport | CallError]) -> list[str]:
        """Return the voters that the responses name and that were not queried yet, and report their addresses."""
        reports = [response for response in responses.values() if isinstance(response, VoterReport)]
        self._on_contacts(collect_contacts(reports))
        return sorted({node for report in reports for node in report.wanted} - {self._node, *responses})


def proves_demotion(own: VoterReport, other: VoterReport) -> bool:
    """Return whether a voter's status proves that the voters have replaced this node."""
    is_up_to_date = other.cluster_id == own.cluster_id and other.version >= own.version and other.epoch >= own.epoch
    return is_up_to_date and other.serves and own.node not in {*other.voters, *other.wanted}


def collect_contacts(reports: Iterable[VoterReport]) -> list[NodeContact]:
    """Return the addresses of voters, from the status of several nodes."""
    contacts_by_node: dict[str, NodeContact] = {}
    for report in reports:
        for contact in report.contacts:
            contacts_by_node.setdefault(contact.node, contact)
    return [*contacts_by_node.values()][:CONTACTS_MAX]


def describe_demotion(responses: Mapping[str, VoterReport | CallError], proofs: list[VoterReport]) -> str:
    """Return a message about a demotion or another cluster, or "" if neither was found.

    `proofs` are the reports that prove the demotion.
    """
    if proofs:
        latest = max(proofs, key=lambda report: report.version)
        return (
            f"this node is no longer a voter and will continue as a non-voter: {latest.node} reports that the "
            f"voters are {', '.join(latest.voters)} (epoch {latest.epoch}, version {latest.version})"
        )
    if foreign_nodes := find_other_cluster_nodes(responses):
        return (
            f"found another cluster at {', '.join(foreign_nodes[:NAMED_MAX])}: if it was recovered from this one, "
            "stop this node and make it leave (ringrift voters leave)"
        )
    return ""


def find_other_cluster_nodes(responses: Mapping[str, VoterReport | CallError]) -> list[str]:
    """Return the nodes at whose addresses another cluster responds."""
    return [
        node
        for node, response in responses.items()
        if isinstance(response, CallError) and OTHER_CLUSTER in response.codes
    ]
