"""The commands `ringrift nodes`: list the nodes, read a node's log, and drain, pause, resume or remove one."""

import time
from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated
from urllib.parse import quote

import typer

from p2p.cli.console import make_console
from p2p.cli.shared_options import parse_duration
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    parse_json_object,
    parse_response,
    resolve_node_target,
)

POLL_S = 1.0
RETRY_MAX_S = 30.0  # how long an accepted request waits for a new leader

nodes = typer.Typer(
    help="List the nodes of the cluster; drain, pause, resume or remove one, or read its log.",
    invoke_without_command=True,
)

NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="Name of the node, as ringrift nodes shows it.")]
WaitOption = Annotated[bool, typer.Option("--wait", help="Wait until the machine can be switched off.")]
ForOption = Annotated[
    str | None,
    typer.Option("--for", metavar="TIME", help="Resume automatically after this time, such as 90m, 2h or 1h30m."),
]

AllOption = Annotated[bool, typer.Option("--all", help="List every node, also in a large cluster.")]
LinesOption = Annotated[int, typer.Option("--lines", "-n", min=1, max=5000, help="How many lines to print.")]
ResultsOption = Annotated[bool, typer.Option("--with-results", help="Also delete the guest's games from all nodes.")]


@nodes.callback()
def _list_nodes_by_default(
    context: typer.Context,
    list_all: AllOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """List the nodes with their role, version, address, use and jobs, and why some are slower than expected."""
    if context.invoked_subcommand is None:
        _print_nodes(resolve_node_target(url, data_dir), list_all=list_all, as_json=as_json)
    elif url is not None or data_dir is not None or as_json or list_all:
        raise typer.BadParameter(f"put options after {context.invoked_subcommand}")


@nodes.command()
def drain(
    node: NodeArgument,
    wait: WaitOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Give a node no new jobs, let its jobs finish and copy its files; then its machine can be switched off."""
    _send_node_admin_action(resolve_node_target(url, data_dir), node, "drain", wait=wait, as_json=as_json)


@nodes.command()
def pause(
    node: NodeArgument,
    for_time: ForOption = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Free the GPUs and cores of a machine for its owner within seconds; its jobs continue elsewhere.

    On that machine itself, this works even while the cluster has no leader.
    """
    body: dict[str, object] = {} if for_time is None else {"for_s": parse_duration(for_time)}
    _send_node_admin_action(resolve_node_target(url, data_dir), node, "pause", body, as_json=as_json)


@nodes.command("unretire", help="The same as `resume`.")
@nodes.command()
def resume(
    node: NodeArgument, url: UrlOption = None, data_dir: FolderOption = None, as_json: RawJsonOption = False
) -> None:
    """Let a node accept jobs again after a pause or a drain."""
    _send_node_admin_action(resolve_node_target(url, data_dir), node, "resume", as_json=as_json)


@nodes.command()
def remove(
    node: NodeArgument,
    with_results: ResultsOption = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Remove a node and its key from the cluster, which frees its name. If it is still running, it exits."""
    body: dict[str, object] = {"with_results": True} if with_results else {}
    _send_node_admin_action(resolve_node_target(url, data_dir), node, "remove", body, wait=True, as_json=as_json)


@nodes.command()
def log(
    node: NodeArgument,
    lines: LinesOption = 200,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: RawJsonOption = False,
) -> None:
    """Print the end of the log of any node that is running."""
    from p2p.api.schemas.responses import NodeLogResponse

    content = call_node(resolve_node_target(url, data_dir), f"/nodes/{_validate_node_name(node)}/log?lines={lines}")
    typer.echo(content if as_json else "\n".join(parse_response(NodeLogResponse, content).lines))


def _print_nodes(target: NodeTarget, *, list_all: bool, as_json: bool) -> None:
    from p2p.api.schemas.responses import ClusterUsageResponse, NodesResponse
    from p2p.cli.views.cluster_tables import render_members
    from ringrift_core.errors import RingriftError

    content = call_node(target, "/nodes")
    if as_json:
        typer.echo(content)
        return
    rows = parse_response(NodesResponse, content).nodes
    try:
        response = parse_response(ClusterUsageResponse, call_node(target, "/usage"))
        usage = response.nodes
        note = response.note
    except RingriftError as error:
        usage = {}
        note = f"roles, use and jobs are not available: {error}"

    first_section, *other_sections = render_members(rows, usage, list_all=list_all)
    make_console().print(first_section)
    for section in other_sections:
        make_console().print("", section)
    if note:
        typer.echo(f"note: {note}", err=True)


def _validate_node_name(node: str) -> str:
    """Return the name of a node if it is safe to use in a path. Raises BadParameter if not."""
    if not node.strip(".") or quote(node, safe="") != node:
        raise typer.BadParameter(f"{node[:100]!r} is not a node name; `ringrift nodes` lists them")
    return node


def _send_node_admin_action(
    target: NodeTarget,
    node: str,
    action: str,
    body: Mapping[str, object] = MappingProxyType({}),
    *,
    wait: bool = False,
    as_json: bool,
) -> None:
    """Send an admin request and print its progress. With `wait`, repeat it until it is done."""
    path = f"/admin/nodes/{_validate_node_name(node)}/{action}"
    last_text = ""
    content = call_node(target, path, "POST", dict(body))
    while True:
        progress = parse_json_object(content)
        text = _format_drain_progress(progress)
        if not as_json and text != last_text:
            typer.echo(text)
            last_text = text
        if progress.get("done") or not wait:
            break
        time.sleep(POLL_S)
        content = _post_with_retries(target, path, body)
    if as_json:
        typer.echo(content)


def _post_with_retries(target: NodeTarget, path: str, body: Mapping[str, object]) -> bytes:
    """Repeat a request that was accepted before. Another node may have to become leader first."""
    from ringrift_core.errors import RingriftError

    deadline = time.monotonic() + RETRY_MAX_S
    while True:
        try:
            return call_node(target, path, "POST", dict(body))
        except RingriftError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(POLL_S)


def _format_drain_progress(progress: dict[str, object]) -> str:
    """Return the node's state, and a line for each pending step."""
    from managers.state.printable_line import one_line

    waits = progress.get("waits")
    lines = [one_line(str(progress.get("text")))]
    if isinstance(waits, list):
        lines += [f"  waiting: {one_line(str(step))}" for step in waits]
    return "\n".join(lines)
