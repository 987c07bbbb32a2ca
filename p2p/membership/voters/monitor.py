"""VoterMonitor: the status of the voters as this node sees it; queries the other voters when a user requests it.

They are queried at the same time with a short timeout, so there is a response even if most of them are gone.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Literal

from pydantic import ValidationError

from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.printable_line import one_line
from managers.state.records.members import LEADER, Member
from p2p.auth.member_keys import is_acting_voter
from p2p.consensus.engine_switch import ConsensusSwitch
from p2p.consensus.nonvoter.polling_replica import NonVoterConsensus, SignedRequestSender
from p2p.consensus.voter_replica import RaftConsensus
from p2p.membership.join.bootstrap import list_voter_contacts
from p2p.membership.voters.records import VOTERS_MAX, VotersResponse
from p2p.membership.voters.status_reports import VoterReport, merge_voter_reports
from p2p.transport.client.signed_calls import CallError

if TYPE_CHECKING:  # CLI commands import this file's records, and must start quickly
    from managers.local_node import LocalNode

REQUEST_S = 3.0  # time limit for one node's response
RESPONSE_BYTES_MAX = 2 << 20  # a report may name every member as silent
QUERIED_MAX = 16  # most nodes that are queried at once
REPORT_ROUTE = "/cluster/standing"


class VoterMonitor:
    """The voters as one node sees them; call `update_disconnected` each second, to track how long one is missing."""

    def __init__(
        self,
        node: "LocalNode",
        consensus: ConsensusSwitch[ClusterState, CommandResult],
        calls: SignedRequestSender,
        monotonic: Callable[[], float],
    ) -> None:
        self._node = node
        self._consensus = consensus
        self._calls = calls
        self._monotonic = monotonic
        self._missing: dict[str, float] = {}  # when each disconnected voter was first missed
        # The voters according to their own reports, for the time in which this node has no Raft log.
        planned = consensus.state.voters
        self._reported: tuple[str, ...] = () if node.name in planned else planned
        self._is_report_fetched = False
        self.copy_holders: set[str] = set()  # nodes that do not vote and have reported a copy of the state on disk

    @property
    def is_voter(self) -> bool:
        """Whether this node votes now, so that it may admit nodes and serve the state to non-voters."""
        is_non_voter = isinstance(self._consensus.engine, NonVoterConsensus)
        return not is_non_voter and is_acting_voter(self._consensus.state, self._node.name)

    @property
    def current_voters(self) -> tuple[str, ...]:
        """The nodes that vote now, as far as this one knows. The state lists those that should vote."""
        engine = self._consensus.engine
        if isinstance(engine, RaftConsensus) and not engine.is_joining:
            return () if engine.voter_status is None else engine.voter_status.voters
        if not isinstance(engine, RaftConsensus | NonVoterConsensus) or not self._consensus.state.voters:
            return ()
        leader = self.leader
        return self._reported or (() if leader is None else (leader.node,))  # a founder is the first voter

    async def fetch_current_voters(self) -> None:
        """Ask the voters who votes, if this node has no Raft log and a change of the voters may be incomplete."""
        engine = self._consensus.engine
        state = self._consensus.state
        if not (isinstance(engine, NonVoterConsensus) or (isinstance(engine, RaftConsensus) and engine.is_joining)):
            self._reported = self.current_voters
            return
        if not state.voters or (self._is_report_fetched and self._reported == state.voters):
            return

        nodes = sorted({*state.voters, *self.current_voters} - {self._node.name})
        responses = await fetch_voter_reports(self._calls, nodes)
        reports = [response for response in responses.values() if isinstance(response, VoterReport)]
        from_log = [report for report in reports if report.term]  # a node that was never added has the term 0
        if from_log:
            self._reported = max(from_log, key=lambda report: report.version).voters
        elif reports and not self._is_report_fetched:
            self._reported = ()
        self._is_report_fetched |= bool(reports)

    @property
    def leader(self) -> Member | None:
        """The leader, as far as this node knows."""
        state = self._consensus.state
        leadership = state.roles.get(LEADER)
        return None if leadership is None else state.members.get(leadership.node)

    @property
    def cluster_write_problem(self) -> str:
        """Why no node can write to the replicated state, or "" if some node may be able to."""
        engine = self._consensus.engine
        is_local_problem = isinstance(engine, RaftConsensus) and engine.voter_status is None  # others may still work
        return "" if is_local_problem else self._consensus.write_problem

    def on_leader_unresponsive(self, leader: str) -> None:
        """Stop polling an unresponsive leader, so that another voter can say who leads now."""
        if isinstance(self._consensus.engine, NonVoterConsensus) and len(self._consensus.state.voters) > 1:
            self._consensus.engine.leave_voter(leader)

    @property
    def unresponsive_voters(self) -> tuple[str, ...]:
        """Voters that this node is not connected to, as of the latest update."""
        return tuple(self._missing)

    def update_disconnected(self) -> None:
        """Record which voters this node is not connected to."""
        engine = self._consensus.engine
        now = self._monotonic()
        missing: set[str] = set()
        if isinstance(engine, RaftConsensus) and engine.voter_status is not None:
            missing = set(self.current_voters) - {self._node.name, *engine.connected_peers}
        self._missing = {node: self._missing.get(node, now) for node in missing}

    def own_voter_report(self) -> VoterReport:
        """Return this node's own report. Call this only on the event loop's thread."""
        consensus = self._consensus
        node = self._node
        state = consensus.state
        engine = consensus.engine
        leadership = state.roles.get(LEADER)
        voters = self.current_voters
        leader = None if leadership is None else leadership.node
        if voters == (leader,) and leader in node.silent_nodes:
            leader = None  # nobody can have succeeded it
        term = None
        serves = False

        # A voter knows more from Raft than the replicated state says.
        if isinstance(engine, RaftConsensus):
            status = engine.voter_status
            leader = None if status is None else status.leader
            term = None if status is None else status.term
            serves = status is not None and status.quorum and leader is not None and node.name in voters

        return VoterReport(
            node=node.name,
            runs=_consensus_mode(engine),
            cluster_id=state.cluster_id,
            epoch=state.epoch,
            seq=state.seq,
            version=consensus.version,
            wanted=state.voters[:VOTERS_MAX],
            voters=voters[:VOTERS_MAX],
            leader=leader,
            term=term,
            serves=serves,
            trouble=one_line(consensus.write_problem),
            waits_for=self._explain_voter_selection() if node.is_leader else "",
            silent_s=dict(node.status.silent_s) if node.is_leader else {},
            contacts=list_voter_contacts(state),
        )

    async def collect_status(self) -> VotersResponse:
        """Return the status of all voters, from this node and from those that respond now."""
        own_report = self.own_voter_report()
        now = self._monotonic()
        peer_reports = await fetch_voter_reports(
            self._calls, sorted({*own_report.voters, *own_report.wanted} - {self._node.name})
        )
        return merge_voter_reports(
            own_report, peer_reports, {node: now - since for node, since in self._missing.items()}
        )

    def _explain_voter_selection(self) -> str:
        """Describe what the choice of voters is waiting for, and which members cannot be dialled and so cannot vote."""
        waits = self._node.status.voter_change_wait
        members = self._consensus.state.members.values()
        unreachable = ", ".join(member.node for member in members if not member.addresses)
        if not (waits and unreachable and len(members) > 1):
            return waits
        return f"{waits}; these nodes cannot vote, because no other node can connect to them: {unreachable}"


async def fetch_voter_reports(calls: SignedRequestSender, nodes: Iterable[str]) -> dict[str, VoterReport | CallError]:
    """Query the first QUERIED_MAX nodes concurrently, and return each one's report or error, by node."""
    names = [*nodes][:QUERIED_MAX]
    responses = await asyncio.gather(*(_fetch_report(calls, node) for node in names))
    return dict(zip(names, responses, strict=True))


async def _fetch_report(calls: SignedRequestSender, node: str) -> VoterReport | CallError:
    try:
        content = await calls.request(node, "GET", REPORT_ROUTE, timeout_s=REQUEST_S, bytes_max=RESPONSE_BYTES_MAX)
        report = VoterReport.model_validate_json(content)
    except CallError as error:
        return error
    except ValidationError:
        return CallError(node, "it appears to run another version of RingRift")
    if report.node != node:
        return CallError(node, f"a different node ({report.node}) is responding at its address")
    return report


def _consensus_mode(engine: object) -> Literal["alone", "voter", "follower"]:
    if isinstance(engine, RaftConsensus):
        return "voter"
    return "follower" if isinstance(engine, NonVoterConsensus) else "alone"
