"""This machine's time, for composition roots and commands. Other code takes a clock as an argument."""

from datetime import UTC, datetime


def wall_clock() -> float:
    """Return unix seconds, which are comparable with the dates of files and with the times of other machines."""
    return datetime.now(UTC).timestamp()
