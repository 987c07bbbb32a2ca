"""CostReport: what is rented, what it costs, and the results per dollar, for people. Pure."""

from collections.abc import Iterable, Sequence
from typing import Annotated, Self

from pydantic import Field, model_validator

from managers.rental.auto_scaling import explain_missing_bill
from managers.rental.ledger import (
    BudgetAllowance,
    Dollars,
    FailureReport,
    Ledger,
    MachineTypeStats,
    RentalEnd,
    RentalPhase,
)
from managers.rental.ledger_updates import accrue_running_costs, estimate_current_costs
from managers.rental.limits import expected_runway_s
from managers.rental.offer_ranking import MatchedOffer
from managers.rental.plan_edits import ALLOWANCE_DOLLARS_MAX, end_all_fleets, grant_allowance
from managers.rental.proof.records import ProviderProof
from managers.rental.typed_replace import replace
from managers.state.records.base import Count, Elo, Name, StateRecord, Text, Time
from ringrift_core.config.rental_section import MachineRequest, RentalPlan
from ringrift_core.errors import PreconditionError
from ringrift_core.units import HOUR_S

DAY_H = 24
TRIAL_WHILE_RENTING = "a trial cannot begin while machines are rented; destroy them first"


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


class JoinRoute(StateRecord):
    """How new machines reach the cluster."""

    addresses: tuple[Text, ...] = ()  # the voters' addresses that they can call
    uses_tunnels: bool = False  # the renting node calls them over SSH, and offers itself there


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
    unspent_dollars: Dollars = 0.0
    allowance: BudgetAllowance | None = None  # the latest `rent --budget`
    end: RentalEnd | None = None  # why renting has ended before the budget was spent
    proofs: dict[str, ProviderProof] = Field(default_factory=dict)  # by provider
    is_trial: bool = False  # renting ends after those steps
    is_exhausted: bool = False  # renting has ended because only the budget's reserve is left
    end_all: bool = False  # a user has asked to destroy all machines, so none is rented
    end_all_lifted: bool = False  # the request that this report responds to has cancelled an earlier `end_all`
    providers: tuple[Name, ...] | None = None  # the providers for which the node has an API key; null: not known
    join_problem: Text = ""  # why a new machine could not join
    stored_at: Time | None = None  # if no node is running, the time at which its stored ledger was last updated
    estimated_dollars: Dollars = 0.0  # the part of `dollars` for unwatched machines, charged until their deadline
    failure_reports: tuple[FailureReport, ...] = ()  # of the latest machines that did not work
    name_prefix: Name | None = None  # how the names of this cluster's machines begin; null: not known
    other_machines: tuple[Text, ...] = ()  # what other RingRift clusters have rented with the same accounts
    is_listing_failing: bool = False  # the machines of some provider cannot be listed, as with a revoked key
    join_route: JoinRoute | None = None  # null: not known


class BudgetChangeRequest(StateRecord):
    """How much may be spent, and on which machines; plan fields that are left out stay as they are."""

    budget_dollars: Dollars | None = None  # for everything that this cluster has ever rented
    max_dollars_per_hour: Dollars | None = None
    max_nodes: Count | None = None
    machines: tuple[MachineRequest, ...] | None = None
    end_all: bool = False  # destroy all machines now; any later request without it resumes renting
    # Allows this much more spending from now, and chooses the machines and limits that no user has set.
    allow_dollars: Annotated[float, Field(gt=0, le=ALLOWANCE_DOLLARS_MAX)] | None = None
    request_id: Name | None = None  # required with `allow_dollars`, so that a retry does not renew the amount
    trial: bool = False  # spend `allow_dollars` only on a new proof with two machines, then end renting

    @model_validator(mode="after")
    def _check_allowance(self) -> Self:
        if (self.allow_dollars is None) != (self.request_id is None):
            raise ValueError("allow_dollars and request_id must be sent together; use any unique text as the id")
        if self.allow_dollars is not None and (self.budget_dollars is not None or self.end_all):
            raise ValueError("allow_dollars cannot be combined with budget_dollars or end_all")
        if self.trial and self.allow_dollars is None:
            raise ValueError("trial needs allow_dollars")
        return self


def is_all_destroyed(ledger: Ledger, providers: Iterable[str], proof_s: float) -> bool:
    """Whether lists of all providers have proven that this cluster has no machine."""
    accounts = [ledger.account_status(provider) for provider in providers]
    return not ledger.rentals and all(
        account.clean_since and account.listed_at - max(account.clean_since, ledger.trusted_from) >= proof_s
        for account in accounts
    )


def apply_budget_request(
    ledger: Ledger, request: BudgetChangeRequest, now: float, providers: Iterable[str] = ()
) -> Ledger:
    """Apply a user's change of the plan, or their order to destroy all machines.

    Every request without `end_all` lifts an earlier such order. This is how `rent FILE` resumes renting.
    For `allow_dollars`, machines are chosen at `providers`.
    """
    if request.allow_dollars is not None:
        if ledger.allowance is not None and ledger.allowance.request_id == request.request_id:
            return ledger
        if request.trial and ledger.rentals:
            raise PreconditionError(TRIAL_WHILE_RENTING)
        ledger = accrue_running_costs(ledger, now)
        ledger = grant_allowance(ledger, request.allow_dollars, providers, now, request.request_id)

    changes = {name: value for name, value in request if name in RentalPlan.model_fields and value is not None}
    plan = RentalPlan.model_validate({**dict(ledger.plan), **changes})
    if request.end_all:
        return end_all_fleets(replace(ledger, plan=plan), now)
    ledger = replace(ledger, plan=plan, end_all_at=0.0).with_renting_resumed()
    return replace(ledger, is_trial=True, proofs={}) if request.trial else ledger


def build_cost_report(
    ledger: Ledger, waits: str, would_rent: Sequence[MatchedOffer], now: float, *, nothing_left: bool
) -> CostReport:
    """Summarize a ledger's machines, costs and provider errors."""
    rate = sum(rental.hourly_cost(now) for rental in ledger.rentals.values())
    lasts_s = expected_runway_s(ledger)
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
        f"{name}: {error}"
        for name, account in ledger.accounts.items()
        if (error := account.trouble or account.closed or explain_missing_bill(ledger, name, now))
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
        unspent_dollars=ledger.unspent_dollars,
        allowance=ledger.allowance,
        end=ledger.end,
        proofs=ledger.proofs,
        is_trial=ledger.is_trial,
        is_exhausted=ledger.is_exhausted,
        end_all=bool(ledger.end_all_at),
        estimated_dollars=ledger.estimated_dollars,
        failure_reports=ledger.failure_reports,
        name_prefix=ledger.name_prefix,
        other_machines=tuple(name for account in ledger.accounts.values() for name in account.other_machines),
        is_listing_failing=any(account.trouble for account in ledger.accounts.values()),
        traffic_dollars=ledger.traffic_dollars,
        traffic_dollars_per_hour=sum(rental.hourly_traffic_cost for rental in ledger.rentals.values()),
    )


def build_stored_cost_report(ledger: Ledger, now: float = 0.0) -> CostReport:
    """Summarize the ledger of a node that is not running, with an estimate of what it has missed until `now`."""
    current = estimate_current_costs(ledger, now, has_renter=False)
    costs = build_cost_report(current, "", (), current.charged_at, nothing_left=False)
    return replace(costs, stored_at=ledger.updated_at)


def explain_rental_end(costs: CostReport) -> str | None:
    """Return why renting has ended, or None if it has not."""
    if costs.end is not None:
        return costs.end.reason
    if costs.is_exhausted:
        return "the budget is used up, except for its reserve"
    return "the shutdown of all machines was requested" if costs.end_all else None


def _costs_by_machine_type(ledger: Ledger) -> tuple[MachineTypeCosts, ...]:
    """The kinds of machines, with their shares of the Elo that was gained while machines were rented."""
    kinds = ledger.stats_by_type
    games = sum(stats.games for stats in kinds.values())

    def build_row(kind: str, stats: MachineTypeStats) -> MachineTypeCosts:
        has_cost = stats.dollars > 0
        return MachineTypeCosts(
            kind=kind,
            hours=stats.hours,
            dollars=stats.dollars,
            games=stats.games,
            games_per_dollar=stats.games / stats.dollars if has_cost else None,
            elo_per_dollar=ledger.rented_elo * stats.games / games / stats.dollars if has_cost and games else None,
        )

    return tuple(build_row(kind, stats) for kind, stats in kinds.items())
