"""Renders the costs of rented machines for a terminal."""

from collections import Counter
from collections.abc import Sequence
from datetime import UTC, datetime
from math import ceil
from typing import TYPE_CHECKING

from rich.console import Group, RenderableType
from rich.text import Text

from managers.rental.cost_report import CostReport, JoinRoute, explain_rental_end
from managers.runtime.redaction import make_printable
from managers.state.printable_line import one_line
from p2p.cli.views.responsive_table import TerminalTable
from p2p.rental.proof.trial_report import describe_failure_report

if TYPE_CHECKING:
    from p2p.rental.cost_forecast import CostForecast


def render_costs(costs: CostReport) -> RenderableType:
    """Render the spending, followed by tables of the machines and of their kinds, and the latest failure of one."""
    parts: list[RenderableType] = [Text(line) for line in format_cost_summary(costs)]
    if costs.machines:
        machines = TerminalTable("machine", "node", "kind", "phase", "$ per hour", "$", "games")
        for machine in costs.machines:
            phase = f"{machine.phase}: {machine.why}" if machine.why else machine.phase
            texts = (machine.name, machine.node, f"{machine.provider}, {machine.kind}", phase)
            numbers = (f"{machine.dollars_per_hour:.3f}", f"{machine.dollars:.2f}", str(machine.games))
            machines.add_row(*texts, *numbers)
        parts += ["", machines]
    if costs.kinds:
        kinds = TerminalTable("kind", "hours", "$", "games per $", "Elo per $")
        for kind in costs.kinds:
            rates = ("-" if rate is None else f"{rate:.1f}" for rate in (kind.games_per_dollar, kind.elo_per_dollar))
            kinds.add_row(kind.kind, f"{kind.hours:.1f}", f"{kind.dollars:.2f}", *rates)
        parts += ["", kinds]
    for report in costs.failure_reports[-1:]:
        parts += ["", *(Text(make_printable(line)) for line in describe_failure_report(report, len(report.output)))]
    return Group(*parts)


def format_cost_summary(costs: CostReport) -> list[str]:
    """Format the spending, the reason why no more machines are rented, and any problems."""
    plan = costs.plan
    time_left = "" if costs.lasts_h is None else f"; the remaining budget lasts {costs.lasts_h:.1f} h at this rate"
    lines = [
        f"{costs.dollars:.2f} of {plan.budget_dollars:.2f} dollars spent{time_left}",
        f"{costs.dollars_per_hour:.3f} dollars per hour now, {costs.dollars_per_day:.2f} per day; "
        f"{len(costs.machines)} of at most {plan.max_nodes} machines",
    ]
    if costs.stored_at is not None:
        stored_at = datetime.fromtimestamp(costs.stored_at, UTC).astimezone()
        age = f" from {stored_at:%Y-%m-%d %H:%M}" if costs.stored_at else ""
        lines.insert(0, f"no node is running; this is its ledger{age}")
    if costs.estimated_dollars:
        lines.append(
            f"{costs.estimated_dollars:.2f} of the dollars spent are an estimate: machines that nobody watched are "
            "charged until their deadline"
        )
    if costs.end_all_lifted:
        lines.append("the earlier --end-all is cancelled, so renting resumes")
    if costs.traffic_dollars:
        lines.append(
            f"traffic: {costs.traffic_dollars:.2f} of the dollars spent; it adds about "
            f"{costs.traffic_dollars_per_hour:.3f} dollars per hour now"
        )
    if costs.nothing_left:
        lines.append("the providers confirm that no machines are left")
    if end_reason := explain_rental_end(costs):
        lines.append(f"renting has ended with {costs.unspent_dollars:.2f} dollars unspent: {end_reason}")
    elif costs.waits:
        lines.append(f"not renting more machines: {costs.waits}")
    lines += [f"would rent: {count} x {offer}" for offer, count in Counter(costs.would_rent).items()]
    lines += [f"trouble: {problem}" for problem in costs.troubles]
    return [one_line(line) for line in lines]


def format_other_machines(names: Sequence[str]) -> str:
    """Name the machines that other clusters have rented with the same account."""
    listed = ", ".join(map(one_line, names))
    return (
        f"another RingRift cluster is renting with this account: {listed}. To destroy those machines, run "
        "`ringrift rent --end-all` with that cluster's --data-dir, or use the provider's console"
    )


def format_forecast(forecast: "CostForecast") -> list[str]:
    """Return the expected machines, cost, duration and load."""
    owner = forecast.owner
    notes = [f"note:      {one_line(note)}" for note in forecast.notes]
    if forecast.other_machines:
        notes.append(f"warning:   {format_other_machines(forecast.other_machines)}")
    notes += [f"blocked:   {one_line(blocker)}" for blocker in forecast.blockers]
    if forecast.games_from_scratch:
        scratch = f"training starts from scratch for {', '.join(forecast.games_from_scratch)}"
        notes.insert(0, f"note:      {scratch}; to continue from the bundled nets, set selfplay.bootstrap to expert")
    if forecast.learning_plan:
        plan_lines = [f"           {one_line(line)}" for line in forecast.learning_plan]
        notes = [f"plan:      for {forecast.games[0]}", *plan_lines, *notes]
    if forecast.join_route is not None and (access := _describe_join_route(forecast.join_route)):
        notes.insert(0, f"access:    {access}")
    if forecast.games:
        notes.insert(0, f"games:     {', '.join(forecast.games)}")
    if not forecast.machines:
        return ["machines:  none will be rented now", *notes]
    condition = ", but none while renting is blocked" if forecast.blockers else ""
    duration = "nothing is rented until rental.budget_dollars is set"
    if forecast.hours is not None:
        duration = (
            f"about {forecast.hours:.1f} hours, for {forecast.dollars:.2f} of the {forecast.remaining_dollars:.2f} "
            "dollars left in the budget"
        )
    if forecast.spending_rule:
        duration += ", from the first gain and while gains continue"
        notes.insert(0, f"spending:  {one_line(forecast.spending_rule)}")
    return [
        f"machines:  {forecast.machines} of at most {forecast.max_nodes}, ordered in about "
        f"{ceil(forecast.ordering_minutes)} min{condition}",
        f"cost:      {forecast.dollars_per_hour:.2f} dollars per hour, plus about "
        f"{forecast.traffic_dollars_per_hour:.2f} for traffic",
        f"duration:  {duration}",
        f"your node: up to about {owner.cores:.1f} cores, {owner.download_mbit_per_s:.1f} Mbit/s down "
        f"({owner.download_gb_per_hour:.1f} GB per hour) and {owner.upload_mbit_per_s:.1f} Mbit/s up, besides its "
        "own jobs",
        *notes,
    ]


def _describe_join_route(route: JoinRoute) -> str:
    if route.uses_tunnels:
        return "your node calls the machines over SSH, so it needs no public address or open port"
    if not route.addresses:
        return ""
    return f"the machines call {one_line(' or '.join(route.addresses))}, which must be open to the internet"
