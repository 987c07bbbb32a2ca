"""The ledger with which a restored cluster or a copied data folder starts (docs/formats/backup.md). Pure.

The cluster that made the backup may still be running, as when its owner rehearses a restore. So the restored one gives
its machines new names, and neither side adopts or destroys the other's. The earlier machines are counted, and are left
to their deadlines unless the owner ends them with `rent --end-all`.
"""

import hashlib

from managers.rental.ledger import Ledger
from managers.rental.ledger_updates import accrue_running_costs
from managers.rental.limits import expected_runway_s
from managers.rental.spending_history import SpendingHistory
from managers.rental.typed_replace import replace

EXPIRY_S = 3600.0  # a machine is charged for at least this long after a backup
NO_RENTER = "(restored)"  # matches no node, so the next renter waits for the providers' lists


def build_restored_ledger(ledger: Ledger | None, spending: SpendingHistory, cluster_id: str, now: float) -> Ledger:
    """Continue the ledger of a backup, or else its spending history; `cluster_id` is that of the old cluster.

    Nothing is rented until a person confirms the budget, because the backup cannot know what was spent after it.
    """
    if ledger is None:
        prefix = max(spending.ledgers, key=lambda name: spending.ledgers[name], default=cluster_id[:8])
        ledger = Ledger(cluster=prefix, node=NO_RENTER)
    # The old cluster may have kept its machines until the budget ran out, and a machine outlives a lost cluster.
    running_until = ledger.updated_at + max(EXPIRY_S, expected_runway_s(ledger))
    renewed = (replace(rental, deadline=running_until) for rental in ledger.rentals.values())
    ledger = accrue_running_costs(ledger.with_rentals(*renewed), now, has_renter=False)
    if ledger.rentals:
        ledger = ledger.with_rentals_closed(*ledger.rentals.values())

    recorded_dollars = spending.ledgers.get(ledger.cluster, 0.0) - ledger.refunded_dollars
    fleet = ledger.fleet or ledger.cluster
    return replace(
        ledger,
        node=NO_RENTER,
        fleet=hashlib.sha256(f"{fleet} {now}".encode()).hexdigest()[:8],
        earlier_fleets=ledger.earlier_fleets | {fleet: now},
        ends_earlier_fleets=False,
        past_dollars=max(ledger.past_dollars, recorded_dollars),
        charged_at=max(now, ledger.charged_at),
        end_all_at=now,
    )
