"""Renders the costs of rented machines for a terminal."""

import shlex
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import UTC, datetime
from math import ceil
from pathlib import PurePath
from textwrap import TextWrapper
from typing import TYPE_CHECKING

from rich.console import Group, RenderableType
from rich.text import Text

from managers.rental.cost_report import CostReport, JoinRoute, explain_rental_end
from managers.rental.gain_tracking import FIRST_GAIN_H, NEXT_GAIN_H
from managers.runtime.redaction import make_printable
from managers.state.printable_line import one_line
from p2p.cli.views.responsive_table import TerminalTable
from p2p.rental.proof.trial_report import describe_failure_report
from ringrift_core.game.config_key import CONFIG_KEYS

if TYPE_CHECKING:
    from p2p.rental.cost_forecast import CostForecast

LABEL_WIDTH = 11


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


def format_command(arguments: str, data_dir: PurePath) -> str:
    """Return a command to suggest. Without its data folder, it would act on another cluster or start a new one."""
    return make_printable(f"ringrift {arguments} --data-dir {shlex.quote(str(data_dir))}")


def format_other_machines(names: Sequence[str]) -> str:
    """Name the machines that other clusters have rented with the same account."""
    listed = ", ".join(map(one_line, names))
    return (
        f"another RingRift cluster is renting with this account: {listed}. To destroy those machines, run "
        "`ringrift rent --end-all` with that cluster's --data-dir, or use the provider's console"
    )


def format_forecast(forecast: "CostForecast", width: int = 80) -> list[str]:
    """Return what will happen, followed by notes and blockers, as lines of at most `width` characters."""
    rows = list(_describe_rental(forecast)) if forecast.machines else [("machines", "none will be rented now")]
    if forecast.games:
        has_all_games = len(forecast.games) == len(CONFIG_KEYS)
        rows.append(("games", f"all {len(CONFIG_KEYS)}" if has_all_games else ", ".join(forecast.games)))
    if forecast.join_route is not None and (access := _describe_join_route(forecast.join_route)):
        rows.append(("access", access))
    if forecast.games_from_scratch:
        scratch = f"training starts from scratch for {', '.join(forecast.games_from_scratch)}"
        rows.append(("note", f"{scratch}; to continue from the bundled nets, set selfplay.bootstrap to expert"))
    rows += [("note", note) for note in forecast.notes]
    if forecast.other_machines:
        rows.append(("warning", format_other_machines(forecast.other_machines)))
    rows += [("blocked", blocker) for blocker in forecast.blockers]

    wrapper = TextWrapper(width, subsequent_indent=" " * LABEL_WIDTH, break_long_words=False, break_on_hyphens=False)
    return [
        line for label, text in rows for line in wrapper.wrap(f"{label + ':':<{LABEL_WIDTH}}{make_printable(text)}")
    ]


def _describe_rental(forecast: "CostForecast") -> Iterator[tuple[str, str]]:
    """Yield the labels and texts for the machines, their cost, the first result, the end, the samples and the load."""
    kinds = Counter(forecast.first_machines)
    machines = ", ".join(f"{count} with {kind}" for kind, count in kinds.items())
    cost = f"{forecast.first_dollars_per_hour:.2f} dollars per hour with traffic"
    if forecast.machines > len(forecast.first_machines):
        machines += f"; up to {forecast.machines} after a gain in strength"
        cost += f"; up to {forecast.dollars_per_hour + forecast.traffic_dollars_per_hour:.2f} after a gain"
    elif forecast.ordering_minutes > 1:
        machines += f", ordered in about {ceil(forecast.ordering_minutes)} min"
    if forecast.blockers:
        machines += ", but none while renting is blocked"
    yield "machines", machines
    yield "cost", cost

    if forecast.is_trial:
        yield "result", "a report on whether renting works; a trial is too short to make players stronger"
    elif forecast.first_result_hours is not None:
        yield "result", f"the first is expected in roughly {forecast.first_result_hours:.1f} hours"
    yield "ends", _describe_end(forecast)
    if forecast.samples:
        yield "samples", _describe_samples(forecast.samples)
    owner = forecast.owner
    load = (
        f"up to {owner.cores:.1f} cores besides its own jobs, {owner.download_mbit_per_s:.1f} Mbit/s down "
        f"({owner.download_gb_per_hour:.1f} GB per hour) and {owner.upload_mbit_per_s:.1f} Mbit/s up"
    )
    yield "your node", load


def _describe_samples(samples: Mapping[str, int]) -> str:
    """List the samples by board. The games of one board differ only if their nets have different sizes."""
    by_board = dict[str, set[float]]()
    for game, count in samples.items():
        by_board.setdefault(game.partition("_")[0], set()).add(float(f"{count / 1e6:.2g}"))
    parts = []
    for board, millions in by_board.items():
        amount = f"{min(millions):g} to {max(millions):g}" if len(millions) > 1 else f"{min(millions):g}"
        parts.append(f"{amount} on {board}")
    return f"the whole budget buys each game about this many million, at assumed GPU speeds: {', '.join(parts)}"


def _describe_end(forecast: "CostForecast") -> str:
    if forecast.hours is None:
        return "nothing is rented until rental.budget_dollars is set"
    if forecast.is_trial:
        limit = f"{forecast.remaining_dollars:.2f} dollars"
        return f"when the machines have passed or failed their checks, for at most {limit}"
    at_budget = (
        f"after about {forecast.hours:.1f} hours, for {forecast.dollars:.2f} of the {forecast.remaining_dollars:.2f} "
        "dollars left in the budget"
    )
    dollars_without_gain = FIRST_GAIN_H * forecast.first_dollars_per_hour
    if not forecast.spending_rule or forecast.dollars <= dollars_without_gain:
        return at_budget
    return (
        f"after {FIRST_GAIN_H} hours and {dollars_without_gain:.2f} dollars if no game gains, "
        f"and {NEXT_GAIN_H} hours after the last gain; if gains continue, {at_budget}"
    )


def _describe_join_route(route: JoinRoute) -> str:
    if route.uses_tunnels:
        return "your node calls the machines over SSH, so it needs no open port"
    if not route.addresses:
        return ""
    return f"the machines call {one_line(' or '.join(route.addresses))}, which must be open to the internet"
