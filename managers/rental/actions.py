"""The actions on rented machines that are due now; each is repeated until it takes effect. Pure."""

from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import with_phase
from managers.rental.limits import ALIVE, budget_runway_s

EXPIRY_S = 3600.0  # how long a provider keeps a machine without a renewal
EARLY_S = 300.0  # a machine's scheduled end may be this much later than the end of the budget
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


def shutdowns_to_postpone(ledger: Ledger, now: float) -> tuple[list[Rental], float]:
    """Return the machines whose scheduled termination should be moved, and the new time in unix seconds.

    If the renter goes away, the provider thus ends them when the budget runs out, or after an hour at the latest.
    """
    until = now + min(EXPIRY_S, budget_runway_s(ledger))
    alive = [rental for rental in ledger.rentals.values() if rental.phase in ALIVE and rental.machine_id]
    alive.sort(key=lambda rental: rental.kept_until or rental.planned_at + EXPIRY_S)
    return [rental for rental in alive if not until - EXPIRY_S / 3 <= rental.kept_until <= until + EARLY_S], until


def record_destroy_call(ledger: Ledger, rental: Rental, now: float) -> Ledger:
    """Record that a machine's destruction was requested."""
    return _update_rental(ledger, rental.name, {"called_at": now})


def record_scheduled_shutdown(ledger: Ledger, rental: Rental, until: float) -> Ledger:
    """Record when the provider will terminate a machine."""
    return _update_rental(ledger, rental.name, {"kept_until": until})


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


def _update_rental(ledger: Ledger, name: str, changes: dict[str, float]) -> Ledger:
    """Change the fields of a rental. Do nothing if it has left the ledger in the meantime."""
    present = ledger.rentals.get(name)
    return ledger if present is None else ledger.with_rentals(present.model_copy(update=changes))
