"""Applies a provider's bill to the ledger (docs/design/rental.md, "The bill"). Pure.

Bills are late, so a machine counts with the larger of its bill and the ledger's estimate. Once it has been gone for
long enough and nothing is rented, its bill replaces the estimate.
"""

from collections.abc import Sequence
from math import exp

from managers.rental.ledger import Ledger, PastMachine, Rental, RentalPhase
from managers.rental.ledger_updates import accrue_running_costs, penalize_hosts, with_phase
from managers.rental.limits import ALIVE
from managers.rental.machine_health import FAULT_FAILURES
from managers.rental.provider import MachineCharge
from managers.rental.traffic_costs import SMOOTHING_S
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.units import DAY_S, HOUR_S

IDLE_READING_S = 300.0  # time between two readings of a bill that is not expected to change
FINAL_LAGS = 2  # a machine's bill is complete this multiple of `lag_seconds` after it was gone
REMEMBERED_S = 3 * DAY_S  # for this long, a late charge is matched to its machine
# A host is faulty if it has billed this much, and this share, beyond its price and its counters.
EXCESS_DOLLARS_MAX = 0.5
EXCESS_SHARE_MAX = 0.1


def is_bill_due(ledger: Ledger, provider: str, settings: RentalSettings, now: float) -> bool:
    """Whether to read a provider's bill. A dry run reads none."""
    is_open = bool(_list_open_order_times(ledger, provider))
    if not (is_open or ledger.past_machines or ledger.earlier_fleets or ledger.plan.budget_dollars):
        return False
    return now - ledger.account_status(provider).billed_at >= (settings.proof_seconds if is_open else IDLE_READING_S)


def choose_bill_period(ledger: Ledger, provider: str, now: float) -> tuple[float, float]:
    """Return the period, on the provider's clock, that has every charge which may be new. Bills go by whole days."""
    account = ledger.account_status(provider)
    earliest = min(
        [account.billed_at or now, *_list_open_order_times(ledger, provider), *ledger.earlier_fleets.values()]
    )
    return max(0.0, account.provider_time(earliest) - DAY_S), account.provider_time(now) + DAY_S


def record_bill_error(ledger: Ledger, provider: str, reason: str) -> Ledger:
    """Record that a provider's bill could not be read."""
    return ledger.with_account(provider, replace(ledger.account_status(provider), bill_error=reason))


def apply_bill(ledger: Ledger, provider: str, charges: Sequence[MachineCharge], now: float, lag_s: float) -> Ledger:
    """Count what a provider has charged. Its bill may lack the last `lag_s`, and includes other people's machines."""
    ledger = accrue_running_costs(ledger, now)
    account = ledger.account_status(provider)
    unmatched = {charge.machine_id: charge for charge in charges}
    ids_by_name = {charge.name: charge.machine_id for charge in charges if charge.name}

    def take_charge(name: str, machine_id: str) -> MachineCharge | None:
        return unmatched.pop(machine_id or ids_by_name.get(name, ""), None)

    rentals = [
        _raise_to_bill(rental, charge, now - account.billed_at)
        for rental in ledger.rentals.values()
        if rental.provider == provider and (charge := take_charge(rental.name, rental.machine_id))
    ]
    ledger = _end_overbilled(ledger.with_rentals(*rentals), rentals, now)

    corrected = {}
    for name, past in ledger.past_machines.items():
        if past.provider == provider:
            # While machines are rented, a refund would be spent at once, although a provider may be later than it says.
            settling_s = DAY_S if ledger.rentals else FINAL_LAGS * lag_s
            is_complete = account.listed_at - past.seen_at >= settling_s
            charge = take_charge(name, past.machine_id)
            if charge is None and not past.machine_id and ids_by_name:  # its order never took effect
                charge = MachineCharge(machine_id="", dollars=0.0)
            corrected[name] = _correct_past_machine(past, charge, is_complete=is_complete)
    ledger = _replace_past_machines(ledger, corrected)
    ledger = _add_unknown_machines(ledger, provider, list(unmatched.values()), now)

    account = replace(account, billed_at=now, billed_until=max(0.0, now - lag_s), bill_error="")
    return _forget_settled(ledger.with_account(provider, account), now)


def _list_open_order_times(ledger: Ledger, provider: str) -> list[float]:
    """When the machines were ordered whose bill may still grow."""
    times = [rental.planned_at for rental in ledger.rentals.values() if rental.provider == provider]
    past_machines = (past for past in ledger.past_machines.values() if past.provider == provider)
    return times + [past.ordered_at for past in past_machines if not past.is_final]


def _raise_to_bill(rental: Rental, charge: MachineCharge, elapsed_s: float) -> Rental:
    """Add what a machine's bill has beyond the ledger, and update the moving average of that excess."""
    excess = max(0.0, charge.dollars - rental.dollars)
    earlier_rate = rental.excess_dollars_per_hour * exp(-max(0.0, elapsed_s) / SMOOTHING_S)
    return replace(
        rental,
        dollars=rental.dollars + excess,
        billed_dollars=charge.dollars,
        excess_dollars=rental.excess_dollars + excess,
        excess_dollars_per_hour=earlier_rate + excess * HOUR_S / max(SMOOTHING_S, elapsed_s),
    )


def _end_overbilled(ledger: Ledger, rentals: Sequence[Rental], now: float) -> Ledger:
    reason = "its host has billed {:.2f} dollars more than its price and its reported traffic explain"
    faulty = [
        with_phase(rental, RentalPhase.ENDING, now, reason.format(rental.excess_dollars))
        for rental in rentals
        if rental.phase in ALIVE and rental.excess_dollars > EXCESS_DOLLARS_MAX + EXCESS_SHARE_MAX * rental.dollars
    ]
    return penalize_hosts(ledger.with_rentals(*faulty), faulty, now, FAULT_FAILURES)


def _correct_past_machine(past: PastMachine, charge: MachineCharge | None, *, is_complete: bool) -> PastMachine:
    """A machine that the bill lacks keeps its estimate. A final amount can still rise, after a late charge."""
    if charge is None:
        return replace(past, is_final=True) if is_complete else past
    if is_complete and not past.is_final:
        dollars = max(charge.dollars, past.minimum_dollars)
        return replace(
            past, dollars=dollars, traffic_dollars=charge.traffic_dollars, estimated_dollars=0, is_final=True
        )
    if charge.dollars > past.dollars:
        return replace(past, dollars=charge.dollars, traffic_dollars=charge.traffic_dollars)
    return past


def _replace_past_machines(ledger: Ledger, corrected: dict[str, PastMachine]) -> Ledger:
    """Store corrected machines, and move the totals by as much."""
    kinds = dict(ledger.past_kinds)
    dollars = ledger.past_dollars
    traffic_dollars = ledger.past_traffic_dollars
    estimated_dollars = ledger.past_estimated_dollars
    refunded_dollars = ledger.refunded_dollars
    for name, past in corrected.items():
        before = ledger.past_machines[name]
        change = past.dollars - before.dollars
        dollars += change
        traffic_dollars += past.traffic_dollars - before.traffic_dollars
        estimated_dollars += past.estimated_dollars - before.estimated_dollars
        refunded_dollars += max(0.0, -change)
        if change and past.kind in kinds:
            kinds[past.kind] = replace(kinds[past.kind], dollars=max(0.0, kinds[past.kind].dollars + change))
    return replace(
        ledger,
        past_machines=ledger.past_machines | corrected,
        past_kinds=kinds,
        past_dollars=max(0.0, dollars),
        past_traffic_dollars=max(0.0, traffic_dollars),
        past_estimated_dollars=max(0.0, round(estimated_dollars, 9)),  # any remainder would mark the total as estimated
        refunded_dollars=refunded_dollars,
    )


def _add_unknown_machines(ledger: Ledger, provider: str, charges: Sequence[MachineCharge], now: float) -> Ledger:
    """Count machines with this cluster's names that were gone before any listing, as after the loss of a renter."""
    account = ledger.account_status(provider)
    counted_until = account.provider_time(account.billed_at) - DAY_S  # older ones were on the previous bill
    prefixes = (ledger.name_prefix, *ledger.earlier_prefixes)
    unknown = {
        f"{charge.name}.{charge.machine_id}": PastMachine(
            provider=provider,
            machine_id=charge.machine_id,
            ordered_at=account.billed_at or now,
            seen_at=now,
            dollars=charge.dollars,
            minimum_dollars=charge.dollars,  # a later bill may begin on a later day
            traffic_dollars=charge.traffic_dollars,
        )
        for charge in charges
        if charge.name.startswith(prefixes) and charge.until >= counted_until
    }
    dollars = sum(past.dollars for past in unknown.values())
    traffic_dollars = sum(past.traffic_dollars for past in unknown.values())
    if not account.billed_at:  # the totals may include machines that the ledger does not name
        unnamed_dollars = ledger.past_dollars - sum(past.dollars for past in ledger.past_machines.values())
        dollars = max(0.0, dollars - max(0.0, unnamed_dollars))
        traffic_dollars = min(traffic_dollars, dollars)
    return replace(
        ledger,
        past_machines=ledger.past_machines | unknown,
        past_dollars=ledger.past_dollars + dollars,
        past_traffic_dollars=ledger.past_traffic_dollars + traffic_dollars,
    )


def _forget_settled(ledger: Ledger, now: float) -> Ledger:
    """Drop the machines that no bill will name again, and the earlier fleets of which nothing is left."""
    past_machines = {
        name: past
        for name, past in ledger.past_machines.items()
        if not past.is_final or ledger.account_status(past.provider).billed_at - past.seen_at < REMEMBERED_S
    }
    is_settled = not ledger.rentals and all(past.is_final for past in past_machines.values())
    fleets = {fleet: at for fleet, at in ledger.earlier_fleets.items() if not is_settled or now - at < DAY_S}
    return replace(ledger, past_machines=past_machines, earlier_fleets=fleets)
