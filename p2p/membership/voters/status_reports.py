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
    runs: Literal["alone", "voter", "follower"]  # what its state runs over
    cluster_id: ClusterId | Literal[""]
    epoch: Count
    seq: Count
    version: Count
    wanted: Voters  # who should vote, by its state
    voters: Voters  # who votes, by its log; for a node that does not vote the same as `wanted`
    leader: Name | None  # of the voters, as it hears; of the leadership in the state where it does not vote
    term: Count | None  # of the voters; None where it does not vote
    serves: bool  # it is a voter among a majority that it hears, with a leader
    trouble: Line  # why it cannot write to the state
    waits_for: Line  # what the choice of voters waits for; "" where it does not decide
    silent_s: Annotated[dict[Name, Seconds], Field(max_length=MEMBERS_MAX)]  # members that the leader does not hear
    contacts: Annotated[tuple[NodeContact, ...], Field(max_length=CONTACTS_MAX)]  # where voters are reached


def merge_voter_reports(
    own: VoterReport, others: Mapping[str, VoterReport | CallError], missing_s: dict[str, float]
) -> VotersResponse:
    """Combine this node's own status with those of other voters, or the reasons why they could not be queried.

    `missing_s` has the voters that this node is not connected to, and for how long. Those that the leader reports as
    silent are added.
    """
    known = {node: it for node, it in others.items() if isinstance(it, VoterReport)}
    leading = next((it for it in (own, *known.values()) if it.node == own.leader), None)
    silent_s = {} if leading is None else leading.silent_s
    rows = []
    for node in sorted({*own.voters, *own.wanted})[:VOTERS_MAX]:
        found = own if node == own.node else known.get(node)
        response = others.get(node)
        missing = max(missing_s.get(node, 0.0), silent_s.get(node, 0.0))
        row = VoterRow(
            node=node,
            place=_voter_role(own, node),
            connected=True if node == own.node else None if own.runs != "voter" else node not in missing_s,
            missing_s=missing or None,
            epoch=None if found is None else found.epoch,
            seq=None if found is None else found.seq,
            version=None if found is None else found.version,
            trouble=str(response) if isinstance(response, CallError) else "" if found is None else found.trouble,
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
        waits_for="" if leading is None else leading.waits_for,
        voters=tuple(rows),
    )


def _voter_role(own: VoterReport, node: str) -> Literal["leader", "voter", "coming in", "leaving"]:
    if node not in own.voters:
        return "coming in"
    if node == own.leader:
        return "leader"
    return "voter" if node in own.wanted else "leaving"
