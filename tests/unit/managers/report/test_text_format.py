"""Numbers, times and lists as people say them."""

import pytest

from managers.report.text_format import (
    as_sentence,
    format_ago,
    format_duration,
    format_eta_range,
    format_since,
    join_names,
    spell_number,
)

NOON = 1_766_232_000.0  # 20 December 2025


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(59, "less than a minute"), (60, "1 minute"), (3599, "59 minutes"), (7200, "2 hours"), (86_400 * 3, "3 days")],
)
def test_a_duration_is_told_in_its_largest_unit(seconds: float, text: str):
    assert format_duration(seconds) == text


def test_after_a_day_a_time_is_told_by_its_date():
    assert (format_ago(NOON - 1200, NOON), format_since(NOON - 1200, NOON)) == ("20 minutes ago", "for 20 minutes")
    assert (format_ago(NOON - 90_000, NOON), format_since(NOON - 90_000, NOON)) == (
        "on 19 December",
        "since 19 December",
    )


@pytest.mark.parametrize(
    ("low", "high", "text"),
    [(3700, 7300, "in 1 to 2 hours"), (1900, 7300, "in 31 minutes to 2 hours"), (5, 7300, "within 2 hours"),
     (3700, 3800, "in 1 hour"), (1, 2, "in less than a minute")],
)  # fmt: skip
def test_a_range_names_its_unit_once(low: float, high: float, text: str):
    assert format_eta_range(low, high) == text


def test_lists_and_counts():
    assert [join_names(["a"]), join_names(["a", "b"]), join_names("abc"), join_names("abcde")] == [
        "a", "a and b", "a, b and c", "a, b, c and 2 more",
    ]  # fmt: skip
    assert [spell_number(count) for count in (1, 7, 1200)] == ["one", "seven", "1,200"]


def test_a_sentence_ends_and_keeps_names_as_they_are():
    assert (as_sentence("silent for 40 s"), as_sentence("hex8_2p waits."), as_sentence("")) == (
        "Silent for 40 s.", "hex8_2p waits.", "",
    )  # fmt: skip
