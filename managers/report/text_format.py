"""Formats numbers, times and lists for sentences that people read; pure."""

from collections.abc import Sequence
from datetime import UTC, datetime

NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
NAMES_MAX = 3  # that a sentence lists; the others are counted
MINUTE_S = 60.0
HOUR_S = 3600.0
DAY_S = 86_400.0


def spell_number(count: int) -> str:
    """A count, up to twelve as a word."""
    return NUMBERS[count] if 0 <= count < len(NUMBERS) else f"{count:,}"


def count_with_noun(count: int, noun: str) -> str:
    """A count in digits with its noun: `1 machine`, `7 machines`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def spell_count_with_noun(count: int, noun: str) -> str:
    """The same with the count as a word: `one machine`, `seven machines`."""
    return f"{spell_number(count)} {noun}{'' if count == 1 else 's'}"


def upper_first(text: str) -> str:
    """The text with a capital letter at its start, for sentences that begin with a word and not with a name."""
    return text[:1].upper() + text[1:]


def join_names(names: Sequence[str]) -> str:
    """Names as in a sentence: `a, b and c`, or `a, b, c and 4 more`."""
    if len(names) > NAMES_MAX:
        return f"{', '.join(names[:NAMES_MAX])} and {len(names) - NAMES_MAX} more"
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def format_duration(seconds: float) -> str:
    """A duration in its largest unit: `20 minutes`, `9 hours`, `3 days`."""
    for unit, length_s in (("day", DAY_S), ("hour", HOUR_S), ("minute", MINUTE_S)):
        if seconds >= length_s:
            return count_with_noun(int(seconds // length_s), unit)
    return "less than a minute"


def format_ago(at: float, now: float) -> str:
    """When something happened: `20 minutes ago`, after a day the date."""
    return f"{format_duration(now - at)} ago" if now - at < DAY_S else f"on {format_date(at)}"


def format_since(at: float, now: float) -> str:
    """How long something has lasted: `for 9 hours`, after a day `since` its date."""
    return f"for {format_duration(now - at)}" if now - at < DAY_S else f"since {format_date(at)}"


def format_eta_range(low_s: float, high_s: float) -> str:
    """When something is expected: `in 1 to 2 hours`."""
    low = format_duration(low_s)
    high = format_duration(high_s)
    if low == high:
        return f"in {low}"
    if low_s < MINUTE_S:
        return f"within {high}"
    count, unit = low.split()
    other = high.split()[1]
    return f"in {count if unit.rstrip('s') == other.rstrip('s') else low} to {high}"


def format_date(at: float) -> str:
    """The day of a time in unix seconds, in UTC: `18 December`."""
    day = datetime.fromtimestamp(at, UTC)
    return f"{day.day} {day:%B}"


def add_period(text: str) -> str:
    """The text with a full stop at its end; "" stays empty."""
    return text if not text or text.endswith((".", "!", "?", "…")) else f"{text}."


def as_sentence(text: str) -> str:
    """The text as a sentence; the first word gets a capital letter unless it is a name such as `hex8_2p`."""
    return add_period(upper_first(text) if text.partition(" ")[0].strip(":,;").isalpha() else text)


def format_short_duration(seconds: float) -> str:
    """A duration as a short text, in seconds, minutes or hours."""
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"
