"""Decides what the rental plan in a node's settings changes in the plan in force when the node starts. Pure.

`Ledger.settings_plan` has the values that were last taken from settings. A value that differs from it in the settings
has been edited; one that differs from it in the plan in force has been set by an admin.
"""

from collections.abc import Iterable

from managers.rental.ledger import Ledger
from ringrift_core.config.rental_section import RentalPlan
from ringrift_core.config.settings_catalog import format_yaml_value


def apply_plan_at_start(ledger: Ledger, plan: RentalPlan) -> Ledger:
    """Take the values that the settings mention, except where an admin has set another."""
    conflicts = set(find_plan_differences(plan, ledger.plan))
    set_by_admin = {name for name, value in ledger.plan if value != getattr(ledger.settings_plan, name)}
    return _take_values(ledger, plan, plan.mentioned.keys() - (conflicts & set_by_admin))


def apply_plan_for_rent(ledger: Ledger, plan: RentalPlan) -> Ledger:
    """Resume renting for `rent FILE`. Take the file's edited values, or after `--end-all` all that it mentions."""
    if not plan.mentioned:
        return ledger
    names = list(plan.mentioned) if ledger.end_all_at else find_plan_differences(plan, ledger.settings_plan)
    return _take_values(ledger, plan, names).with_renting_resumed().model_copy(update={"end_all_at": 0.0})


def find_plan_differences(plan: RentalPlan, other: RentalPlan) -> list[str]:
    """The fields that `plan` mentions and in which `other` differs."""
    return [name for name, value in plan.mentioned.items() if value != getattr(other, name)]


def describe_plan_values(plan: RentalPlan, names: Iterable[str]) -> str:
    """Format the named values of a plan as settings."""
    values = {**dict(plan), "machines": [f"({request.label})" for request in plan.machines]}
    return ", ".join(f"rental.{name} = {format_yaml_value(values[name])}" for name in names)


def _take_values(ledger: Ledger, plan: RentalPlan, names: Iterable[str]) -> Ledger:
    values = {name: getattr(plan, name) for name in names}
    in_force = ledger.plan.model_copy(update=values)
    return ledger.model_copy(update={"plan": in_force, "settings_plan": ledger.settings_plan.model_copy(update=values)})
