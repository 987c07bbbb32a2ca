"""Formats events for a terminal."""

from managers.events.catalog import INCIDENT_TYPES, ExperimentEnded
from managers.events.records import EventRow
from managers.state.printable_line import one_line
from p2p.cli.views.values import LINE_CHARS_MAX, format_time, format_value

PAYLOAD_CHARS_MAX = 200


def format_event(event: EventRow) -> str:
    """Format an event as a line, with its time in this machine's time zone."""
    time = format_time(event.timestamp)
    if event.type in {*INCIDENT_TYPES, ExperimentEnded.type}:
        return f"{event.seq} {time} {event.type} {event.text}"
    payload = format_value(dict(event.payload)) if event.payload else ""
    text = payload if len(payload) <= PAYLOAD_CHARS_MAX else f"{payload[: PAYLOAD_CHARS_MAX - 1]}…"
    return one_line(f"{event.seq} {time} {event.type} {event.source} {text}", LINE_CHARS_MAX)
