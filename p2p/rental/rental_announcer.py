"""RentalAnnouncer: publishes the milestones of a rental as events, and prepares the notification about its end.

Every own node has a copy of the ledger, so each one publishes for itself and any of them can notify. Guests can read
events, so only the notification contains amounts.
"""

import asyncio
from collections.abc import Callable

from managers.events.catalog import BudgetThresholdReached, RentalEnded, RentalStarted
from managers.events.incident_persistence import IncidentHistory
from managers.local_node import LocalNode
from managers.rental.ledger import Ledger
from managers.rental.spending_history import SpendingHistory
from managers.report.diagnostics.notification_planning import TEXT_MAX, Notification, NotificationLogEntry
from managers.report.status_cache import StatusCache
from managers.report.summary.builder import build_summary
from managers.report.summary.costs import END_TEXTS, find_end_cause, find_rental_stage
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.records import RentalStage
from managers.report.summary.text import format_summary
from ringrift_core.units import DAY_S

BUDGET_THRESHOLDS = (0.5, 0.8)  # an event is published when these shares of the budget are spent


class RentalAnnouncer:
    """Follows one node's ledger. Call `update` about once a second."""

    def __init__(
        self, node: LocalNode, board: StatusCache, history: IncidentHistory, get_ledger: Callable[[], Ledger]
    ) -> None:
        self._node = node
        self._board = board
        self._history = history
        self._get_ledger = get_ledger
        self._previous: Ledger | None = None
        self.notifications: tuple[Notification, ...] = ()

    async def update(self) -> None:
        """Publish what has changed since the last call, and prepare the notification once the machines are gone."""
        ledger = self._get_ledger()
        # A node that has just joined may receive the ledger of a rental that ended long ago.
        is_recent = self._node.clock() - ledger.last_rented_at < DAY_S
        if self._previous is not None and ledger is not self._previous and (is_recent or ledger.rentals):
            self._publish_changes(self._previous, ledger)
        self._previous = ledger

        # A person who has closed the rental with Ctrl-C needs no notification.
        if find_rental_stage(ledger) is not RentalStage.ENDED or ledger.is_closed or not is_recent:
            self.notifications = ()
        elif not self.notifications and self._node.settings.notify.webhook_urls:
            self.notifications = (await self._build_notification(ledger),)

    def _publish_changes(self, before: Ledger, after: Ledger) -> None:
        cause = find_end_cause(after)
        if cause is None:
            if after.rentals and not before.rentals:
                self._history.publish_and_retain(RentalStarted, {"node_id": after.node})
            crossed = [share for share in BUDGET_THRESHOLDS if _spent_share(before) < share <= _spent_share(after)]
            if crossed:
                self._history.publish_and_retain(BudgetThresholdReached, {"share": crossed[-1]})
        elif find_end_cause(before) is None:
            self._history.publish_and_retain(RentalEnded, {"cause": cause, "summary": END_TEXTS[cause]})

    async def _build_notification(self, ledger: Ledger) -> Notification:
        # The default period needs no history of the spending, so a hanging disk cannot delay this.
        inputs = SummaryInputs(self._node.state, self._node.settings, self._board.status, ledger, SpendingHistory())
        summary = await asyncio.to_thread(build_summary, inputs)
        text = f"The rental has ended.\n{format_summary(summary)}"
        return Notification("rental", text[:TEXT_MAX], {"rental": NotificationLogEntry(at=ledger.last_rented_at)})


def _spent_share(ledger: Ledger) -> float:
    """Return the spent share of the latest `rent --budget`, or else of the whole budget."""
    spent_before = 0.0 if ledger.allowance is None else ledger.allowance.spent_before
    budget_dollars = ledger.plan.budget_dollars - spent_before
    return (ledger.spent_dollars - spent_before) / budget_dollars if budget_dollars > 0 else 0.0
