"""Keeps the ledger's durations true when the node's clock steps, as after a start with a wrong clock. Pure.

The ledger's times are on the node's clock. Each listing compares that with the provider's clock. If their difference
has changed, the machines' times are moved by as much, so that costs and deadlines follow the provider's clock.
"""

from managers.rental.ledger import AccountStatus, Ledger, Rental
from managers.rental.typed_replace import replace
from ringrift_core.units import HOUR_S

STEP_MIN_S = 10.0  # smaller differences come from the rounding of HTTP dates, and from the provider's many servers


def follow_provider_clock(
    ledger: Ledger, provider: str, provider_time: float, requested_at: float, now: float
) -> tuple[Ledger, float]:
    """Compare the clocks. Return the corrected ledger, and by how much the node's clock has stepped ahead.

    The provider's clock showed `provider_time` at some moment between `requested_at` and `now`.
    """
    known_s = ledger.account_status(provider).clock_ahead_s
    ahead_s = now - provider_time
    if known_s is not None and requested_at - provider_time - STEP_MIN_S <= known_s <= ahead_s + STEP_MIN_S:
        return ledger, 0.0
    step_s = 0.0 if known_s is None else ahead_s - known_s
    if step_s:
        ledger = _move_times(_refund_after(ledger, requested_at - step_s), step_s, requested_at)
        # Other providers are compared anew. If only this one's clock has stepped, they would undo the correction.
        accounts = {name: replace(account, clock_ahead_s=None) for name, account in ledger.accounts.items()}
        ledger = replace(ledger, accounts=accounts)
    return ledger.with_account(provider, replace(ledger.account_status(provider), clock_ahead_s=ahead_s)), step_s


def leave_the_future(ledger: Ledger, now: float) -> Ledger:
    """Move back a ledger that was written with a later clock. Nothing would be listed or charged until that time."""
    step_s = now - ledger.updated_at
    return _move_times(ledger, step_s, now) if step_s < -STEP_MIN_S else ledger


def _refund_after(ledger: Ledger, true_now: float) -> Ledger:
    """Take back what was charged for time that has not passed, before a listing could reveal the step."""

    def refund(rental: Rental) -> Rental:
        until = rental.charged_until(ledger.charged_at)
        hours = max(0.0, until - true_now) / HOUR_S
        traffic_dollars = min(rental.traffic_dollars, hours * rental.hourly_traffic_cost)
        refundable = min(rental.estimated_dollars, rental.dollars - rental.minimum_dollars)
        dollars = max(0.0, min(refundable, hours * rental.hourly_cost(until) + traffic_dollars))
        return replace(
            rental,
            dollars=rental.dollars - dollars,
            traffic_dollars=rental.traffic_dollars - min(dollars, traffic_dollars),
            estimated_dollars=rental.estimated_dollars - dollars,
        )

    refunded = ledger.with_rentals(*map(refund, ledger.rentals.values()))
    refunded_dollars = ledger.refunded_dollars + max(0.0, ledger.spent_dollars - refunded.spent_dollars)
    return replace(refunded, refunded_dollars=refunded_dollars)


def _move_times(ledger: Ledger, step_s: float, now: float) -> Ledger:
    """Move the times of machines and accounts. Those of gains stay, because they are compared with the state's."""

    def move(at: float) -> float:
        """0 means never. A time that was taken after the step must not move into the future."""
        return at and max(1.0, min(at + step_s, max(at, now)))

    def move_rental(rental: Rental) -> Rental:
        return replace(
            rental,
            since=move(rental.since),
            planned_at=move(rental.planned_at),
            listed_at=move(rental.listed_at),
            absent_at=move(rental.absent_at),
            heard_at=move(rental.heard_at),
            worked_at=move(rental.worked_at),
            called_at=move(rental.called_at),
            gpu_idle_since=move(rental.gpu_idle_since),
            traffic=replace(rental.traffic, settled_at=move(rental.traffic.settled_at)),
            deadline=rental.deadline and max(1.0, rental.deadline + step_s),
            kept_until=0.0,  # the stop time is sent again
        )

    def move_account(account: AccountStatus) -> AccountStatus:
        return replace(
            account,
            listed_at=move(account.listed_at),
            clean_since=move(account.clean_since),
            closed_at=move(account.closed_at),
            billed_at=move(account.billed_at),
            billed_until=move(account.billed_until),
            clock_ahead_s=None if account.clock_ahead_s is None else account.clock_ahead_s + step_s,
        )

    past_machines = {
        name: replace(past, ordered_at=move(past.ordered_at), seen_at=move(past.seen_at))
        for name, past in ledger.past_machines.items()
    }
    # The time that no charge will cover now was not watched either.
    skipped_s = move(ledger.charged_at) - ledger.charged_at
    gains = ledger.gains and replace(ledger.gains, unwatched_s=max(0.0, ledger.gains.unwatched_s + skipped_s))
    return replace(
        ledger.with_rentals(*map(move_rental, ledger.rentals.values())),
        charged_at=move(ledger.charged_at),
        failed_at=move(ledger.failed_at),
        accounts={name: move_account(account) for name, account in ledger.accounts.items()},
        past_machines=past_machines,
        gains=gains,
    )
