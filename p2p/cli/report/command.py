"""`ringrift report`: writes the dashboard of a run, with recorded games, as one HTML page that needs no node."""

from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated
from urllib.parse import urlencode

import typer

from p2p.cli.console import make_console
from p2p.cli.node_commands.status import PeriodOption
from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)

BYTES_MAX = 5_000_000
HEADER_BYTES = 1000  # a report has its marker within this many bytes of its start


def report(
    file: Annotated[Path, typer.Argument(help="The page to write, such as run.html.", show_default=False)],
    url: UrlOption = None,
    data_dir: FolderOption = None,
    force: Annotated[bool, typer.Option("--force", help="Overwrite the file even if it is not a report.")] = False,
    period: PeriodOption = "budget",
) -> None:
    """Write the dashboard of a node, with some games, as one HTML page of at most 5 MB that opens offline.

    The summary is also printed. If no node is running in --data-dir, both show what that folder contains.
    """
    from managers.report.status_records import NodeStatus
    from managers.report.summary.records import ClusterSummary, parse_period
    from p2p.cli.report.capture import ResponseRecorder, capture_dashboard_responses
    from p2p.cli.report.packer import build_report_page
    from p2p.cli.views.summary import render_summary
    from ringrift_core.storage import write_atomic

    parse_period(period)
    validate_output_file(file, force=force)
    fetch = live_or_offline_fetcher(resolve_node_target(url, data_dir))
    status_json = fetch("/status")
    status = parse_response(NodeStatus, status_json)
    recorder = ResponseRecorder(fetch, BYTES_MAX - len(build_report_page(status.at, {})))
    recorder.store_if_fits("status", status_json)
    summary = recorder.fetch_and_store(ClusterSummary, "summary", f"?{urlencode({'period': period})}")
    capture_dashboard_responses(recorder, status)

    content = build_report_page(status.at, recorder.responses)
    write_atomic(file, content)
    typer.echo(
        f"{file}: {len(content) / 1e6:.1f} MB, data from {status.node_id} at "
        f"{datetime.fromtimestamp(status.at, UTC):%Y-%m-%d %H:%M} UTC"
    )
    if recorder.left_out:
        typer.echo(f"left out: {recorder.left_out} older games and logs, because of the size or time limit")
    if summary is not None:
        make_console().print("", render_summary(summary), crop=False)


def live_or_offline_fetcher(node: NodeTarget) -> Callable[[str], bytes]:
    """Return a function that sends GET requests to a node, or answers them from its folder if it is stopped."""
    from p2p.transport.client.errors import NodeUnreachable

    try:
        call_node(node, "/status")
    except NodeUnreachable:
        if node.http is not None:
            raise
        from p2p.cli.report.stopped_node import load_offline_node

        responder = load_offline_node(node.data_dir)
        typer.echo("no node is running in that folder, so the report has no machines, events or logs", err=True)
        return responder.handle_get
    return lambda path: call_node(node, path)


def validate_output_file(file: Path, *, force: bool) -> None:
    """Raise RingriftError if browsers would not open the file, or if writing it would destroy another file."""
    from p2p.cli.report.packer import REPORT_MARKER
    from ringrift_core.errors import RingriftError

    if file.suffix.lower() not in {".html", ".htm"}:
        raise RingriftError(
            f"{file}: a report must be an HTML file; name it {file.name}.html, so that a browser can open it"
        )
    if not file.parent.is_dir():
        raise RingriftError(f"{file.parent}: this folder does not exist")
    if file.is_dir():
        raise RingriftError(f"{file} is a folder")
    if file.exists() and not force:
        with file.open("rb") as stream:
            if REPORT_MARKER not in stream.read(HEADER_BYTES):
                raise RingriftError(f"{file} exists and is not a report; use --force to overwrite it")
