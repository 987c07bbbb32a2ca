"""Formats numbers, times and lists for sentences that people read; pure."""

from collections.abc import Sequence
from datetime import UTC, datetime

from ringrift_core.units import DAY_S, HOUR_S, MINUTE_S

NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten", "eleven", "twelve")
NAMES_MAX = 3  # a sentence lists this many names, and counts the others


def spell_number(count: int) -> str:
    """Write a count as a word if it is at most twelve, and in digits otherwise."""
    return NUMBERS[count] if 0 <= count < len(NUMBERS) else f"{count:,}"


def count_with_noun(count: int, noun: str) -> str:
    """Return a count in digits with its noun: `1 machine`, `7 machines`."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def upper_first(text: str) -> str:
    """Capitalize the first letter. Use it only for text that begins with a word, not with a name."""
    return text[:1].upper() + text[1:]


def join_names(names: Sequence[str]) -> str:
    """Join names for a sentence: `a, b and c`, or `a, b, c and 4 more`."""
    if len(names) > NAMES_MAX:
        return f"{', '.join(names[:NAMES_MAX])} and {len(names) - NAMES_MAX} more"
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def format_duration(seconds: float) -> str:
    """Return a duration in its largest unit: `20 minutes`, `9 hours`, `3 days`."""
    for unit, length_s in (("day", DAY_S), ("hour", HOUR_S), ("minute", MINUTE_S)):
        if seconds >= length_s:
            return count_with_noun(int(seconds // length_s), unit)
    return "less than a minute"


def format_ago(at: float, now: float) -> str:
    """Say when something happened: `20 minutes ago`, or the date if it is more than a day ago."""
    return f"{format_duration(now - at)} ago" if now - at < DAY_S else f"on {format_date(at)}"


def format_since(at: float, now: float) -> str:
    """Say how long something has lasted: `for 9 hours`, or `since` and a date if it is more than a day."""
    return f"for {format_duration(now - at)}" if now - at < DAY_S else f"since {format_date(at)}"


def format_eta_range(low_s: float, high_s: float) -> str:
    """Say when something is expected: `in 1 to 2 hours`."""
    low = format_duration(low_s)
    high = format_duration(high_s)
    if low == high:
        return f"in {low}"
    if low_s < MINUTE_S:
        return f"within {high}"
    low_count, low_unit = low.split()
    high_unit = high.split()[1]
    if low_unit.rstrip("s") == high_unit.rstrip("s"):
        return f"in {low_count} to {high}"
    return f"in {low} to {high}"


def format_date(at: float) -> str:
    """Return the day of a time in unix seconds, in UTC: `18 December`."""
    day = datetime.fromtimestamp(at, UTC)
    return f"{day.day} {day:%B}"


def add_period(text: str) -> str:
    """End a text with a full stop, unless it is empty or already ends a sentence."""
    return text if not text or text.endswith((".", "!", "?", "…")) else f"{text}."


def as_sentence(text: str, name: str = "") -> str:
    """Turn a text into a sentence. The first word is capitalized unless it is `name`, or a name such as `hex8_2p`."""
    first_word = text.partition(" ")[0].strip(":,;")
    return add_period(upper_first(text) if first_word.isalpha() and first_word != name else text)


def format_short_duration(seconds: float) -> str:
    """Return a duration as a short text, in seconds, minutes or hours."""
    if seconds < 90:
        return f"{seconds:.0f} s"
    return f"{seconds / 60:.0f} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"
