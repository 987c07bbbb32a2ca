"""The commands `ringrift upgrade`: show whether all members run this release, and finalize the upgrade."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from p2p.cli.target_node import RawJsonOption, UrlOption, call_node, parse_response, resolve_node_target

if TYPE_CHECKING:
    from p2p.membership.upgrade_status import FinalizeResponse, UpgradeStatus
    from ringrift_core.config.schema import Settings

TEXT_CHARS_MAX = 4000

upgrade = typer.Typer(help="Show the state of an upgrade, or finalize it.", no_args_is_help=True)

FolderOption = Annotated[
    Path | None, typer.Option("--data-dir", help="Data folder of a running node, or of a stopped single node.")
]
IgnoreOfflineOption = Annotated[
    bool,
    typer.Option("--ignore-offline", help="Do not wait for offline members; they must be upgraded before they return."),
]


@upgrade.command()
def status(url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False) -> None:
    """Show the cluster's state schema, and which members support the newest one."""
    from managers.state.printable_line import one_line
    from p2p.membership.upgrade_status import UpgradeStatus

    settings = _settings_if_node_stopped(url, data_dir)
    if settings is None:
        content = call_node(resolve_node_target(url, data_dir), "/upgrade")
    else:
        content = _offline_upgrade_status(settings).model_dump_json().encode()
    if as_json:
        typer.echo(content)
        return
    report = parse_response(UpgradeStatus, content)
    width = max((len(member.node) for member in report.members), default=0)
    for member in report.members:
        typer.echo(f"{one_line(member.node):{width}}  {member.status.replace('_', ' ')}")
    typer.echo(one_line(report.text, TEXT_CHARS_MAX))


@upgrade.command()
def finalize(
    ignore_offline: IgnoreOfflineOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Switch the cluster to the newest state schema. Afterwards no node can go back to an earlier release."""
    from managers.state.printable_line import one_line
    from p2p.membership.upgrade_status import FinalizeResponse

    settings = _settings_if_node_stopped(url, data_dir)
    if settings is None:
        body = {"ignore_offline": ignore_offline}
        content = call_node(resolve_node_target(url, data_dir), "/admin/upgrade/finalize", "POST", body)
    else:
        content = _finalize_offline(settings, ignore_offline=ignore_offline).model_dump_json().encode()
    typer.echo(content if as_json else one_line(parse_response(FinalizeResponse, content).text, TEXT_CHARS_MAX))


def _settings_if_node_stopped(url: str | None, data_dir: Path | None) -> "Settings | None":
    """Return the settings for the chosen or current folder, if it has a log and no running node.

    Finalizing cannot be undone, so such a folder takes precedence over whichever node has the default port.
    """
    from managers.machine.node_folder import NodeFolder
    from p2p.cli.commands.loop import load_cli_settings
    from p2p.transport.client.unix_socket import is_node_running
    from ringrift_core.config.environment import URL_VARIABLES, copy_environment

    has_url_variable = any(map(copy_environment().get, URL_VARIABLES))
    names_url = url is not None or (data_dir is None and has_url_variable)
    root = (data_dir or Path()).absolute()
    if names_url or not NodeFolder(root).log.exists() or is_node_running(root):
        return None
    return load_cli_settings(None, None, [], {"node.data_dir": str(root)}, None).settings


def _offline_upgrade_status(settings: "Settings") -> "UpgradeStatus":
    from managers.state.schema import SCHEMA_NEWEST
    from p2p.cli.commands.loop import run_coroutine
    from p2p.membership.upgrade_status import build_upgrade_status
    from p2p.node.data_folder import open_stopped_node_state

    async def load() -> "UpgradeStatus":
        async with open_stopped_node_state(settings) as consensus:
            state = consensus.state
        # The node that has the log founded the cluster, so it is the first member. The schemas of the others are
        # unknown.
        members = enumerate(state.members)
        schema_by_node = {node: None if index else SCHEMA_NEWEST for index, node in members}
        return build_upgrade_status(state.schema_version, schema_by_node)

    return run_coroutine(load())


def _finalize_offline(settings: "Settings", *, ignore_offline: bool) -> "FinalizeResponse":
    from managers.state.commands import FinalizeUpgrade
    from p2p.cli.commands.loop import commit_command_offline, run_coroutine
    from p2p.membership.upgrade_status import build_finalize_response, describe_blockers, members_with_status
    from ringrift_core.errors import RingriftError

    report = _offline_upgrade_status(settings)
    if report.finalized:
        return build_finalize_response(changed=False)
    if describe_blockers(report.members, ignore_offline=ignore_offline):
        raise RingriftError(report.text)
    result = run_coroutine(commit_command_offline(settings, FinalizeUpgrade(schema_version=report.newest_schema)))
    if not result.accepted:
        raise RingriftError(f"the upgrade was not finalized: {result.reason}")
    return build_finalize_response(changed=True, ignored=members_with_status(report.members, "offline"))
