"""The ledger with which a restored cluster starts (docs/formats/backup.md). Pure."""

from managers.rental.ledger import Ledger, RentalPhase
from managers.rental.ledger_updates import accrue_running_costs, with_phase
from managers.rental.limits import ALIVE, budget_runway_s
from managers.rental.spending_history import SpendingHistory
from managers.rental.typed_replace import replace

EXPIRY_S = 3600.0  # a machine is charged for at least this long after a backup
NO_RENTER = "(restored)"  # matches no node, so the next renter waits for the providers' lists


def build_restored_ledger(ledger: Ledger | None, spending: SpendingHistory, cluster_id: str, now: float) -> Ledger:
    """Continue the ledger of a backup, or else its spending history; `cluster_id` is that of the old cluster.

    It keeps the prefix of machine names, so machines that were ordered after the backup are found and ended too.
    Nothing is rented until a person confirms the budget, because the backup cannot know what was spent after it.
    """
    if ledger is None:
        prefix = max(spending.ledgers, key=lambda name: spending.ledgers[name], default=cluster_id[:8])
        ledger = Ledger(cluster=prefix, node=NO_RENTER)
    # The old cluster may have kept its machines until the budget ran out, and a machine outlives a lost cluster.
    running_until = ledger.updated_at + max(EXPIRY_S, budget_runway_s(ledger))
    renewed = (replace(rental, deadline=running_until) for rental in ledger.rentals.values())
    ledger = accrue_running_costs(ledger.with_rentals(*renewed), now)

    unrecorded_dollars = max(0.0, spending.ledgers.get(ledger.cluster, 0.0) - ledger.spent_dollars)
    alive = (rental for rental in ledger.rentals.values() if rental.phase in ALIVE)
    ending = [with_phase(rental, RentalPhase.ENDING, now, "it cannot join the restored cluster") for rental in alive]
    return replace(
        ledger.with_rentals(*ending),
        node=NO_RENTER,
        past_dollars=ledger.past_dollars + unrecorded_dollars,
        charged_at=max(now, ledger.charged_at),
        end_all_at=now,
    )
