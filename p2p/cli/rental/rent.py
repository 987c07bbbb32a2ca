"""`ringrift rent`: a cluster on rented machines with one command; shows their costs and destroys them."""

import re
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)

if TYPE_CHECKING:
    from managers.rental.cost_report import BudgetChangeRequest, CostReport
    from managers.rental.ledger import Ledger
    from p2p.rental.ledger_file import LedgerFile
    from ringrift_core.config.loading import LoadedSettings


FileArgument = Annotated[
    Path | None,
    typer.Argument(metavar="[FILE]", help="Settings file whose rental section sets the machines and the budget."),
]
EndOption = Annotated[
    bool,
    typer.Option(
        "--end-all", help="Destroy all rented machines, and wait until the providers confirm that none is left."
    ),
]
DryRunOption = Annotated[
    bool,
    typer.Option(
        "--dry-run", help="Only show the games, the expected cost and load, and anything that would prevent renting."
    ),
]
BudgetOption = Annotated[
    str | None,
    typer.Option(
        metavar="DOLLARS",
        help="Allow this much more spending from now, and choose machines for it. A restart does not renew it.",
    ),
]
TrialOption = Annotated[
    bool,
    typer.Option(
        "--trial",
        help="Only test renting with two machines, and write a report. Spends at most 3 dollars, or --budget.",
    ),
]
AdvertiseOption = Annotated[
    str | None,
    typer.Option(
        metavar="HOST:PORT",
        help="Public address at which rented machines reach the node that this starts. Without one, it calls them.",
    ),
]


def rent(
    file: FileArgument = None,
    end_all: EndOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
    dry_run: DryRunOption = False,
    budget: BudgetOption = None,
    advertise: AdvertiseOption = None,
    trial: TrialOption = False,
) -> None:
    """Rent machines for the cluster with a budget or as set in a file, or show what is rented.

    The command first shows the expected cost, duration and load. If no node is running here, it starts one and keeps
    this machine awake. With --budget it improves the bundled nets of all games, unless somebody has chosen games or
    trained a net. Ctrl-C collects the games and destroys the machines; after SIGTERM they keep running for half an
    hour, so that a service can restart.

    A running node takes the machines, the limits and the budget; the command names every other setting that differs.
    What the file does not mention stays as it is.
    """
    from p2p.transport.client.errors import NodeUnreachable

    dollars = None if budget is None else parse_budget(budget)
    has_plan = not end_all and (file is not None or dollars is not None or trial)
    if end_all and (dollars is not None or trial):
        raise typer.BadParameter(f"use either {'--trial' if trial else '--budget'} or --end-all")
    if not has_plan and (dry_run or advertise is not None):
        option = "--dry-run" if dry_run else "--advertise"
        raise typer.BadParameter(f"{option} needs a FILE or --budget, and cannot be combined with --end-all")
    loaded = load_rental_settings(file, data_dir, advertise)
    if url is None and "node.data_dir" in loaded.file_keys:
        data_dir = loaded.settings.node.data_dir
    target = resolve_node_target(url, data_dir)
    if end_all:
        end_rental(loaded, target, is_local=url is None, as_json=as_json)
        return

    try:
        costs = fetch_costs(target)
    except NodeUnreachable:
        if url is not None:
            raise
        if not has_plan:
            if not print_stored_costs(loaded, as_json=as_json):
                raise
            return
        costs = None

    if trial:
        from p2p.cli.rental.rent_trial import run_trial

        run_node = run_machine_renter_node
        raise typer.Exit(run_trial(loaded, target, costs, dollars, run_node=run_node, dry_run=dry_run, as_json=as_json))
    if costs is None:
        raise typer.Exit(rent_with_new_node(loaded, dollars, dry_run=dry_run, as_json=as_json))
    if has_plan:
        rent_at_running_node(loaded, target, costs, dollars, dry_run=dry_run, as_json=as_json)
    else:
        print_costs(costs, as_json=as_json)


def end_rental(loaded: "LoadedSettings", target: NodeTarget, *, is_local: bool, as_json: bool) -> None:
    """Destroy all machines, and print the result."""
    from p2p.cli.rental.rent_end_all import end_all_machines

    costs = end_all_machines(loaded.settings.rental, open_ledger_file(loaded), target, is_local=is_local)
    if costs is None:
        typer.echo("no rented machines are left")
    else:
        print_costs(costs, as_json=as_json)


def parse_budget(text: str) -> float:
    """Parse an amount such as 50, 12.50 or $50."""
    from managers.rental.plan_edits import ALLOWANCE_DOLLARS_MAX

    amount = re.fullmatch(r"\$?(\d*\.?\d+)", text.strip())
    if amount is None or not 0 < float(amount[1]) <= ALLOWANCE_DOLLARS_MAX:
        raise typer.BadParameter(
            f"--budget is {text!r}; use a number above 0 and up to {ALLOWANCE_DOLLARS_MAX}, such as 50. "
            "A shell turns an unquoted $50 into 0. To stop renting, use --end-all"
        )
    return float(amount[1])


def rent_with_new_node(loaded: "LoadedSettings", dollars: float | None, *, dry_run: bool, as_json: bool) -> int:
    """Show the forecast, then start a node that rents. Return the exit code."""
    from p2p.cli.rental.rent_preview import preview_stopped_node, print_preview

    preview = preview_stopped_node(loaded, dollars)
    print_preview(preview, dry_run=dry_run, as_json=as_json)
    return 0 if dry_run else run_machine_renter_node(preview.loaded, as_json=as_json, dollars=dollars)


def rent_at_running_node(
    loaded: "LoadedSettings",
    target: NodeTarget,
    costs: "CostReport",
    dollars: float | None,
    *,
    dry_run: bool,
    as_json: bool,
) -> None:
    """Show the forecast, then send the plan and the budget to a running node. `costs` is its current report."""
    import uuid

    from p2p.cli.rental.rent_games import apply_budget_profile
    from p2p.cli.rental.rent_preview import preview_running_node, print_preview
    from p2p.cli.rental.rental_costs import format_command

    preview = preview_running_node(loaded, target, costs, dollars)
    print_preview(preview, dry_run=dry_run, as_json=as_json)
    if dry_run:
        return

    apply_budget_profile(target, preview.config_change)
    rental = preview.loaded.settings.rental
    body = rental.model_dump(mode="json", include=set(rental.mentioned))
    if dollars is not None:
        body |= {"allow_dollars": dollars, "request_id": uuid.uuid4().hex}
    if body:
        costs = fetch_costs(target, "/admin/budget", "POST", body)
        effective_settings = replace(loaded, settings=loaded.settings.model_copy(update={"rental": preview.rental}))
        warn_keep_awake(effective_settings, "the running node prevents sleep only if `ringrift rent` started it")
        end_command = format_command("rent --end-all", preview.data_dir)
        typer.echo(f"note: the node keeps renting after this command. To stop that, run: {end_command}", err=True)
    print_costs(costs, as_json=as_json)


def load_rental_settings(file: Path | None, data_dir: Path | None, advertise: str | None = None) -> "LoadedSettings":
    """Load the settings for a node that rents. It always has an admin token."""
    from p2p.auth.token_credentials import ADMIN_VARIABLE, folder_token_path
    from p2p.cli.commands.loop import load_cli_settings
    from ringrift_core.config.environment import copy_environment, read_secret

    flags = {} if data_dir is None else {"node.data_dir": str(data_dir)}
    if advertise is not None:
        flags["node.advertise"] = advertise
    loaded = load_cli_settings(file, None, [], flags, None)
    node = loaded.settings.node
    if node.admin_token_file is None and read_secret(ADMIN_VARIABLE, copy_environment()) is None:
        flags["node.admin_token_file"] = str(folder_token_path(node.data_dir))
    return load_cli_settings(file, None, [], flags, None)


def fetch_costs(
    target: NodeTarget, path: str = "/costs", method: str = "GET", body: dict[str, object] | None = None
) -> "CostReport":
    """Send a request whose response is the cost report."""
    from managers.rental.cost_report import CostReport

    return parse_response(CostReport, call_node(target, path, method, body))


def print_costs(costs: "CostReport", *, as_json: bool) -> None:
    """Print the spending and the machines."""
    if as_json:
        typer.echo(costs.model_dump_json())
    else:
        from p2p.cli.console import make_console
        from p2p.cli.rental.rental_costs import render_costs

        make_console().print(render_costs(costs))


def print_stored_costs(loaded: "LoadedSettings", *, as_json: bool) -> bool:
    """Print the ledger of a stopped node. Return False if it has none."""
    import asyncio

    from managers.rental.cost_report import build_stored_cost_report
    from managers.runtime.clock import SteadyClock

    ledger = asyncio.run(open_ledger_file(loaded).read())
    if ledger is None:
        return False
    print_costs(build_stored_cost_report(ledger, SteadyClock()()), as_json=as_json)
    warn_machines_left(loaded, ledger)
    return True


def warn_machines_left(loaded: "LoadedSettings", ledger: "Ledger | None") -> None:
    """If a stopped node's ledger has machines, say what they cost and how to destroy them."""
    from p2p.cli.rental.rental_costs import format_command

    if ledger is None or not ledger.rentals:
        return
    count = len(ledger.rentals)
    machines = "1 rented machine" if count == 1 else f"{count} rented machines"
    end_command = format_command("rent --end-all", loaded.settings.node.data_dir.absolute())
    typer.echo(
        f"warning: {machines} may still be billed, at {ledger.running_hourly_price:.2f} dollars per hour. "
        f"Machines shut down after {loaded.settings.rental.lost_minutes} minutes without the renting node. "
        f"To destroy them now, run: {end_command}",
        err=True,
    )


def open_ledger_file(loaded: "LoadedSettings") -> "LedgerFile":
    """Return the ledger of the node with these settings."""
    from managers.machine.node_folder import NodeFolder
    from p2p.rental.ledger_file import LedgerFile

    return LedgerFile(NodeFolder(loaded.settings.node.data_dir.absolute()).rental)


def warn_keep_awake(loaded: "LoadedSettings", reason: str) -> None:
    """Tell the user to keep the node's machine awake."""
    typer.echo(
        f"warning: {reason}. Keep the node's machine awake: while it sleeps, rented machines are still billed, "
        f"and they shut down after {loaded.settings.rental.lost_minutes} minutes.",
        err=True,
    )


def run_machine_renter_node(
    loaded: "LoadedSettings", *, as_json: bool, dollars: float | None = None, trial: "BudgetChangeRequest | None" = None
) -> int:
    """Run a renting node in the foreground, with the `dollars` of --budget or for a `trial`. Returns the exit code."""
    import asyncio

    from p2p.auth.token_credentials import ensure_folder_token, folder_token_path
    from p2p.cli.commands.loop import run_foreground_node
    from p2p.cli.rental.foreground_rental import accompany_rental, accompany_trial
    from p2p.cli.views.ending import print_ending
    from p2p.node.running import NodeRunOptions
    from p2p.rental.sleep_inhibitor import inhibit_sleep, inhibitor_command
    from p2p.rental.stopped_node import save_plan_for_next_start
    from ringrift_core.errors import StorageError

    ledger_file = open_ledger_file(loaded)
    if dollars is None and trial is None:
        asyncio.run(save_plan_for_next_start(ledger_file, loaded.settings.rental.plan))
    node = loaded.settings.node
    if node.admin_token_file == folder_token_path(node.data_dir):
        ensure_folder_token(node.data_dir)

    companion = partial(accompany_rental, dollars=dollars) if trial is None else partial(accompany_trial, request=trial)
    options = NodeRunOptions(must_listen=True, companion=companion)
    with inhibit_sleep(inhibitor_command()) as problem:
        if problem:
            warn_keep_awake(loaded, f"cannot prevent sleep ({problem})")
        else:
            typer.echo("keeping this machine awake; leave a laptop plugged in with its lid open", err=True)
        try:
            code = run_foreground_node(loaded, options, plain=trial is not None, as_json=as_json)
            if trial is None and not as_json:
                print_ending(loaded.settings)
            return code
        finally:
            with suppress(StorageError, OSError):  # the node has reported a damaged ledger; the terminal may be closed
                warn_machines_left(loaded, asyncio.run(ledger_file.read()))
