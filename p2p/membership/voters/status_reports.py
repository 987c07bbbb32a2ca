"""The status of voters: what each node reports about itself, and the `/cluster/voters` response made from it. Pure."""

from collections.abc import Mapping
from typing import Annotated, Literal

from pydantic import Field

from managers.state.printable_line import Line
from managers.state.records.base import ClusterId, Count, Name, StateRecord
from managers.state.records.members import MEMBERS_MAX
from p2p.membership.join.bootstrap import CONTACTS_MAX, NodeContact
from p2p.membership.voters.records import VOTERS_MAX, Seconds, VoterRow, VotersResponse
from p2p.transport.client.signed_calls import CallError

Voters = Annotated[tuple[Name, ...], Field(max_length=VOTERS_MAX)]


class VoterReport(StateRecord):
    """A node's own part in the consensus: whether it votes, the voters and leader it knows, how far its state is."""

    node: Name
    runs: Literal["alone", "voter", "follower"]  # its kind of consensus: a single-node log, Raft, or polling a voter
    cluster_id: ClusterId | Literal[""]
    epoch: Count
    seq: Count
    version: Count
    wanted: Voters  # who should vote, by its state
    voters: Voters  # who votes, by its log; a node without one repeats what the voters have reported
    leader: Name | None  # the Raft leader; a non-voter names the leader in its state
    term: Count | None  # the Raft term; None at a non-voter
    serves: bool  # whether it is a voter that has a leader and is connected to a majority
    trouble: Line  # why it cannot write to the state
    waits_for: Line  # what the choice of voters is waiting for; "" except at the leader
    silent_s: Annotated[dict[Name, Seconds], Field(max_length=MEMBERS_MAX)]  # members that the leader does not hear
    contacts: Annotated[tuple[NodeContact, ...], Field(max_length=CONTACTS_MAX)]  # where voters are reached


def merge_voter_reports(
    own: VoterReport, others: Mapping[str, VoterReport | CallError], missing_s: dict[str, float]
) -> VotersResponse:
    """Combine this node's own status with those of other voters, or the reasons why they could not be queried.

    `missing_s` has the voters that this node is not connected to, and for how long. Those that the leader reports as
    silent are added.
    """
    reports = {node: report for node, report in others.items() if isinstance(report, VoterReport)}
    leader_report = next((report for report in (own, *reports.values()) if report.node == own.leader), None)
    silent_s = {} if leader_report is None else leader_report.silent_s

    rows = []
    for node in sorted({*own.voters, *own.wanted})[:VOTERS_MAX]:
        report = own if node == own.node else reports.get(node)
        response = others.get(node)
        write_problem = "" if report is None else report.trouble
        missing = max(missing_s.get(node, 0.0), silent_s.get(node, 0.0))
        row = VoterRow(
            node=node,
            place=_voter_role(own, node),
            connected=_is_connected(own, node, missing_s),
            missing_s=missing or None,
            epoch=None if report is None else report.epoch,
            seq=None if report is None else report.seq,
            version=None if report is None else report.version,
            trouble=str(response) if isinstance(response, CallError) else write_problem,
        )
        rows.append(row)

    return VotersResponse(
        node_id=own.node,
        cluster_id=own.cluster_id,
        leader_id=own.leader,
        term=own.term,
        epoch=own.epoch,
        seq=own.seq,
        version=own.version,
        trouble=own.trouble,
        waits_for="" if leader_report is None else leader_report.waits_for,
        voters=tuple(rows),
    )


def _is_connected(own: VoterReport, node: str, missing_s: Mapping[str, float]) -> bool | None:
    """Return whether this node is connected to a voter, or None if it does not vote and so cannot tell."""
    if node == own.node:
        return True
    return node not in missing_s if own.runs == "voter" else None


def _voter_role(own: VoterReport, node: str) -> Literal["leader", "voter", "coming in", "leaving"]:
    if node not in own.voters:
        return "coming in"
    if node == own.leader:
        return "leader"
    return "voter" if node in own.wanted else "leaving"
