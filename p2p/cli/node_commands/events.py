"""`ringrift events`: prints past events and, with --follow, new ones; `incidents` prints only incidents."""

import json
import time
from contextlib import suppress
from itertools import dropwhile
from typing import TYPE_CHECKING, Annotated
from urllib.parse import urlencode

import typer

from p2p.cli.target_node import (
    FolderOption,
    NodeTarget,
    UrlOption,
    call_node,
    parse_response,
    resolve_node_target,
)
from p2p.transport.client.errors import NodeUnreachable

if TYPE_CHECKING:
    from managers.events.records import EventRow

PAGE = 200  # most events that are requested at once
PAUSE_S = 1.0  # pause before the next request when there was nothing new
OUTAGE_MAX_S = 60.0  # how long --follow waits for a node that is not responding, such as during a restart


def events(
    since: Annotated[
        str | None,
        typer.Option(
            help="Start after the event with this number (first column; default: at the earliest event kept)."
        ),
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", help="Keep printing new events until Ctrl-C.")] = False,
    types: Annotated[
        list[str] | None,
        typer.Option(
            "--type", metavar="TYPE", help="Only events of this type, such as TRAINING_COMPLETED (repeatable)."
        ),
    ] = None,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")] = False,
) -> None:
    """Print the events of a node; --follow continues after a restart of the node."""
    node = resolve_node_target(url, data_dir)
    with suppress(KeyboardInterrupt):
        _print_events(node, since, types or [], as_json=as_json, follow=follow)


def incidents(
    follow: Annotated[bool, typer.Option("--follow", help="Keep printing new incidents until Ctrl-C.")] = False,
    url: UrlOption = None,
    data_dir: FolderOption = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object per line.")] = False,
) -> None:
    """Print the incident history of a node: outages, leader changes and other problems, oldest first."""
    from managers.events.catalog import INCIDENT_TYPES

    with suppress(KeyboardInterrupt):
        node = resolve_node_target(url, data_dir)
        count = _print_events(node, None, sorted(INCIDENT_TYPES), as_json=as_json, follow=follow)
        if not count and not as_json:
            typer.echo("No incidents have been recorded.")


def _print_events(node: NodeTarget, since: str | None, types: list[str], *, as_json: bool, follow: bool) -> int:
    """Print the events page by page, and return their number."""
    from p2p.api.schemas.responses import EventsResponse
    from p2p.cli.views.events import format_event

    cursor = since
    outage_s = 0.0
    count = 0
    while True:
        try:
            content = call_node(node, build_events_path(cursor, types))
        except NodeUnreachable:
            if not follow or cursor is None or outage_s >= OUTAGE_MAX_S:
                raise
            outage_s += PAUSE_S
            time.sleep(PAUSE_S)
            continue

        outage_s = 0.0
        page = parse_response(EventsResponse, content)
        if page.gap and cursor is not None:
            typer.echo(
                f"note: some events after {cursor} are missing; the node no longer keeps them, or that event "
                "number comes from another data folder",
                err=True,
            )
        # A node that joins a cluster has always missed the events before that, which is not an incident.
        events = list(page.events if count or not types else dropwhile(_is_gap, page.events))
        lines = map(json.dumps, json.loads(content)["events"]) if as_json else map(format_event, events)
        for line in lines:
            typer.echo(line)
        count += len(events)

        previous_cursor = cursor
        cursor = page.next
        if not page.events or cursor == previous_cursor:
            if not follow:
                return count
            time.sleep(PAUSE_S)


def _is_gap(event: "EventRow") -> bool:
    return event.type == "EVENTS_MISSED"


def build_events_path(since: str | None, types: list[str]) -> str:
    """Build the path that requests the events after the cursor `since`."""
    query = {"limit": str(PAGE)}
    if since is not None:
        query["since"] = since
    if types:
        query["types"] = ",".join(types)
    return f"/events?{urlencode(query)}"
