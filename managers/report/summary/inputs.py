"""SummaryInputs: everything that a summary is built from, on a running node or from the folder of a stopped one."""

from dataclasses import dataclass

from managers.rental.ledger import Ledger
from managers.rental.spending_history import SpendingHistory
from managers.report.status_records import NodeStatus
from managers.state.cluster_state import ClusterState
from ringrift_core.config.schema import Settings


@dataclass(frozen=True, slots=True)
class SummaryInputs:
    """An immutable snapshot, which may be passed to a thread."""

    state: ClusterState
    settings: Settings
    status: NodeStatus
    ledger: Ledger | None
    spending: SpendingHistory
    local_nodes: int = 0  # if it is read from the stopped first node of `ringrift up`, the size of that cluster
    is_backup: bool = False

    @property
    def budget_set_at(self) -> float:
        """The time of the latest `rent --budget`, or 0 if there was none."""
        return 0.0 if self.ledger is None or self.ledger.allowance is None else self.ledger.allowance.at
