"""Checks stored matches and gauntlets: replays every game and recomputes every figure.

A match is valid if each of its games begins with its opening, has only legal decisions and ends as recorded. A gauntlet
is valid if its matches are valid and agree with its matchups.
"""

from collections.abc import Collection
from math import isclose
from pathlib import Path

import numpy as np

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.confidence_intervals import block_win_rate_interval
from ringrift_core.evaluation.gate.ablations import candidate_in_matchup
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, MatchupResult
from ringrift_core.evaluation.gate.sprt import Sprt
from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch, read_match
from ringrift_core.evaluation.matches.runner import MatchGameEnding, game_endings
from ringrift_core.evaluation.openings import NEWEST_BOOK, OpeningBook, play_openings
from ringrift_core.game import GameBatch

GAMES_AT_ONCE = 1024  # bounds the memory
TOLERANCE = 1e-6  # for figures that another machine computed


def check_match(match: StoredMatch) -> None:
    """Replay every game; StorageError names the first one that differs from its record.

    If the openings come from a book, it must be a book of this program, and no opening may be used twice.
    """
    book = _find_opening_book(match)
    if book is not None:
        used = [game.opening for game in match.games[:: match.players]]
        for block, number in enumerate(used):
            if number >= len(book.openings) or number in used[:block]:
                reused = "contains this opening, but it was already used in this match"
                problem = "has no such opening" if number >= len(book.openings) else reused
                raise StorageError(f"game {block * match.players}: opening {number}: {match.book} {problem}")
    for first in range(0, len(match.games), GAMES_AT_ONCE):
        part = match.games[first : first + GAMES_AT_ONCE]
        faults = find_replay_faults(match.config_key, part, book)
        if faults:
            row = min(faults)
            raise StorageError(f"game {first + row} does not match its record: {faults[row]}")


def check_gauntlet(result: GauntletResult, folder: Path, absent: Collection[str] = ()) -> tuple[StoredMatch, ...]:
    """Check the matches of a gauntlet, in `folder`, and its matchups against them; StorageError if one is invalid.

    Returns the matches, in the order of the matchups. For the `absent` ones only the statistics are checked.
    """
    matches: list[StoredMatch] = []
    for matchup in result.rows:
        if matchup.match in absent:
            _check_matchup_stats(matchup)
            continue
        match = read_match(folder / f"{matchup.match}.json")
        try:
            candidate = candidate_in_matchup(result.candidate, matchup.opponent)
        except RulesError as error:
            raise StorageError(f"the result has an invalid candidate: {error}") from None
        expected = (candidate, *[matchup.agent] * (match.players - 1))
        if (match.config_key, match.agents, match.book) != (result.config_key, expected, result.book):
            raise StorageError(
                f"inconsistent result: match {matchup.match} is not a match of {result.candidate.name} against "
                f"{matchup.agent.name}"
            )
        check_match(match)
        if tuple(match.blocks_by_wins()) != matchup.blocks:
            raise StorageError(
                f"inconsistent result: the score of match {matchup.match} (block counts {match.blocks_by_wins()}) does "
                f"not match the result against {matchup.opponent}"
            )
        _check_matchup_stats(matchup)
        matches.append(match)
    return tuple(matches)


def _check_matchup_stats(matchup: MatchupResult) -> None:
    try:
        test = Sprt(matchup.h0, matchup.h1, matchup.alpha, matchup.beta)
    except RulesError as error:
        raise StorageError(f"the result against {matchup.opponent} has an invalid test: {error}") from None
    low, high = block_win_rate_interval(matchup.blocks)
    recorded = (matchup.llr, matchup.low, matchup.high)
    found = (test.llr(matchup.blocks), low, high)
    if not all(isclose(*pair, rel_tol=TOLERANCE, abs_tol=TOLERANCE) for pair in zip(recorded, found, strict=True)):
        raise StorageError(
            f"inconsistent statistics: the result against {matchup.opponent} records llr, low and high as {recorded}, "
            f"but its games give {found}"
        )
    if test.outcome(matchup.blocks) is not matchup.outcome:
        raise StorageError(
            f"inconsistent outcome: the result against {matchup.opponent} is recorded as {matchup.outcome}, but its "
            f"test gives {test.outcome(matchup.blocks)}"
        )


def find_replay_faults(key: str, games: tuple[StoredGame, ...], book: OpeningBook | None) -> dict[int, str]:
    """Replay games in lockstep; return the faults by index of the game."""
    batch = GameBatch.start(key, len(games))
    faults: dict[int, str] = {}
    if book is not None:
        openings = [book.openings[game.opening] for game in games]
        begins = play_openings(GameBatch.start(key, len(games)), openings)
        for row, (game, begin) in enumerate(zip(games, begins, strict=True)):
            if list(game.decisions[: len(begin)]) != begin:
                faults[row] = f"it does not begin with opening {game.opening}"
    for i in range(max(len(game.decisions) for game in games)):
        rows = [row for row, game in enumerate(games) if len(game.decisions) > i and row not in faults]
        try:
            batch.apply([games[row].decisions[i] for row in rows], rows)
        except RulesError:
            _apply_and_record_illegal(batch, games, rows, i, faults)
    endings = _endings_of_finished_games(batch, games)
    for row, game in enumerate(games):
        if row not in faults:
            faults |= _compare_ending(row, game, endings.get(row))
    return faults


def _apply_and_record_illegal(
    batch: GameBatch, games: tuple[StoredGame, ...], rows: list[int], i: int, faults: dict[int, str]
) -> None:
    for row in rows:
        try:
            batch.apply([games[row].decisions[i]], [row])
        except RulesError:
            faults[row] = f"its decision {i}, {games[row].decisions[i]}, is not legal there"


def _endings_of_finished_games(batch: GameBatch, games: tuple[StoredGame, ...]) -> dict[int, MatchGameEnding]:
    rows = np.flatnonzero(batch.over).tolist()
    if not rows:
        return {}
    return dict(zip(rows, game_endings(batch.copy(rows), [games[row].rotation for row in rows]), strict=True))


def _compare_ending(row: int, game: StoredGame, ending: MatchGameEnding | None) -> dict[int, str]:
    if ending is None:
        return {row: "it is not over after the last recorded decision"}
    for name in ("winner", "ranks", "reason", "plies"):
        recorded = getattr(game, name)
        reached = getattr(ending, name)
        if recorded != reached:
            return {row: f"{name} {recorded} recorded, {reached} reached"}
    return {}


def _find_opening_book(match: StoredMatch) -> OpeningBook | None:
    if match.book is None:
        return None
    for version in range(1, NEWEST_BOOK + 1):
        if (book := OpeningBook.of(match.config_key, version)).record == match.book:
            return book
    book = OpeningBook.of(match.config_key)
    raise StorageError(
        f"cannot check the match: the openings are from the book {match.book.name} "
        f"({match.book.sha256[:16]}), but this version of RingRift has {book.record.name} "
        f"({book.record.sha256[:16]})"
    )
