"""Releases machines when the budget is spent, or when they are too many or too expensive. Pure.

Machines drain while there is money left for it, and are destroyed at once when there is only just enough for that. All
of them count at their full price with traffic and a reserve for unreported costs, whatever their phase.
"""

from itertools import accumulate, count

from managers.rental.cluster_view import ClusterView
from managers.rental.gain_tracking import count_allowed_machines, hourly_dollars_max
from managers.rental.ledger import STAYING, Ledger, Rental, RentalPhase
from managers.rental.ledger_updates import record_failed_start, with_phase
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import RentalSettings
from ringrift_core.units import DAY_S, HOUR_S, MINUTE_S

ENDING_PROOFS = 10  # the budget reserves this multiple of `proof_seconds` for destroying, since providers fail
RELEASE_S = 1.0  # each further machine delays the average end by this much, due to the providers' rate limits
SURPLUS_S = 1800.0  # a bottleneck must last this long, so that its measurement reflects the previous release
USEFUL_STARTS = 2  # a machine is rented only if the budget lasts for this multiple of the longest start
# The expected end is announced again when it has moved by this share of the time left, and by at least this long.
FORECAST_TOLERANCE = 0.05
FORECAST_TOLERANCE_S = 300.0
ALIVE = frozenset({RentalPhase.STARTING, RentalPhase.JOINED, RentalPhase.DRAINING})


def release_over_limits(ledger: Ledger, settings: RentalSettings, now: float) -> Ledger:
    """Drain or destroy the machines that may not stay."""
    left_s = budget_runway_s(ledger)
    ending_s = shutdown_reserve_s(settings, len(ledger.rentals))
    if ledger.end_all_at:
        return _end_all_machines(ledger, now, "all machines are being shut down")

    if ledger.end is not None:
        ledger = release_machines(ledger, list(ledger.rentals.values()), now, ledger.end.reason)

    if left_s <= ending_s + MINUTE_S * settings.drain_minutes:
        if not surplus_machines(ledger):  # or else the money may be short only because of machines that leave anyway
            ledger = replace(ledger, exhausted_budget=ledger.plan.budget_dollars)
        if left_s <= ending_s:
            return _end_all_machines(ledger, now, "the budget is used up")
        staying = [rental for rental in ledger.rentals.values() if rental.phase in STAYING]
        return release_machines(ledger, staying, now, "the budget is almost used up")

    surplus = surplus_machines(ledger)
    for rental in surplus:
        if _is_too_expensive(rental) and rental.phase in ALIVE:  # or else the same offer would be rented again
            ledger = record_failed_start(ledger, rental, now)
    return release_machines(ledger, surplus, now, "the rented machines exceed the plan's limit on number or price")


def release_unneeded(ledger: Ledger, cluster: ClusterView, now: float) -> Ledger:
    """Drain the machines that gains do not justify, and those that the cluster has long been unable to use."""
    kept_count = count_allowed_machines(ledger, cluster)
    if kept_count is None:
        return ledger
    reason = "recent gains in strength do not justify this many machines"
    staying = [rental for rental in ledger.rentals.values() if rental.phase in STAYING]

    # With no work at all, machines are released as idle instead, and may return (machine_health.py).
    surplus_since = None
    if cluster.useful_machines and cluster.useful_machines < len(staying):
        surplus_since = now if ledger.surplus_since is None else ledger.surplus_since
        if now - surplus_since >= SURPLUS_S:
            kept_count = min(kept_count, cluster.useful_machines)
            reason = cluster.limit_reason
            surplus_since = None
    ledger = replace(ledger, surplus_since=surplus_since)

    # Keep the machines that are testing a net, then those that are training one, and then the joined and oldest ones.
    importance = {name: node.is_testing + node.is_busy for name, node in cluster.nodes.items()}
    staying.sort(key=lambda rental: (-importance.get(rental.node_name, 0), *_seniority(rental)))
    return release_machines(ledger, staying[kept_count:], now, reason)


def shutdown_reserve_s(settings: RentalSettings, machines: int) -> float:
    """For how long the money must still last when this many machines begin to be destroyed."""
    return ENDING_PROOFS * settings.proof_seconds + RELEASE_S * max(0, machines - 1)


def first_lifetime_s(settings: RentalSettings) -> float:
    """How long a new machine runs without a renewal: its start, and time to renew it or to read why it has failed."""
    reaction_minutes = max(1.0, min(settings.start_minutes, settings.lost_minutes) / 2)
    return MINUTE_S * (settings.start_minutes + reaction_minutes)


def order_runway_s(settings: RentalSettings, machines: int) -> float:
    """For how long the money must last when a machine is rented."""
    start_s = max(MINUTE_S * USEFUL_STARTS * settings.start_minutes, first_lifetime_s(settings))
    return start_s + MINUTE_S * settings.drain_minutes + shutdown_reserve_s(settings, machines)


def budget_runway_s(ledger: Ledger) -> float:
    """Return the seconds for which the budget surely lasts, although bills are late."""
    rate = ledger.budgeted_hourly_cost
    return ledger.spendable_dollars / rate * HOUR_S if rate else float("inf")


def expected_runway_s(ledger: Ledger) -> float:
    """Return the seconds until the budget is used up, if the bill shows nothing that the ledger lacks."""
    rate = ledger.running_hourly_price + ledger.hourly_traffic_cost
    return ledger.unspent_dollars / rate * HOUR_S if rate else float("inf")


def forecast_end(ledger: Ledger, announced_at: float, now: float) -> float:
    """Return when the budget will be spent, or 0 if not within a day. Keeps `announced_at` if it is close."""
    rate = ledger.running_hourly_price + ledger.hourly_traffic_cost
    left_s = ledger.spendable_dollars / rate * HOUR_S if rate else float("inf")
    if left_s > DAY_S:
        return 0.0
    tolerance_s = max(FORECAST_TOLERANCE_S, FORECAST_TOLERANCE * left_s)
    return announced_at if abs(now + left_s - announced_at) <= tolerance_s else now + left_s


def surplus_machines(ledger: Ledger) -> list[Rental]:
    """The machines to return so that the rest fit the plan: too expensive ones, then the newest."""
    plan = ledger.plan
    staying = [rental for rental in ledger.rentals.values() if rental.phase in STAYING]
    surplus = [rental for rental in staying if _is_too_expensive(rental)]
    affordable = [rental for rental in staying if not _is_too_expensive(rental)]

    # Keep the joined and oldest machines, as far as the limits on their number and total price allow.
    affordable.sort(key=_seniority)
    rates = accumulate(rental.running_hourly_price for rental in affordable[: plan.max_nodes])
    limits = (min(plan.max_dollars_per_hour, hourly_dollars_max(ledger, machines)) for machines in count(1))
    kept_count = sum(not exceeds_limit(rate, limit) for rate, limit in zip(rates, limits, strict=False))
    return [*surplus, *reversed(affordable[kept_count:])]


def exceeds_limit(dollars: float, limit: float) -> bool:
    """Whether a sum of prices is above a limit by more than its rounding error."""
    return dollars > limit + 1e-9


def _seniority(rental: Rental) -> tuple[bool, float]:
    """A sort key that puts joined machines first, and among them the oldest."""
    return rental.phase is not RentalPhase.JOINED, rental.planned_at


def _is_too_expensive(rental: Rental) -> bool:
    return 0 < rental.dollars_per_hour_max < rental.running_hourly_price


def release_machines(ledger: Ledger, rentals: list[Rental], now: float, reason: str) -> Ledger:
    """Drain machines that work, and end those that have not begun."""
    next_phases = {RentalPhase.JOINED: RentalPhase.DRAINING, RentalPhase.STARTING: RentalPhase.ENDING}
    return ledger.with_rentals(
        *(
            with_phase(rental, next_phases[rental.phase], now, reason)
            for rental in rentals
            if rental.phase in next_phases
        )
    )


def _end_all_machines(ledger: Ledger, now: float, reason: str) -> Ledger:
    alive = (rental for rental in ledger.rentals.values() if rental.phase in ALIVE)
    return ledger.with_rentals(*(with_phase(rental, RentalPhase.ENDING, now, reason) for rental in alive))
