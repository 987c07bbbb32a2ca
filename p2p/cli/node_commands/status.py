"""`ringrift status`, which shows how a running node is doing, and `probe`, a container's health check."""

from http import HTTPStatus
from typing import TYPE_CHECKING, Annotated
from urllib.parse import urlencode

import typer

from p2p.cli.console import make_console, watch_status
from p2p.cli.shared_options import pause_gc_for_imports
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    RawJsonOption,
    UrlOption,
    call_node,
    call_or_read_node,
    parse_response,
    resolve_node_target,
)
from p2p.transport.client.errors import NodeRefusal
from ringrift_core.errors import RingriftError

if TYPE_CHECKING:
    from rich.console import RenderableType

    from managers.report.status_records import NodeStatus
    from managers.report.summary.records import ClusterSummary

WATCH_S = 1.0  # pause between two requests; a node updates its status once a second
WatchOption = Annotated[bool, typer.Option("--watch", help="Refresh the display every second, until Ctrl-C.")]
LiveOption = Annotated[bool, typer.Option("--live", help="Check only that the node responds, even without a cluster.")]
PeriodOption = Annotated[
    str,
    typer.Option("--period", help="What to summarize: budget (since the last rent --budget), all, or a time like 12h."),
]
SummaryOption = Annotated[bool, typer.Option("--summary", help="Show only the summary, also with --json.")]
NO_SUMMARY = "note: no summary is available from this address; it needs the main port of a healthy node"


def status(
    url: UrlOption = None,
    data_dir: FolderOption = None,
    watch: WatchOption = False,
    as_json: RawJsonOption = False,
    period: PeriodOption = "budget",
    only_summary: SummaryOption = False,
    only_plans: Annotated[bool, typer.Option("--plan", help="Show how each game learns next, and why.")] = False,
) -> None:
    """Show what got stronger, what it cost and what to do next, followed by problems, champions and jobs."""
    node = resolve_node_target(url, data_dir)
    summary_path = f"/summary?{urlencode({'period': period})}"
    path = summary_path if only_summary else "/status"

    def render(content: bytes) -> "RenderableType":
        from managers.report.status_records import NodeStatus
        from managers.report.summary.records import ClusterSummary
        from p2p.cli.views.live_view import render_live_view
        from p2p.cli.views.status import render_header, render_jobs, render_plans
        from p2p.cli.views.summary import render_summary

        if only_summary:
            return render_summary(parse_response(ClusterSummary, content))
        if only_plans:
            return render_plans(parse_response(NodeStatus, content))
        node_status = parse_response(NodeStatus, content)
        summary = fetch_summary(node, summary_path)
        if watch:
            return render_live_view(render_header(node_status), node_status, summary, [render_jobs(node_status)])
        return render_node_status(node_status, summary)

    if watch:
        watch_status(node, render, WATCH_S, as_json=as_json, path=path)
        return
    with pause_gc_for_imports():
        content = call_or_read_node(node, path) if only_summary else call_node(node, path)
        if as_json:
            typer.echo(content)
        else:
            make_console().print(render(content), crop=False)


def fetch_summary(node: NodeTarget, path: str) -> "ClusterSummary | None":
    """Request the summary. Return None if the node fails to build it or does not offer it at this address."""
    from managers.report.summary.records import ClusterSummary

    try:
        return parse_response(ClusterSummary, call_node(node, path))
    except NodeRefusal as error:
        if error.status == HTTPStatus.BAD_REQUEST:  # the period is invalid
            raise
        if error.status != HTTPStatus.NOT_FOUND:
            typer.echo(f"warning: no summary: {error}", err=True)
        return None


def render_node_status(status: "NodeStatus", summary: "ClusterSummary | None" = None) -> "RenderableType":
    """Render the status of a node, what matters most first."""
    from rich.console import Group
    from rich.text import Text

    from p2p.cli.views.status import format_node_role, render_advice, render_header, render_status_body
    from p2p.cli.views.summary import render_summary

    role = Text(format_node_role(status))
    details = Group(*render_advice(status, summary), role, render_header(status), render_status_body(status))
    return Group(details, Text(NO_SUMMARY, "dim")) if summary is None else Group(render_summary(summary), "", details)


def probe(url: UrlOption = None, data_dir: FolderOption = None, live: LiveOption = False) -> None:
    """Exit with code 0 if a node is ready for requests; otherwise print the reason and exit with code 1."""
    node = resolve_node_target(url, data_dir)
    try:
        call_node(node, "/livez" if live else "/readyz")
    except RingriftError as error:
        typer.echo(error, err=True)
        raise typer.Exit(1) from None  # Docker reserves the usual code 2
    typer.echo("live" if live else "ready")
