"""Formats single values and times for a terminal."""

import json
from datetime import UTC, datetime

from managers.state.printable_line import one_line

LINE_CHARS_MAX = 1000  # longer lines are truncated


def format_value(value: object) -> str:
    """Format any JSON value in one line."""
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    return one_line(text)


def format_time(seconds: float) -> str:
    """Format Unix seconds as a date and time in this machine's time zone."""
    return to_local_datetime(seconds).strftime("%Y-%m-%d %H:%M:%S")


def to_local_datetime(seconds: float) -> datetime:
    """Convert Unix seconds to this machine's time zone. An impossible time becomes the epoch."""
    try:
        return datetime.fromtimestamp(seconds, UTC).astimezone()
    except OverflowError, ValueError, OSError:  # a node may send any number
        return datetime.fromtimestamp(0, UTC)
