"""The records in which a node reports the voters. Clients import them too."""

from typing import Annotated, Literal

from pydantic import Field

from managers.state.printable_line import Line
from managers.state.records.base import ClusterId, Count, Name, StateRecord

VOTERS_MAX = 64  # most voters in a report; there are at most five, plus those that are being added or removed
Seconds = Annotated[float, Field(ge=0, le=1e9)]


class VoterRow(StateRecord):
    """A node that votes, or that the state lists as a voter."""

    node: Name
    place: Literal["leader", "voter", "coming in", "leaving"]
    connected: bool | None  # whether the reporting node is connected to it; None if that node does not vote
    missing_s: Seconds | None  # how long it has been silent; None if it is in contact
    epoch: Count | None  # epoch, seq and version come from the voter, and are None if it does not respond
    seq: Count | None
    version: Count | None
    trouble: Line  # why it cannot write, or cannot be queried


class VotersResponse(StateRecord):
    """The voters and the leader, as one node sees them."""

    node_id: Name  # the reporting node
    cluster_id: ClusterId | Literal[""]
    leader_id: Name | None
    term: Count | None  # None in a cluster of one, and at a node that does not vote
    epoch: Count
    seq: Count
    version: Count
    trouble: Line  # why the state cannot be written to from here; "" when it can
    waits_for: Line  # what the leader's choice of voters is waiting for; "" if nothing, or if it is unknown
    voters: Annotated[tuple[VoterRow, ...], Field(max_length=VOTERS_MAX)]
