"""The commands `ringrift tokens`: let others view the dashboard or add a machine, without the cluster token."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.shared_options import parse_duration
from p2p.cli.target_node import (
    FolderOption,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_json_object,
    resolve_node_target,
)
from ringrift_core.system.wall_clock import wall_clock

TOKEN_CHARS_MAX = 4000

tokens = typer.Typer(
    help=(
        "Create, list, revoke and use tokens for guests: machines that run jobs but cannot vote, or people who "
        "only view the dashboard."
    ),
    no_args_is_help=True,
)

ForOption = Annotated[
    str, typer.Option("--for", metavar="TIME", help="How long the token can be used, such as 90m or 24h; at most 365d.")
]
UsesOption = Annotated[int, typer.Option(min=1, max=100, help="Number of tokens; each is good for one machine.")]
ViewOnlyOption = Annotated[
    bool, typer.Option("--look", help="Create a view-only token, which opens the dashboard of every node.")
]
NewFolderOption = Annotated[Path, typer.Option("--data-dir", help="New data folder, or that of a stopped guest.")]


@tokens.command()
def create(
    for_time: ForOption = "24h",
    uses: UsesOption = 1,
    look: ViewOnlyOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Print a new token, and the name of the node that will join with it. Anyone with the token can use it."""
    from p2p.membership.join.guest_tokens import FOR_S_MAX, FOR_S_MIN

    for_s = parse_duration(for_time)
    if not FOR_S_MIN <= for_s <= FOR_S_MAX:
        raise typer.BadParameter(
            f"a token can last from {FOR_S_MIN // 60} minute to {FOR_S_MAX / 86_400:g} days, not {for_time}",
            param_hint="--for",
        )
    body: dict[str, object] = {"for_s": for_s, "uses": uses, "look": look}
    _print_tokens(call_node(resolve_node_target(url, data_dir), "/admin/tokens", "POST", body), as_json=as_json)


@tokens.command("list")
def list_tokens(url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False) -> None:
    """List the names of view-only tokens and of unused join tokens."""
    _print_tokens(call_node(resolve_node_target(url, data_dir), "/admin/tokens"), as_json=as_json)


@tokens.command()
def revoke(
    node: Annotated[str, typer.Argument(metavar="NODE", help="Name of the token or its node, as list shows it.")],
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Revoke a token immediately; a node that has joined with it is removed."""
    from p2p.cli.node_commands.nodes import remove

    remove(node, url=url, data_dir=data_dir, as_json=as_json)


@tokens.command()
def use(
    token: Annotated[str, typer.Argument(metavar="TOKEN", help="The token printed by `ringrift tokens create`.")],
    data_dir: NewFolderOption = Path(),
) -> None:
    """Prepare a data folder for a node that joins with a token."""
    from p2p.membership.join.guest_tokens import redeem_join_token

    root = data_dir.absolute()
    node = redeem_join_token(root, token, wall_clock(), typer.echo)
    typer.echo(f"this folder is ready for the node {node}; start it: ringrift run-node --data-dir {root}")


def _print_tokens(content: bytes, *, as_json: bool) -> None:
    if as_json:
        typer.echo(content)
        return
    from managers.state.printable_line import one_line

    entries = parse_json_object(content).get("tokens")
    rows = [entry for entry in entries if isinstance(entry, dict)] if isinstance(entries, list) else []
    for row in rows:
        expiry = datetime.fromtimestamp(float(row.get("until", 0)), UTC)
        purpose = ", opens the dashboard" if row.get("look") else ""
        typer.echo(f"{one_line(str(row.get('node')))}{purpose}, until {expiry:%Y-%m-%d %H:%M} UTC")
        if token := row.get("token"):
            command = "" if row.get("look") else "ringrift tokens use "
            typer.echo(f"  {command}{one_line(str(token), TOKEN_CHARS_MAX)}")
    if not rows:
        typer.echo("no unused tokens")
