"""`ringrift-p2p rent`: a cluster on rented machines with one command; shows their costs and destroys them."""

import time
from contextlib import suppress
from dataclasses import replace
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
    from managers.rental.cost_report import CostReport
    from managers.rental.ledger import Ledger
    from p2p.rental.ledger_file import LedgerFile
    from ringrift_core.config.loading import LoadedSettings
    from ringrift_core.config.schema import Settings

POLL_S = 5.0
ALL_INTERFACES = "0.0.0.0"  # noqa: S104 - rented machines join from outside
TOKEN_BYTES = 32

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
    bool, typer.Option("--dry-run", help="Only show the expected cost, duration and load of the plan in FILE.")
]


def rent(
    file: FileArgument = None,
    end_all: EndOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
    dry_run: DryRunOption = False,
) -> None:
    """Rent machines for the cluster as set in a file, or show what is rented.

    The command first shows the expected cost, duration and load. If no node is running here, it starts one with the
    settings in the file and keeps this machine awake, until Ctrl-C. Rented machines keep running until the work or the
    budget runs out, or for half an hour after losing contact with your nodes.

    A running node takes the machines, the limits and the budget; the command names every other setting that differs.
    What the file does not mention stays as it is.
    """
    from p2p.transport.client.errors import NodeUnreachable

    if dry_run and (file is None or end_all):
        raise typer.BadParameter("--dry-run needs a FILE, and cannot be combined with --end-all")
    loaded = load_rental_settings(file, data_dir)
    if url is None and "node.data_dir" in loaded.file_keys:
        data_dir = loaded.settings.node.data_dir
    target = resolve_node_target(url, data_dir)

    effective_settings = loaded
    if file is not None and not end_all:
        effective_settings = preview_plan(loaded, target, is_remote=url is not None)
        current_costs = read_current_costs(loaded, target, is_remote=url is not None)
        print_cost_forecast(effective_settings, current_costs, as_json=as_json and dry_run, to_stderr=not dry_run)
    if dry_run:
        return

    try:
        if end_all:
            costs = destroy_all_via_node(target)
        elif file is None or not loaded.settings.rental.mentioned:
            costs = fetch_costs(target)
        else:
            rental = loaded.settings.rental
            plan = rental.model_dump(mode="json", include=set(rental.mentioned))
            costs = fetch_costs(target, "/admin/budget", "POST", plan)
            warn_keep_awake(effective_settings, "the node was already running, so this command does not prevent sleep")
    except NodeUnreachable:
        if url is not None or (file is None and not end_all):
            raise
        code = destroy_all_without_node(loaded) if end_all else run_machine_renter_node(loaded, as_json=as_json)
        raise typer.Exit(code) from None

    if as_json:
        typer.echo(costs.model_dump_json())
    else:
        from p2p.cli.node_commands.status import make_console
        from p2p.cli.views.rental_costs import render_costs

        make_console().print(render_costs(costs))


def load_rental_settings(file: Path | None, data_dir: Path | None) -> "LoadedSettings":
    """Load the settings for a node that rents. By default it listens on all interfaces and has an admin token."""
    from p2p.auth.token_credentials import ADMIN_VARIABLE
    from p2p.cli.commands.loop import load_cli_settings
    from ringrift_core.config.environment import copy_environment, read_secret
    from ringrift_core.config.loading import DEFAULT

    folder_override = {} if data_dir is None else {"node.data_dir": str(data_dir)}
    loaded = load_cli_settings(file, None, [], folder_override, None)
    node = loaded.settings.node
    rental_defaults = {"node.host": ALL_INTERFACES} if loaded.provenance["node.host"] == DEFAULT else {}
    if node.admin_token_file is None and read_secret(ADMIN_VARIABLE, copy_environment()) is None:
        rental_defaults["node.admin_token_file"] = str(node.data_dir / "identity" / "admin.token")
    return load_cli_settings(file, None, [], {**folder_override, **rental_defaults}, None)


def preview_plan(loaded: "LoadedSettings", target: NodeTarget, *, is_remote: bool) -> "LoadedSettings":
    """Return the settings with which machines will be rented, and print where they differ from the file."""
    from managers.rental.plan_edits import describe_plan_values, find_plan_differences
    from p2p.transport.client.errors import NodeUnreachable

    for remark in loaded.remarks:
        typer.echo(f"note: {remark}", err=True)
    try:
        settings = _preview_running_node(loaded, target)
    except NodeUnreachable:
        if is_remote:
            raise
        settings = _preview_stopped_node(loaded)

    file_plan = loaded.settings.rental.plan
    plan = settings.rental.plan
    conflicts = find_plan_differences(file_plan, plan)
    if conflicts:
        typer.echo(
            f"warning: keeping {describe_plan_values(plan, conflicts)}, which an admin has set; to apply the file's "
            "values, run this command again while the node is running",
            err=True,
        )
    if omitted := [name for name in find_plan_differences(plan, file_plan) if name not in conflicts]:
        typer.echo(f"note: keeping {describe_plan_values(plan, omitted)}, which the file does not mention", err=True)
    return replace(loaded, settings=settings)


def _preview_running_node(loaded: "LoadedSettings", target: NodeTarget) -> "Settings":
    from p2p.cli.unapplied_settings import fetch_node_settings, warn_unapplied

    node_settings = fetch_node_settings(target)
    rental = loaded.settings.rental
    warn_unapplied(loaded, node_settings, applied={f"rental.{name}" for name in rental.mentioned})
    # The forecast sends this user's API keys to the providers' URLs, so those never come from another process.
    values = {name: node_settings.get(f"rental.{name}") for name, _ in rental}
    numbers = {name: value for name, value in values.items() if isinstance(value, int | float)}
    rental = rental.model_copy(update={**numbers, **dict(fetch_costs(target).plan), **rental.mentioned})
    return loaded.settings.model_copy(update={"rental": rental, "games": node_settings["games"]})


def _preview_stopped_node(loaded: "LoadedSettings") -> "Settings":
    import asyncio

    from managers.rental.plan_edits import apply_plan_for_rent
    from ringrift_core.errors import StorageError

    rental = loaded.settings.rental
    with suppress(StorageError):  # `read_current_costs` reports it
        ledger = asyncio.run(open_ledger_file(loaded).read())
        if ledger is not None:
            rental = rental.model_copy(update=dict(apply_plan_for_rent(ledger, rental.plan).plan))
    return loaded.settings.model_copy(update={"rental": rental})


def fetch_costs(
    target: NodeTarget, path: str = "/costs", method: str = "GET", body: dict[str, object] | None = None
) -> "CostReport":
    """Send a request whose response is the cost report."""
    from managers.rental.cost_report import CostReport

    return parse_response(CostReport, call_node(target, path, method, body))


def read_current_costs(loaded: "LoadedSettings", target: NodeTarget, *, is_remote: bool) -> "CostReport":
    """Return what the cluster has rented and spent, from its running node or else from the ledger on this disk."""
    import asyncio

    from managers.rental.cost_report import CostReport, build_cost_report
    from p2p.transport.client.errors import NodeUnreachable
    from ringrift_core.errors import StorageError

    try:
        return fetch_costs(target)
    except NodeUnreachable:
        if is_remote:
            raise
    try:
        ledger = asyncio.run(open_ledger_file(loaded).read())
    except StorageError as error:  # the node must still start, to end the machines
        typer.echo(f"warning: the forecast leaves out earlier spending: {error}", err=True)
        return CostReport()
    return CostReport() if ledger is None else build_cost_report(ledger, "", (), ledger.charged_at, nothing_left=False)


def open_ledger_file(loaded: "LoadedSettings") -> "LedgerFile":
    """Return the ledger of the node with these settings."""
    from managers.machine.node_folder import NodeFolder
    from p2p.rental.ledger_file import LedgerFile

    return LedgerFile(NodeFolder(loaded.settings.node.data_dir.absolute()).rental)


def print_cost_forecast(loaded: "LoadedSettings", costs: "CostReport", *, as_json: bool, to_stderr: bool) -> None:
    """Print what the plan in the settings is expected to cost."""
    import asyncio

    from p2p.cli.views.rental_costs import format_forecast
    from p2p.rental.cost_forecast import forecast_at_live_prices
    from p2p.rental.providers.api_keys import read_api_keys
    from ringrift_core.config.environment import copy_environment

    settings = loaded.settings
    api_keys = read_api_keys(copy_environment())
    forecast = asyncio.run(forecast_at_live_prices(settings.rental, len(settings.games), api_keys, costs))
    typer.echo(forecast.model_dump_json() if as_json else "\n".join(format_forecast(forecast)), err=to_stderr)


def warn_keep_awake(loaded: "LoadedSettings", reason: str) -> None:
    """Tell the user to keep the node's machine awake."""
    typer.echo(
        f"warning: {reason}. Keep the node's machine awake: while it sleeps, rented machines are still billed, "
        f"and they shut down after {loaded.settings.rental.lost_minutes} minutes.",
        err=True,
    )


def run_machine_renter_node(loaded: "LoadedSettings", *, as_json: bool) -> int:
    """Run a node that rents, in the foreground. Returns the exit code."""
    import asyncio

    from p2p.cli.commands.loop import run_foreground_node
    from p2p.node.running import NodeRunOptions
    from p2p.rental.sleep_inhibitor import inhibit_sleep, inhibitor_command
    from p2p.rental.stopped_node import save_plan_for_next_start

    asyncio.run(save_plan_for_next_start(open_ledger_file(loaded), loaded.settings.rental.plan))
    token_file = loaded.settings.node.admin_token_file
    if token_file is not None and not token_file.exists():
        create_admin_token(token_file)
    with inhibit_sleep(inhibitor_command()) as problem:
        if problem:
            warn_keep_awake(loaded, f"cannot prevent sleep ({problem})")
        else:
            typer.echo("keeping this machine awake; leave a laptop plugged in with its lid open", err=True)
        return run_foreground_node(loaded, NodeRunOptions(must_listen=True), plain=True, as_json=as_json)


def create_admin_token(path: Path) -> None:
    """Make an admin token that only this user can read."""
    import secrets

    from p2p.auth.private_files import create_private_file, make_private_folder
    from ringrift_core.storage import make_folder

    make_folder(path.parent.parent)
    make_private_folder(path.parent)
    create_private_file(path, f"{secrets.token_urlsafe(TOKEN_BYTES)}\n".encode())


# ---- destroying all machines ----


def destroy_all_via_node(target: NodeTarget) -> "CostReport":
    """Have the renting node destroy all machines, and wait until it has proven that none is left."""
    costs = fetch_costs(target, "/admin/budget", "POST", {"end_all": True})
    last_text = ""
    while not costs.nothing_left:
        text = f"{len(costs.machines)} machines are not yet confirmed destroyed"
        if text != last_text:
            typer.echo(text, err=True)
            last_text = text
        time.sleep(POLL_S)
        costs = fetch_costs(target)
    return costs


def destroy_all_without_node(loaded: "LoadedSettings") -> int:
    """Destroy all machines that the node in this folder has rented, without running it. Returns the exit code."""
    import asyncio

    from p2p.rental.providers.api_keys import read_api_keys
    from p2p.rental.stopped_node import destroy_all_machines
    from ringrift_core.config.environment import copy_environment

    def show(ledger: "Ledger") -> None:
        typer.echo(f"{len(ledger.rentals)} machines are not yet confirmed destroyed", err=True)

    file = open_ledger_file(loaded)
    api_keys = read_api_keys(copy_environment())
    asyncio.run(destroy_all_machines(file, loaded.settings.rental, api_keys, show))
    typer.echo("no rented machines are left")
    return 0
