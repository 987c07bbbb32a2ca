"""CostReport: what is rented, what it costs, and the results per dollar, for people. Pure."""

from collections.abc import Iterable, Sequence
from typing import Annotated

from pydantic import Field

from managers.rental.ledger import HOUR_S, Dollars, Ledger, MachineTypeStats, RentalPhase
from managers.rental.limits import budget_runway_s
from managers.rental.offer_ranking import MatchedOffer
from managers.state.records.base import Count, Elo, Name, StateRecord, Text
from ringrift_core.config.rental_section import MachineRequest, RentalPlan

DAY_H = 24


class MachineCosts(StateRecord):
    """One rented machine."""

    name: Name
    node: Name
    provider: Name
    kind: Text
    phase: RentalPhase
    dollars_per_hour: Dollars
    dollars: Dollars  # spent on this machine so far
    games: Count
    why: Text = ""  # why it is being released


class MachineTypeCosts(StateRecord):
    """What machines of one kind have done for their money; null: not known yet."""

    kind: Text
    hours: Annotated[float, Field(ge=0)]
    dollars: Dollars
    games: Count
    games_per_dollar: float | None
    elo_per_dollar: Elo | None  # their share of what the champions have gained, by games


class CostReport(StateRecord):
    """What the cluster rents."""

    node: Name | None = None  # the node that rents, or null if none does
    plan: RentalPlan = RentalPlan()
    dollars: Dollars = 0.0  # spent so far
    dollars_per_hour: Dollars = 0.0
    dollars_per_day: Dollars = 0.0
    lasts_h: float | None = None  # hours until the budget is used up, or null if nothing is rented
    machines: tuple[MachineCosts, ...] = ()
    kinds: tuple[MachineTypeCosts, ...] = ()
    waits: Text = ""  # why no more machines are rented
    would_rent: tuple[Text, ...] = ()  # the offers that would be rented if there were a budget
    troubles: tuple[Text, ...] = ()  # errors from providers
    nothing_left: bool = False  # lists of all providers have proven that this cluster has no machine
    traffic_dollars: Dollars = 0.0  # the part of `dollars` that is for traffic
    traffic_dollars_per_hour: Dollars = 0.0  # estimated; on top of `dollars_per_hour`
    useful_nodes: Count | None = None  # how many of the plan's machines the cluster can use now; null: not known


class BudgetChangeRequest(StateRecord):
    """How much may be spent, and on which machines; plan fields that are left out stay as they are."""

    budget_dollars: Dollars | None = None  # for everything that this cluster has ever rented
    max_dollars_per_hour: Dollars | None = None
    max_nodes: Count | None = None
    machines: tuple[MachineRequest, ...] | None = None
    end_all: bool = False  # destroy all machines now; any later request without it resumes renting


def is_all_destroyed(ledger: Ledger, providers: Iterable[str], proof_s: float) -> bool:
    """Whether lists of all providers have proven that this cluster has no machine."""
    accounts = [ledger.account_status(provider) for provider in providers]
    return not ledger.rentals and all(
        account.clean_since and account.listed_at - max(account.clean_since, ledger.trusted_from) >= proof_s
        for account in accounts
    )


def apply_budget_request(ledger: Ledger, request: BudgetChangeRequest, now: float) -> Ledger:
    """Apply a user's change of the plan, or their order to destroy all machines.

    Every request without `end_all` lifts an earlier such order. This is how `rent FILE` resumes renting.
    """
    changes = {name: value for name, value in request if name in RentalPlan.model_fields and value is not None}
    plan = RentalPlan.model_validate({**dict(ledger.plan), **changes})
    end_all_at = now if request.end_all else 0.0
    return ledger.model_copy(update={"plan": plan, "end_all_at": end_all_at}).with_renting_resumed()


def build_cost_report(
    ledger: Ledger, waits: str, would_rent: Sequence[MatchedOffer], now: float, *, nothing_left: bool
) -> CostReport:
    """Summarize a ledger's machines, costs and provider errors."""
    rate = sum(rental.hourly_cost(now) for rental in ledger.rentals.values())
    lasts_s = budget_runway_s(ledger)
    machines = (
        MachineCosts(
            name=rental.name,
            node=rental.node_name,
            provider=rental.provider,
            kind=rental.kind,
            phase=rental.phase,
            dollars_per_hour=rental.hourly_cost(now),
            dollars=rental.dollars,
            games=rental.games,
            why=rental.why,
        )
        for rental in ledger.rentals.values()
    )
    texts = (
        f"{choice.offer.gpu or 'no GPU'} at {choice.offer.provider}: {choice.price:.3f} dollars per hour"
        for choice in would_rent
    )
    errors = (
        f"{name}: {account.trouble or account.closed}"
        for name, account in ledger.accounts.items()
        if account.trouble or account.closed
    )
    return CostReport(
        node=ledger.node,
        plan=ledger.plan,
        dollars=ledger.spent_dollars,
        dollars_per_hour=rate,
        dollars_per_day=DAY_H * rate,
        lasts_h=lasts_s / HOUR_S if ledger.rentals else None,
        machines=tuple(machines),
        kinds=_costs_by_machine_type(ledger),
        waits=waits,
        would_rent=tuple(texts),
        troubles=tuple(errors),
        nothing_left=nothing_left,
        traffic_dollars=ledger.traffic_dollars,
        traffic_dollars_per_hour=sum(rental.hourly_traffic_cost for rental in ledger.rentals.values()),
    )


def _costs_by_machine_type(ledger: Ledger) -> tuple[MachineTypeCosts, ...]:
    """The kinds of machines, with their shares of the Elo that was gained while machines were rented."""
    kinds = ledger.stats_by_type
    games = sum(stats.games for stats in kinds.values())
    elo_gain = 0.0 if ledger.elo_before is None else ledger.elo - ledger.elo_before

    def build_row(kind: str, stats: MachineTypeStats) -> MachineTypeCosts:
        has_cost = stats.dollars > 0
        return MachineTypeCosts(
            kind=kind,
            hours=stats.hours,
            dollars=stats.dollars,
            games=stats.games,
            games_per_dollar=stats.games / stats.dollars if has_cost else None,
            elo_per_dollar=elo_gain * stats.games / games / stats.dollars if has_cost and games else None,
        )

    return tuple(build_row(kind, stats) for kind, stats in kinds.items())
