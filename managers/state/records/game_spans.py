"""When the games of a configuration were counted, so that a summary can give those of any period.

The record stays bounded by merging neighbouring spans. A span's length grows with its age, so all periods are about
equally precise, and long pauses remain gaps between spans.
"""

from collections.abc import Sequence
from typing import NamedTuple

from managers.state.field_bounds import COUNT_MAX
from managers.state.records.base import Count, StateRecord, Time

SPANS_MAX = 48  # with a month of games, a span then lasts about a quarter of its age
NEWEST_SPAN_S = 60.0  # games are added to the newest span for this long
UNKNOWN_START = 0.0  # the `first_at` of games that were counted without their times


class GameSpan(StateRecord):
    """The games that were counted from one time to another."""

    first_at: Time
    last_at: Time
    games: Count


class PeriodGames(NamedTuple):
    """The games of a period."""

    games: int
    is_exact: bool  # False: the period begins within a span, whose games are taken to be evenly spread


def add_games(spans: tuple[GameSpan, ...], games: int, now: float) -> tuple[GameSpan, ...]:
    """Record games that have just been counted."""
    if games <= 0:
        return spans
    extended = (*spans, GameSpan(first_at=now, last_at=now, games=games))
    if spans and now - spans[-1].first_at < NEWEST_SPAN_S:
        return _merge_with_next(extended, len(spans) - 1)
    if len(extended) <= SPANS_MAX:
        return extended

    def merged_share_of_age(index: int) -> float:
        first_at = extended[index].first_at
        return (extended[index + 1].last_at - first_at) / (now - first_at)

    return _merge_with_next(extended, min(range(len(spans)), key=merged_share_of_age))


def count_games_since(spans: Sequence[GameSpan], since: float) -> PeriodGames | None:
    """Count the games from a time on. Return None if it is among games whose times are unknown."""
    games = sum(span.games for span in spans if span.first_at >= since)
    split_span = next((span for span in spans if span.first_at < since <= span.last_at), None)
    if split_span is None:
        return PeriodGames(games, is_exact=True)
    if split_span.first_at == UNKNOWN_START:
        return None
    share = (split_span.last_at - since) / (split_span.last_at - split_span.first_at)
    return PeriodGames(games + round(share * split_span.games), is_exact=False)


def _merge_with_next(spans: tuple[GameSpan, ...], index: int) -> tuple[GameSpan, ...]:
    earlier, later = spans[index : index + 2]
    games = min(COUNT_MAX, earlier.games + later.games)
    merged = GameSpan(first_at=earlier.first_at, last_at=later.last_at, games=games)
    return (*spans[:index], merged, *spans[index + 2 :])
