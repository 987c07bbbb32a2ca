"""What the renter tells people about a ledger: its conditions, and log lines for its changes."""

import logging
from collections.abc import Iterator

from managers.rental.auto_scaling import CLOSED_S, explain_missing_bill
from managers.rental.ledger import Ledger
from managers.report.text_format import count_with_noun
from managers.runtime.condition import Condition, ConditionType

logger = logging.getLogger(__name__)


def find_account_conditions(ledger: Ledger, now: float) -> Iterator[Condition]:
    """Yield the problems with providers' accounts. The rental duty watches machines that are already rented."""
    for provider, account in ledger.accounts.items():
        is_refusing = now - account.closed_at < 2 * CLOSED_S  # the next attempt follows after CLOSED_S
        listing_error = "" if ledger.rentals else account.trouble
        error = account.closed if is_refusing else listing_error or explain_missing_bill(ledger, provider, now)
        if error:
            yield Condition(
                type=ConditionType.PROVIDER_UNAVAILABLE,
                message=f"no machines can be rented from {provider}",
                detail=error,
                remedy="if no other cause is named, check the API key and the credit of the account",
                node=ledger.node,
                subject=provider,
            )

    if count := sum(account.earlier_machines for account in ledger.accounts.values()):
        yield Condition(
            type=ConditionType.RENTAL_BLOCKED,
            reason="EarlierMachines",
            message=f"The original of this restored or copied cluster has {count_with_noun(count, 'rented machine')}.",
            detail="They are left alone, and their cost counts against the budget here too.",
            remedy="If that cluster is lost, run `ringrift rent --end-all`; a stopped machine's disk is still billed.",
            node=ledger.node,
            subject="earlier machines",
        )


def log_ledger_changes(before: Ledger, after: Ledger) -> None:
    """Log the new phases of machines, and the new results of proofs."""
    for name in before.rentals.keys() | after.rentals.keys():
        old = before.rentals.get(name)
        new = after.rentals.get(name)
        if new is None or old is None or old.phase is not new.phase:
            reason = f": {new.why}" if new and new.why else ""
            logger.info("%s is %s%s", name, "gone" if new is None else new.phase, reason)

    for provider, proof in after.proofs.items():
        logged_count = len(before.proofs[provider].results) if provider in before.proofs else 0
        for result in proof.results[logged_count:]:
            logger.info("proof at %s, step %s: %s (%s)", provider, result.step, result.outcome, result.detail)
