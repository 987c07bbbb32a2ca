"""CostReport: what is rented, what it costs, and the results per dollar, for people. Pure."""

from collections.abc import Iterable, Sequence
from typing import Annotated, Self

from pydantic import Field, model_validator

from managers.rental.auto_scaling import MatchedOffer
from managers.rental.ledger import HOUR_S, Dollars, Ledger, MachineTypeStats, RentalPhase
from managers.rental.limits import budget_runway_s
from managers.state.records.base import Count, Elo, Name, StateRecord, Text
from ringrift_core.config.rental_section import MachineRequest, RentalPlan, check_provider_limits

DAY_H = 24


class MachineCosts(StateRecord):
    """One rented machine."""

    name: Name
    node: Name
    provider: Name
    kind: Text
    phase: RentalPhase
    dollars_per_hour: Dollars
    dollars: Dollars  # so far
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

    node: Name | None = None  # that rents; null: none does
    plan: RentalPlan = RentalPlan()
    dollars: Dollars = 0.0  # spent so far
    dollars_per_hour: Dollars = 0.0
    dollars_per_day: Dollars = 0.0
    lasts_h: float | None = None  # until the budget is used up; null: nothing is rented
    machines: tuple[MachineCosts, ...] = ()
    kinds: tuple[MachineTypeCosts, ...] = ()
    waits: Text = ""  # why no more machines are rented
    would_rent: tuple[Text, ...] = ()  # if there were a budget
    troubles: tuple[Text, ...] = ()  # with providers
    nothing_left: bool = False  # lists of all providers have proven that this cluster has no machine
    traffic_dollars: Dollars = 0.0  # the part of `dollars` that is for traffic
    traffic_dollars_per_hour: Dollars = 0.0  # estimated; on top of `dollars_per_hour`
    useful_nodes: Count | None = None  # how many of the plan's machines the cluster can use now; null: not known


class BudgetChangeRequest(StateRecord):
    """How much may be spent, and on which machines; what is left out stays as it is."""

    budget_dollars: Dollars | None = None  # for everything that this cluster has ever rented
    max_dollars_per_hour: Dollars | None = None
    max_nodes: Count | None = None
    machines: tuple[MachineRequest, ...] | None = None
    end_all: bool = False  # destroy all machines now; a budget allows new ones

    @model_validator(mode="after")
    def _check_provider_limits(self) -> Self:
        check_provider_limits(self.machines or ())
        return self


def is_all_destroyed(ledger: Ledger, providers: Iterable[str], proof_s: float) -> bool:
    """Whether lists of all providers have proven that this cluster has no machine."""
    accounts = [ledger.account_status(it) for it in providers]
    return not ledger.rentals and all(
        it.clean_since and it.listed_at - max(it.clean_since, ledger.trusted_from) >= proof_s for it in accounts
    )


def apply_budget_request(ledger: Ledger, request: BudgetChangeRequest, now: float) -> Ledger:
    """The ledger after a user's request."""
    changes = {name: value for name in RentalPlan.model_fields if (value := getattr(request, name)) is not None}
    plan = RentalPlan.model_validate({**dict(ledger.plan), **changes})
    end_all_at = now if request.end_all else 0.0
    return ledger.model_copy(update={"plan": plan, "end_all_at": end_all_at, "exhausted_budget": 0.0})


def build_cost_report(
    ledger: Ledger, waits: str, would_rent: Sequence[MatchedOffer], now: float, *, nothing_left: bool
) -> CostReport:
    """Everything that people want to know of a ledger."""
    rate = sum(it.hourly_cost(now) for it in ledger.rentals.values())
    lasts_s = budget_runway_s(ledger)
    machines = (
        MachineCosts(
            name=it.name, node=it.node_name, provider=it.provider, kind=it.kind, phase=it.phase,
            dollars_per_hour=it.hourly_cost(now), dollars=it.dollars, games=it.games, why=it.why,
        )
        for it in ledger.rentals.values()
    )  # fmt: skip
    texts = (f"{it.offer.gpu or 'no GPU'} at {it.offer.provider}: {it.price:.3f} dollars per hour" for it in would_rent)
    errors = (f"{name}: {it.trouble or it.closed}" for name, it in ledger.accounts.items() if it.trouble or it.closed)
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
    games = sum(it.games for it in kinds.values())
    gained = ledger.elo - (ledger.elo if ledger.elo_before is None else ledger.elo_before)

    def row(kind: str, it: MachineTypeStats) -> MachineTypeCosts:
        has_cost = it.dollars > 0
        return MachineTypeCosts(
            kind=kind, hours=it.hours, dollars=it.dollars, games=it.games,
            games_per_dollar=it.games / it.dollars if has_cost else None,
            elo_per_dollar=gained * it.games / games / it.dollars if has_cost and games else None,
        )  # fmt: skip

    return tuple(row(kind, it) for kind, it in kinds.items())
