"""Parses durations such as 90m, 2h or 1h30m."""

import re

import typer

DURATION_PATTERN = re.compile(r"(?:(\d{1,5})d)?(?:(\d{1,5})h)?(?:(\d{1,5})m)?(?:(\d{1,6})s)?", re.ASCII)
UNITS_S = (86_400, 3600, 60, 1)


def parse_duration(text: str) -> float:
    """The seconds of a duration; BadParameter if it is none, or 0."""
    found = DURATION_PATTERN.fullmatch(text)
    seconds = (
        0
        if found is None
        else sum(int(count or 0) * unit_s for count, unit_s in zip(found.groups(), UNITS_S, strict=True))
    )
    if not seconds:
        raise typer.BadParameter(f"{text[:40]!r} is not a duration; use a value such as 90m, 2h or 1h30m")
    return float(seconds)
