"""Reports rented machines that no renter is watching. Every own node does so, from its copy of the ledger. Pure."""

from collections.abc import Iterator

from managers.rental.ledger import Ledger
from managers.report.text_format import count_with_noun, format_duration
from managers.runtime.condition import Condition, ConditionType, Severity

NO_RENTER = "NoRenter"


def find_unwatched_machines(ledger: Ledger, now: float, *, has_no_renter: bool) -> Iterator[Condition]:
    """Yield a critical condition if there are such machines. Pass `has_no_renter` if it is certain that none runs."""
    # A copy of the ledger may end with the requests to destroy the machines, if the renter has left after them.
    machines = [
        rental
        for rental in ledger.rentals.values()
        if (has_no_renter or not ledger.is_watched(rental, now))
        and (not rental.called_at or ledger.account_status(rental.provider).trouble)
    ]
    if not machines:
        return

    last_deadline = max((rental.deadline or now) for rental in machines)
    if last_deadline > now:
        outlook = f"Without a renewal, the last deadline passes in {format_duration(last_deadline - now)}."
    else:
        outlook = "All deadlines have passed, but the provider has not confirmed that nothing is left."
    errors = [f"{name}: {account.trouble}." for name, account in ledger.accounts.items() if account.trouble]
    yield Condition(
        type=ConditionType.RENTAL_STALLED,
        reason=NO_RENTER,
        severity=Severity.CRITICAL,
        message=f"No node with a working API key is watching {count_with_noun(len(machines), 'rented machine')}.",
        detail=" ".join([outlook, *errors]),
        remedy="Start a node with the API key, or run `ringrift rent --end-all` in a shell that has it.",
        subject="renter",
        value=len(machines),
    )
