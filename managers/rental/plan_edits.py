"""Decides how a node's settings and `rent --budget` change the rental plan in force. Pure.

`Ledger.settings_plan` has the values that were last taken from settings. A value that differs from it in the settings
has been edited; one that differs from it in the plan in force has been set by an admin.
"""

from collections.abc import Iterable, Mapping
from math import ceil

from managers.rental.gain_tracking import FIRST_MACHINES
from managers.rental.ledger import BudgetAllowance, Ledger, RentalEndCause
from managers.rental.typed_replace import replace
from ringrift_core.config.rental_section import MachineRequest, RentalPlan
from ringrift_core.config.settings_catalog import format_yaml_value

# The plan lets a fleet spend a budget in this time. The spending rule is slower, unless `rental.follow_gains` is off.
FULL_FLEET_H = 5.0
ALLOWANCE_DOLLARS_MAX = 1_000_000
CHOSEN_GPUS = ("RTX 3090", "RTX 4090", "RTX 5090")  # small nets cannot use what data center GPUs charge more for
CHOSEN_CORES = 8  # a GPU needs four; with no more, the matches of large boards fall hours behind their training
CHOSEN_DISK_GB = 50  # holds the installation and the default quotas for shards and nets; twelve games fill 20 GB
MACHINE_DOLLARS_PER_HOUR_MAX = 1.0
CHEAP_MACHINE_DOLLARS_PER_HOUR = 0.2  # the limit on machines lets a fleet at this price reach the hourly limit
CHOSEN_MACHINES_MAX = 300  # a larger cluster needs a leader with a free core (docs/design/deciders.md)


def plan_for_budget(dollars: float, providers: Iterable[str], spent_dollars: float = 0.0) -> RentalPlan:
    """Choose machine types and limits with which `dollars` more can be spent in a night at these providers."""
    hourly_limit = max(dollars / FULL_FLEET_H, FIRST_MACHINES * MACHINE_DOLLARS_PER_HOUR_MAX)
    hourly_limit = min(hourly_limit, CHOSEN_MACHINES_MAX * MACHINE_DOLLARS_PER_HOUR_MAX)
    requirements = {"max_dollars_per_hour": MACHINE_DOLLARS_PER_HOUR_MAX, "min_cores_per_gpu": CHOSEN_CORES}
    machines = [
        MachineRequest.model_validate({"provider": provider, "gpu": gpu, "disk_gb": CHOSEN_DISK_GB, **requirements})
        for provider in providers
        for gpu in CHOSEN_GPUS
    ]
    return RentalPlan(
        machines=tuple(machines),
        max_nodes=min(ceil(hourly_limit / CHEAP_MACHINE_DOLLARS_PER_HOUR), CHOSEN_MACHINES_MAX),
        max_dollars_per_hour=hourly_limit,
        budget_dollars=spent_dollars + dollars,
    )


def grant_allowance(
    ledger: Ledger, dollars: float, providers: Iterable[str], now: float, request_id: str | None = None
) -> Ledger:
    """Set the rest of the budget to `dollars`, and resume renting. The ledger must be charged up to `now`.

    Machine types and limits follow from the amount, except for those that a user has set.
    """
    chosen_plan = plan_for_budget(dollars, providers, ledger.spent_dollars)
    earlier_plan = RentalPlan() if ledger.allowance is None else ledger.allowance.chosen_plan
    user_values = {name: value for name, value in ledger.plan if value != getattr(earlier_plan, name)}
    user_values.pop("budget_dollars", None)

    allowance = BudgetAllowance(
        dollars=dollars, at=now, spent_before=ledger.spent_dollars, request_id=request_id, chosen_plan=chosen_plan
    )
    plan = _merge_plan(chosen_plan, user_values)
    ledger = _forbid_refunds(ledger)
    return replace(ledger, plan=plan, allowance=allowance, end_all_at=0.0, failure_reports=()).with_renting_resumed()


def _forbid_refunds(ledger: Ledger) -> Ledger:
    """Keep bills from lowering what was spent so far, since that would add to a new allowance."""
    rentals = (replace(rental, minimum_dollars=rental.dollars) for rental in ledger.rentals.values())
    past_machines = {name: replace(past, minimum_dollars=past.dollars) for name, past in ledger.past_machines.items()}
    return replace(ledger.with_rentals(*rentals), past_machines=past_machines)


def is_budget_restart(ledger: Ledger, dollars: float) -> bool:
    """Whether a start with `--budget` repeats an earlier command, as a service does after a crash or a reboot."""
    is_latest_allowance = ledger.allowance is not None and ledger.allowance.dollars == dollars
    return not ledger.is_closed and (dollars == ledger.start_budget or is_latest_allowance)


def apply_budget_at_start(
    ledger: Ledger, dollars: float, plan: RentalPlan, providers: Iterable[str], now: float
) -> Ledger:
    """Apply `rent --budget` to the node that it starts. A restart neither renews the budget nor resumes renting.

    `plan` comes from the node's settings, and must not mention a budget. The ledger must be charged up to `now`.
    """
    if is_budget_restart(ledger, dollars):
        ledger = _take_values(ledger, plan, find_plan_differences(plan, ledger.settings_plan))
    else:
        ledger = grant_allowance(ledger, dollars, providers, now)
        ledger = _take_values(ledger, plan, plan.mentioned)
    return replace(ledger, start_budget=dollars)


def close_rental(ledger: Ledger, now: float) -> Ledger:
    """End renting because a person is leaving the command that began it."""
    if not (ledger.is_exhausted or ledger.end_all_at):
        ledger = ledger.with_end(RentalEndCause.INTERRUPTED, "the rent command was interrupted", now)
    return replace(ledger, is_closed=True)


def end_own_machines(ledger: Ledger, now: float) -> Ledger:
    """Have this cluster's machines destroyed at once."""
    return ledger if ledger.end_all_at else replace(ledger, end_all_at=now, ends_earlier_fleets=False)


def end_all_fleets(ledger: Ledger, now: float) -> Ledger:
    """Carry out `rent --end-all`, which also destroys the machines of a cluster whose backup was restored here."""
    if ledger.earlier_fleets and ledger.managed_prefixes == (ledger.name_prefix,):
        ledger = replace(ledger, trusted_from=max(now, ledger.trusted_from))  # earlier lists say nothing about them
    return replace(ledger, end_all_at=now, ends_earlier_fleets=True)


def apply_plan_at_start(ledger: Ledger, plan: RentalPlan) -> Ledger:
    """Take the values that the settings mention, except where an admin has set another."""
    conflicts = set(find_plan_differences(plan, ledger.plan))
    set_by_admin = {name for name, value in ledger.plan if value != getattr(ledger.settings_plan, name)}
    return _take_values(ledger, plan, plan.mentioned.keys() - (conflicts & set_by_admin))


def apply_plan_for_rent(ledger: Ledger, plan: RentalPlan) -> Ledger:
    """Resume renting for `rent FILE`. Take the file's edited values, or after `--end-all` all that it mentions.

    A mere restart with the same file does not resume a rental that has ended by itself.
    """
    if not (plan.mentioned or ledger.is_closed):
        return ledger
    names = list(plan.mentioned) if ledger.end_all_at else find_plan_differences(plan, ledger.settings_plan)
    if not (names or ledger.is_closed):
        return replace(ledger, exhausted_budget=0.0)
    return replace(_take_values(ledger, plan, names).with_renting_resumed(), end_all_at=0.0)


def find_plan_differences(plan: RentalPlan, other: RentalPlan) -> list[str]:
    """The fields that `plan` mentions and in which `other` differs."""
    return [name for name, value in plan.mentioned.items() if value != getattr(other, name)]


def describe_plan_values(plan: RentalPlan, names: Iterable[str]) -> str:
    """Format the named values of a plan as settings."""
    values = {**dict(plan), "machines": [f"({request.label})" for request in plan.machines]}
    values["budget_dollars"] = round(plan.budget_dollars, 2)  # it may include what was spent before
    return ", ".join(f"rental.{name} = {format_yaml_value(values[name])}" for name in names)


def _take_values(ledger: Ledger, plan: RentalPlan, names: Iterable[str]) -> Ledger:
    values = {name: getattr(plan, name) for name in names}
    plan_in_force = _merge_plan(ledger.plan, values)
    return replace(ledger, plan=plan_in_force, settings_plan=_merge_plan(ledger.settings_plan, values))


def _merge_plan(plan: RentalPlan, values: Mapping[str, object]) -> RentalPlan:
    """Return a plan with values that were read from another one. Users choose which, so they come by name."""
    return plan.model_copy(update=values)
