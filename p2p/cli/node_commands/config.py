"""The commands `ringrift config`: show the settings of a node, and change those of its cluster."""

from collections.abc import Mapping
from pathlib import Path
from typing import Annotated

import typer

from p2p.cli.command_groups import OptionalArgumentGroup
from p2p.cli.shared_options import pause_gc_for_imports
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)

config = typer.Typer(cls=OptionalArgumentGroup, invoke_without_command=True)

PathArgument = Annotated[str | None, typer.Argument(metavar="PATH", help="A setting, or a section, such as training.")]
GameArgument = Annotated[str, typer.Argument(metavar="GAME", help="Config key, such as hex8_2p.")]
DryRunOption = Annotated[bool, typer.Option("--dry-run", help="Validate and show the changes, but make none.")]
ReasonOption = Annotated[str, typer.Option("--reason", help="A note for the history.", show_default=False)]
RevisionOption = Annotated[
    int | None, typer.Option("--if-revision", help="Change nothing unless this revision is the latest.")
]
PruneOption = Annotated[
    bool, typer.Option("--prune", help="Also unset the cluster-wide settings that are not in the file.")
]
GAME_COMMANDS = {
    "add": "Start training another game.",
    "pause": "Stop training a game; its nets and selfplay games are kept.",
    "resume": "Continue training a paused game.",
    "remove": "Take a game off the list; its files are kept, and adding it again continues from them.",
}


@config.callback()
def show_settings(
    context: typer.Context,
    path: PathArgument = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Show the settings that a node uses: value, source and meaning; or change those of the cluster."""
    if context.invoked_subcommand is not None:
        if path:
            raise typer.BadParameter(f"put the command first: ringrift config {context.invoked_subcommand} ...")
        return
    if path is not None and as_json:
        raise typer.BadParameter("--json prints all settings; omit the name of the setting or section")
    content = call_node(resolve_node_target(url, data_dir), "/config")
    if as_json:
        typer.echo(content)
    else:
        from p2p.api.schemas.cluster_settings import ConfigResponse
        from p2p.cli.views.settings import format_settings

        typer.echo("\n".join(format_settings(parse_response(ConfigResponse, content), path)))


@config.command("set")
def set_values(
    assignments: Annotated[list[str], typer.Argument(metavar="KEY=VALUE...", help="Such as training.steps=1500.")],
    dry_run: DryRunOption = False,
    reason: ReasonOption = "",
    revision: RevisionOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Change cluster-wide settings on all nodes: either all the values, or none if one is invalid."""
    body = {"set": _parse_assignments(assignments), "dry_run": dry_run, "reason": reason, "revision": revision}
    _send_settings_change(resolve_node_target(url, data_dir), "/admin/config", body, as_json=as_json)


@config.command()
def unset(
    keys: Annotated[list[str], typer.Argument(metavar="KEY...", help="Such as training.steps.")],
    dry_run: DryRunOption = False,
    reason: ReasonOption = "",
    revision: RevisionOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Return cluster-wide settings to their built-in defaults."""
    body = {"unset": keys, "dry_run": dry_run, "reason": reason, "revision": revision}
    _send_settings_change(resolve_node_target(url, data_dir), "/admin/config", body, as_json=as_json)


@config.command()
def apply(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Settings file, as for --config.")],
    prune: PruneOption = False,
    dry_run: DryRunOption = False,
    reason: ReasonOption = "",
    revision: RevisionOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Set all cluster-wide settings of a file in one step; its per-node settings are skipped."""
    from ringrift_core.config.settings_patch import read_cluster_file

    values, warnings = read_cluster_file(file)
    for warning in warnings:
        typer.echo(f"note: {warning}", err=True)
    reason = reason or f"from {file.name}"
    body = {"set": values, "prune": prune, "dry_run": dry_run, "reason": reason, "revision": revision}
    _send_settings_change(resolve_node_target(url, data_dir), "/admin/config", body, as_json=as_json)


@config.command()
def diff(
    file: Annotated[Path | None, typer.Argument(metavar="FILE", help="Show what applying this file changes.")] = None,
    prune: PruneOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Show where the cluster's settings differ from the defaults and from the node's own, or from a file."""
    from p2p.api.schemas.cluster_settings import ClusterConfig
    from p2p.cli.views.settings import format_settings_diff

    if file is not None:
        apply(file, prune=prune, dry_run=True, url=url, data_dir=data_dir, as_json=as_json)
        return
    if prune:
        raise typer.BadParameter("--prune requires a FILE")
    content = call_node(resolve_node_target(url, data_dir), "/config/cluster")
    typer.echo(content if as_json else "\n".join(format_settings_diff(parse_response(ClusterConfig, content))))


@config.command()
def history(url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False) -> None:
    """List the latest revisions of the cluster's settings: who changed what, and when."""
    from p2p.api.schemas.cluster_settings import ConfigHistory
    from p2p.cli.views.settings import format_history

    content = call_node(resolve_node_target(url, data_dir), "/config/history")
    typer.echo(content if as_json else "\n".join(format_history(parse_response(ConfigHistory, content))))


@config.command()
def undo(
    number: Annotated[
        int | None, typer.Argument(metavar="REVISION", help="Default: the latest change that is not undone.")
    ] = None,
    dry_run: DryRunOption = False,
    reason: ReasonOption = "",
    revision: RevisionOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Revert the changes of one revision, as a new revision; repeat to go further back."""
    body = {"undo": number, "dry_run": dry_run, "reason": reason, "revision": revision}
    _send_settings_change(resolve_node_target(url, data_dir), "/admin/config/undo", body, as_json=as_json)


@config.command()
def convert(
    file: Annotated[Path, typer.Argument(metavar="FILE", help="Settings file, hosts file or node.conf.")],
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="New file to write (default: NAME.converted.EXT beside FILE).")
    ] = None,
) -> None:
    """Write a copy of a file of the original AI service in the current format; needs no node."""
    from ringrift_core.config.compat.conversion import convert_file
    from ringrift_core.config.environment import copy_environment

    output = output or file.parent / f"{file.stem}.converted{file.suffix}"
    migration = convert_file(file, output, copy_environment())
    typer.echo("\n".join([*migration.summarize(), f"wrote {output}; review it, then use it in place of {file}"]))


def change_game(
    context: typer.Context,
    game: GameArgument,
    dry_run: DryRunOption = False,
    reason: ReasonOption = "",
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Add, pause, resume or remove a game, depending on the name of the command."""
    body = {"action": str(context.info_name).removesuffix("-game"), "game": game, "dry_run": dry_run, "reason": reason}
    _send_settings_change(resolve_node_target(url, data_dir), "/admin/config/games", body, as_json=as_json)


for action, summary in GAME_COMMANDS.items():
    config.command(f"{action}-game", help=summary)(change_game)


def _parse_assignments(assignments: list[str]) -> dict[str, str]:
    """Split `KEY=VALUE` arguments. `KEY VALUE` also works for a single setting.

    The values stay text: the node parses them, since it may be newer than this command.
    """
    with pause_gc_for_imports():
        from ringrift_core.config.settings_patch import reject_per_node_key

    if len(assignments) == 2 and "=" not in "".join(assignments):
        assignments = ["=".join(assignments)]
    values: dict[str, str] = {}
    for assignment in assignments:
        key, equals, value = (part.strip() for part in assignment.partition("="))
        if not (key and equals):
            raise typer.BadParameter("use KEY=VALUE for each setting, such as training.steps=1500")
        if key in values:
            raise typer.BadParameter(f"{key} is given twice; keep one")
        reject_per_node_key(key)  # its value may be a secret, which should not leave this machine
        values[key] = value
    return values


def _send_settings_change(node: NodeTarget, path: str, body: Mapping[str, object], *, as_json: bool) -> None:
    from p2p.api.schemas.cluster_settings import ConfigChangeResult
    from p2p.cli.views.settings import format_settings_change

    content = call_node(node, path, "POST", body)
    typer.echo(content if as_json else "\n".join(format_settings_change(parse_response(ConfigChangeResult, content))))
