"""The actions on rented machines that are due now; each is repeated until it takes effect. Pure."""

from managers.rental.deadlines import JOINED_PHASES, current_deadline, next_deadline, shutdown_margin_s
from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import with_phase
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import RentalSettings

LAG_SHARE = 0.1  # a stop time may lag behind the deadline by this share of the remaining time
POSTPONE_S = 2.0  # or by this much for each machine, so that a large fleet stays within the provider's rate limit
DESTROY_S = 120.0  # a destroyed machine normally leaves its provider's list within this time


def machines_to_destroy(ledger: Ledger, now: float, again_s: float) -> list[Rental]:
    """Machines to destroy now, the most urgent first; the request is repeated every `again_s` until they are gone."""
    due = (rental for rental in _ending_machines(ledger) if now - rental.called_at >= again_s)
    return sorted(due, key=lambda rental: (bool(rental.called_at and rental.absent_at), rental.called_at))


def explain_runaway_cost_risk(ledger: Ledger, now: float) -> str:
    """Why machines may be costing money unsupervised or in vain; "" if they are not."""
    for provider in sorted({rental.provider for rental in ledger.rentals.values()}):
        if error := ledger.account_status(provider).trouble:
            return f"cannot list the machines at {provider}: {error}"

    ending = (rental for rental in _ending_machines(ledger) if rental.is_still_billed)
    ended_before = now - DESTROY_S - 2 * ledger.listing_allowance_s
    late = sorted(rental.name for rental in ending if rental.since < ended_before)
    others = f" and {len(late) - 1} more" if len(late) > 1 else ""
    return f"could not destroy {late[0]}{others}" if late else ""


def machines_to_drain(ledger: Ledger) -> list[Rental]:
    """Machines whose nodes are to hand over their work and their files."""
    return [rental for rental in ledger.rentals.values() if rental.phase is RentalPhase.DRAINING]


def shutdowns_to_postpone(ledger: Ledger, settings: RentalSettings) -> list[tuple[Rental, float]]:
    """Return the machines whose stop time at the provider is too far from their deadline, each with the new time.

    The most urgent come first. A machine that has not joined keeps the stop time of its order.
    """
    latest = next_deadline(ledger, settings)
    margin_s = shutdown_margin_s(settings)
    due = []
    for rental in ledger.rentals.values():
        until = current_deadline(rental, latest) - margin_s
        remaining_s = until - ledger.charged_at
        lag_max_s = min(remaining_s / 2, max(LAG_SHARE * remaining_s, POSTPONE_S * len(ledger.rentals)))
        is_close = until - lag_max_s <= rental.kept_until <= until + margin_s / 4
        if rental.phase in JOINED_PHASES and remaining_s > 0 and not is_close:
            due.append((rental, until))
    return sorted(due, key=lambda pair: pair[0].kept_until)


def record_destroy_call(ledger: Ledger, rental: Rental, now: float) -> Ledger:
    """Record that a machine's destruction was requested."""
    present = ledger.rentals.get(rental.name)  # it may have left the ledger during the call
    return ledger if present is None else ledger.with_rentals(replace(present, called_at=now))


def record_scheduled_shutdown(ledger: Ledger, rental: Rental, until: float) -> Ledger:
    """Record when the provider will terminate a machine."""
    present = ledger.rentals.get(rental.name)
    return ledger if present is None else ledger.with_rentals(replace(present, kept_until=until))


def mark_drained(ledger: Ledger, rental: Rental, now: float) -> Ledger:
    """Record that a node has handed over its work and its files."""
    present = ledger.rentals.get(rental.name)
    if present is None or present.phase is not RentalPhase.DRAINING:
        return ledger
    return ledger.with_rentals(with_phase(present, RentalPhase.ENDING, now, present.why))


def mark_resumed(ledger: Ledger, rental: Rental, now: float) -> Ledger:
    """Record that a draining node gets work again."""
    present = ledger.rentals.get(rental.name)
    if present is None or present.phase is not RentalPhase.DRAINING:
        return ledger
    return ledger.with_rentals(with_phase(present, RentalPhase.JOINED, now))


def _ending_machines(ledger: Ledger) -> list[Rental]:
    """The machines that the renter has to destroy. One that is proving its own shutdown is left alone."""
    self_ending = {proof.shutdown_machine for proof in ledger.proofs.values()}
    ending = (rental for rental in ledger.rentals.values() if rental.phase is RentalPhase.ENDING)
    return [rental for rental in ending if rental.machine_id and rental.name not in self_ending]
