"""What nodes report about the champions' nets: which are installed, and the download progress of the rest."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Annotated

from pydantic import Field

from managers.state.printable_line import Line
from managers.state.records.base import Count, Name, StateRecord, Time

SENDERS_MAX = 4  # a receipt names this many senders, those that sent the most


class PendingNetDownload(StateRecord):
    """A champion's net that a node has not installed yet."""

    share: Annotated[float, Field(ge=0, le=1)] = 0.0  # share of the file that has arrived
    problem: Line = ""  # why it is not arriving

    def __str__(self) -> str:
        """The problem, or how much has been downloaded."""
        return self.problem or f"{self.share:.0%} downloaded"


class NetDownloadReceipt(StateRecord):
    """A node's report of how it has downloaded a net."""

    strategy: Annotated[str, Field(pattern="^[a-z_]{1,20}$")]
    at: Time  # when the download was verified, by that node's clock
    # The uncompressed bytes from each sender in the last attempt.
    bytes_from: Annotated[dict[Name, Count], Field(max_length=SENDERS_MAX)]


Receipts = Mapping[str, NetDownloadReceipt]  # by digest


@dataclass(frozen=True, slots=True)
class ChampionInstallReports:
    """The reports of all nodes, this one included."""

    installed: Mapping[str, Mapping[str, str]] = field(default_factory=dict)  # verified digests, by node and game
    awaited: Mapping[str, Mapping[str, PendingNetDownload]] = field(default_factory=dict)  # by node and digest
    silent: Mapping[str, str] = field(default_factory=dict)  # nodes without recent contact, and for how long
    receipts: Mapping[str, Receipts] = field(default_factory=dict)  # by node


NO_REPORTS = ChampionInstallReports()
