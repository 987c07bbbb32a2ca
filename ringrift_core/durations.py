"""Parses the durations that people type into options."""

import re

from ringrift_core.errors import InvalidArgumentError

UNITS_S = {"d": 86_400, "h": 3600, "m": 60, "s": 1}
NUMBER = r"\d{1,6}|\d{0,6}\.\d{1,6}"
DURATION = re.compile("".join(f"(?:({NUMBER}){unit})?" for unit in UNITS_S), re.ASCII)


def parse_duration_s(text: str) -> float:
    """Parse a duration such as 90m, 1.5h, 12H or `1h 30m`. Raises InvalidArgumentError if it is invalid or zero."""
    match = DURATION.fullmatch(text.lower().replace(" ", ""))
    counts = zip(match.groups(), UNITS_S.values(), strict=True) if match else ()
    seconds = sum(float(count or 0) * unit_s for count, unit_s in counts)
    if not seconds:
        raise InvalidArgumentError(f"{text[:40]!r} is not a duration; use a value such as 90m, 1.5h or 1h30m")
    return seconds
