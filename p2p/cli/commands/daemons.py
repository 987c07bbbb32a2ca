"""`ringrift daemons`: shows the services of a node, and starts, stops or restarts one, or starts a group."""

from collections.abc import Sequence
from typing import Annotated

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

NAME_CHARS_MAX = 128
SYNC_DAEMONS = ("SHARD_SYNC", "MODEL_SYNC", "PART_SYNC", "HANDOVER", "MODEL_DISTRIBUTION")
TRAINING_DAEMONS = ("DATA_COUNTER", "TRAINING_COORDINATOR", "DISPATCHER", "JOB_MANAGER")


def daemons(
    name: Annotated[
        str | None, typer.Argument(metavar="NAME", help="Name of a daemon, as --status shows it.", show_default=False)
    ] = None,
    action: Annotated[
        str | None, typer.Argument(metavar="ACTION", help="start, stop or restart.", show_default=False)
    ] = None,
    status: Annotated[bool, typer.Option("--status", help="Show the state of all daemons (the default).")] = False,
    every: Annotated[bool, typer.Option("--all", help="Start all daemons that are down.")] = False,
    syncs: Annotated[bool, typer.Option("--sync", help="Start the daemons that copy files from other nodes.")] = False,
    trains: Annotated[bool, typer.Option("--training-only", help="Start the daemons that training needs.")] = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Show the daemons (services) of a node, start a group that is down, or start, stop or restart one of them.

    A node starts all of them automatically and keeps them running.
    """
    if name is not None and (status or every or syncs or trains):
        raise typer.BadParameter("--all, --status, --sync and --training-only apply to several daemons; omit the name")
    if (name is None) != (action is None):
        raise typer.BadParameter(
            "specify a daemon and an action (start, stop or restart), or no arguments to list all daemons"
        )

    node = resolve_node_target(url, data_dir)
    if every or syncs or trains:
        names: list[str] = []  # an empty list selects all daemons
        if syncs and not every:
            names += SYNC_DAEMONS
        if trains and not every:
            names += TRAINING_DAEMONS
        _start_stopped_daemons(node, names, as_json=as_json)
        return
    if name is None or action is None:
        _print_daemons(node, as_json=as_json)
        return

    if action not in {"start", "stop", "restart"}:
        raise typer.BadParameter(f"unknown action {action!r}; use start, stop or restart")
    if not name.replace("_", "").isalnum() or not name.isascii() or len(name) > NAME_CHARS_MAX:
        raise typer.BadParameter(f"unknown daemon {name!r}; `ringrift daemons` lists them")
    content = call_node(node, f"/admin/daemons/{name}/{action}", "POST", {})
    if as_json:
        typer.echo(content)
        return
    from p2p.api.schemas.responses import DaemonResponse

    typer.echo(f"{name}: {parse_response(DaemonResponse, content).state}")


def _start_stopped_daemons(node: NodeTarget, names: Sequence[str], *, as_json: bool) -> None:
    """Start the named daemons that are down, and show them. Without names, this applies to all daemons."""
    from p2p.api.schemas.responses import DaemonsResponse
    from p2p.client.daemons import UP

    daemons = parse_response(DaemonsResponse, call_node(node, "/admin/daemons")).daemons
    for name in names or daemons:
        if name in daemons and daemons[name].state not in UP:
            call_node(node, f"/admin/daemons/{name}/start", "POST", {})
    _print_daemons(node, names, as_json=as_json)


def _print_daemons(node: NodeTarget, names: Sequence[str] = (), *, as_json: bool) -> None:
    """Show the named daemons, or all if there are no names. The JSON output always has all."""
    from p2p.api.schemas.responses import DaemonsResponse
    from p2p.cli.console import make_console
    from p2p.cli.views.cluster_tables import daemons_table

    content = call_node(node, "/admin/daemons")
    if as_json:
        typer.echo(content)
    else:
        daemons = parse_response(DaemonsResponse, content).daemons
        rows = {name: row for name, row in daemons.items() if not names or name in names}
        make_console().print(daemons_table(rows))
