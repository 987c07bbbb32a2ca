"""The deadline of each rented machine: the time by which it has shut itself down, unless the renter postpones it. Pure.

The deadlines of all machines together never commit more than the rest of the budget, so the budget holds without a
renter. A machine is told to begin its shutdown `shutdown_margin_s` before the deadline in the ledger.
"""

from typing import Annotated

from pydantic import Field

from managers.rental.ledger import Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import with_phase
from managers.rental.limits import ALIVE, budget_runway_s, first_lifetime_s, order_runway_s
from managers.rental.provider import MachineStatus
from managers.rental.typed_replace import replace
from managers.state.records.base import StateRecord
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.units import HOUR_S, MINUTE_S

SHUTDOWN_MARGIN_S = 120.0  # Runpod stops a machine up to 90 s after its stop time
EXPIRED = "its deadline passed without a renewal"
JOINED_PHASES = frozenset({RentalPhase.JOINED, RentalPhase.DRAINING})


class MachineDeadline(StateRecord):
    """How long the caller's machine may still run. It is a duration, because the two clocks may differ."""

    remaining_s: Annotated[float, Field(ge=0, le=1e9)]


def shutdown_margin_s(settings: RentalSettings) -> float:
    """How long a machine may take to shut itself down. It shrinks with the other times, to fit the budget's reserve."""
    return min(SHUTDOWN_MARGIN_S, 2 * settings.proof_seconds, MINUTE_S * settings.lost_minutes / 2)


def first_deadline(settings: RentalSettings, ordered_at: float) -> float:
    """The deadline of a new machine. A machine is ordered only if the budget lasts longer than this."""
    return ordered_at + first_lifetime_s(settings) + shutdown_margin_s(settings)


def next_deadline(ledger: Ledger, settings: RentalSettings) -> float:
    """The deadline that a renewal grants: `lost_minutes` ahead, or as far as the budget pays for all machines."""
    affordable_s = budget_runway_s(ledger)
    required_s = order_runway_s(settings, len(ledger.rentals))
    if affordable_s > required_s:
        # Orders may raise the hourly cost until the budget lasts only `required_s`, and the renter may die right after
        # them. So keep back what those machines would cost until their first deadline.
        first_s = first_deadline(settings, ordered_at=0.0)
        affordable_s = first_s + affordable_s * (1 - first_s / required_s)
    return ledger.charged_at + min(MINUTE_S * settings.lost_minutes + shutdown_margin_s(settings), affordable_s)


def limit_renewal(ledger: Ledger, deadline: float) -> float:
    """Return how far toward `deadline` a machine may be renewed, while others still have later deadlines.

    Those were granted when fewer machines shared the budget, and they bind their money until the machines ask again.
    """
    left_dollars = ledger.spendable_dollars
    other_rate = 0.0
    for rental in ledger.rentals.values():
        rate = rental.budgeted_hourly_cost
        if rental.deadline is not None and rental.deadline > deadline:
            left_dollars -= rate * (rental.deadline - ledger.charged_at) / HOUR_S
        else:
            other_rate += rate
    return min(deadline, ledger.charged_at + HOUR_S * left_dollars / other_rate) if other_rate else deadline


def postpone_deadlines(ledger: Ledger, deadline: float, now: float) -> Ledger:
    """Postpone the deadline of each machine that was just heard, if its provider has just accepted the API key."""
    deadline = limit_renewal(ledger, deadline)
    renewed = (
        replace(rental, deadline=deadline)
        for rental in ledger.rentals.values()
        if rental.phase in JOINED_PHASES
        and rental.heard_at == now
        and is_listed(ledger, rental)
        and deadline > (rental.deadline or 0.0)
    )
    return ledger.with_rentals(*renewed)


def current_deadline(rental: Rental, latest: float) -> float:
    """The deadline to tell a machine or its provider. `latest` is the result of `next_deadline`."""
    if rental.deadline is None:
        return latest
    return min(rental.deadline, latest) if rental.phase in JOINED_PHASES else rental.deadline


def release_expired(ledger: Ledger, now: float, pause_s: float) -> Ledger:
    """End the machines whose deadline has passed, without blaming their hosts. `pause_s` has just gone unwatched."""

    def has_expired(rental: Rental) -> bool:
        if rental.phase not in ALIVE or rental.deadline is None or rental.deadline > now:
            return False
        if is_listed(ledger, rental) and rental.status is MachineStatus.RUNNING:
            return False
        was_watched = pause_s < MINUTE_S and not ledger.account_status(rental.provider).trouble
        return not (was_watched and rental.phase is RentalPhase.STARTING)  # that is a failed start

    expired = filter(has_expired, ledger.rentals.values())
    return ledger.with_rentals(*(with_phase(rental, RentalPhase.ENDING, now, EXPIRED) for rental in expired))


def assume_deadlines(ledger: Ledger, settings: RentalSettings, renewed_at: float = 0.0) -> Ledger:
    """Assume the latest possible deadline where it is unknown, as for adopted machines.

    Another node was still renting at `renewed_at`. If this copy of its ledger is older, all deadlines are unknown.
    """
    is_outdated = renewed_at > ledger.charged_at + shutdown_margin_s(settings)
    watched_at = max(ledger.charged_at, renewed_at)

    def assume(rental: Rental) -> Rental:
        deadline = first_deadline(settings, max(watched_at, rental.planned_at))
        if rental.heard_at:
            deadline = watched_at + MINUTE_S * settings.lost_minutes + shutdown_margin_s(settings)
        return replace(rental, deadline=deadline)

    unknown = (rental for rental in ledger.rentals.values() if rental.deadline is None or is_outdated)
    return ledger.with_rentals(*map(assume, unknown))


def is_listed(ledger: Ledger, rental: Rental) -> bool:
    """Whether the latest attempt to list the provider's machines has succeeded, and has not missed this one."""
    return not ledger.account_status(rental.provider).trouble and not rental.absent_at
