"""The Protocol through which the pipeline uses the file exchange, so that it does not import the network code."""

from collections.abc import Iterator, Mapping, Set
from typing import Protocol

from managers.cluster.download_reports import PendingNetDownload, Receipts
from managers.jobs.game_counts import GameCountReporter
from managers.runtime.condition import Condition
from managers.state.ports import JobInputs


class FileExchange(Protocol):
    """What the pipeline needs of the file exchange with other nodes (p2p/file_services/file_exchange.py)."""

    @property
    def inputs(self) -> JobInputs:
        """Fetches nets, and the files that jobs need."""

    @property
    def game_counter(self) -> GameCountReporter:
        """Counts the games that enough nodes hold."""

    @property
    def audit_failures(self) -> Mapping[str, str]:
        """Guests whose games failed this node's audit, each with the reason."""

    @property
    def peer_champions(self) -> Mapping[str, Mapping[str, str]]:
        """Digests of the champions that other nodes have installed, by node and configuration."""

    @property
    def awaited_champions_by_node(self) -> Mapping[str, Mapping[str, PendingNetDownload]]:
        """Champions that are not installed yet, by node and digest."""

    @property
    def download_receipts(self) -> Mapping[str, Receipts]:
        """How this node and its neighbours have downloaded their champions, by node."""

    @property
    def lost(self) -> Set[str]:
        """Nets that no node can send."""

    @property
    def conditions(self) -> Iterator[Condition]:
        """What is wrong with the verification of games."""

    def guest_withdrawal_times(self) -> Mapping[str, float]:
        """Guests whose results are no longer used, and since when."""
