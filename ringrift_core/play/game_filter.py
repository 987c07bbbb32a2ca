"""Filters and paging for lists of games."""

from typing import NamedTuple

from ringrift_core.play.schemas import GameRow, ResultFilter, newest_first_key
from ringrift_core.records.seat_info import GameKind


class GamesQuery(NamedTuple):
    """The filters and the page of a list of games. A filter that is None matches every game."""

    game: str | None = None
    kind: GameKind | None = None
    model: str | None = None  # first digits of a digest
    after: tuple[float, str] | None = None  # time and id of the last game of the page before
    limit: int = 50
    result: ResultFilter | None = None  # won or lost by `model`, or what decided the game
    plies_min: int = 0
    plies_max: int | None = None
    surprise_min: int = 0  # above 0, games whose surprise is not known are left out
    gate: bool = False  # only the games of the latest gauntlet that tested `model`


def matches_query(row: GameRow, query: GamesQuery) -> bool:
    """Whether a game passes the filters; those for configuration and kind select files, and are not checked here."""
    models = (seat.sha256 or "" for seat in row.seats)
    is_of_model = query.model is None or any(digest.startswith(query.model) for digest in models)
    is_after_cursor = query.after is None or newest_first_key(row) > (-query.after[0], query.after[1])
    is_of_length = query.plies_min <= row.plies and (query.plies_max is None or row.plies <= query.plies_max)
    is_surprising = (row.surprise or 0) >= query.surprise_min
    return is_of_model and is_after_cursor and is_of_length and is_surprising and _passes_result_filter(row, query)


def _passes_result_filter(row: GameRow, query: GamesQuery) -> bool:
    """Whether a game has the requested result. A net that played against itself has both won and lost."""
    if query.result in {"won", "lost"}:
        wants_winner = query.result == "won"
        seats = (seat for number, seat in enumerate(row.seats, 1) if (number == row.winner) == wants_winner)
        return any((seat.sha256 or "").startswith(query.model or "") for seat in seats)
    reason = row.reason if row.reason in {"ring", "territory"} else "other"
    return query.result in {None, reason}
