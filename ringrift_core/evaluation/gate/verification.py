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
TOLERANCE = 1e-6  # allows for rounding differences between machines


def check_match(match: StoredMatch) -> None:
    """Replay every game. Raises StorageError for the first one that differs from its record.

    If the openings come from a book, it must be a book of this program, and no opening may be used twice.
    """
    book = _find_opening_book(match)
    if book is not None:
        opening_numbers = [game.opening for game in match.games[:: match.players]]
        for block, number in enumerate(opening_numbers):
            location = f"game {block * match.players}"
            if number >= len(book.openings):
                raise StorageError(f"the book {book.record.name} has no opening {number}", path=location)
            if number in opening_numbers[:block]:
                raise StorageError(f"opening {number} was already used in this match", path=location)

    for first in range(0, len(match.games), GAMES_AT_ONCE):
        games = match.games[first : first + GAMES_AT_ONCE]
        faults = find_replay_faults(match.config_key, games, book)
        if faults:
            row = min(faults)
            raise StorageError(f"game {first + row} does not match its record: {faults[row]}")


def check_gauntlet(result: GauntletResult, folder: Path, absent: Collection[str] = ()) -> tuple[StoredMatch, ...]:
    """Check a gauntlet's result against its matches in `folder`, and return them in the order of its matchups.

    For matches named in `absent`, only the statistics are checked. Raises StorageError if anything is invalid.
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
    """Recompute a matchup's statistics and outcome from its block counts, and compare them with the record."""
    try:
        test = Sprt(matchup.h0, matchup.h1, matchup.alpha, matchup.beta)
    except RulesError as error:
        raise StorageError(f"the result against {matchup.opponent} has an invalid test: {error}") from None

    low, high = block_win_rate_interval(matchup.blocks)
    recorded = (matchup.llr, matchup.low, matchup.high)
    recomputed = (test.llr(matchup.blocks), low, high)
    if not all(isclose(*pair, rel_tol=TOLERANCE, abs_tol=TOLERANCE) for pair in zip(recorded, recomputed, strict=True)):
        raise StorageError(
            f"inconsistent statistics: the result against {matchup.opponent} records llr, low and high as {recorded}, "
            f"but its games give {recomputed}"
        )
    if test.outcome(matchup.blocks) is not matchup.outcome:
        raise StorageError(
            f"inconsistent outcome: the result against {matchup.opponent} is recorded as {matchup.outcome}, but its "
            f"test gives {test.outcome(matchup.blocks)}"
        )


def find_replay_faults(key: str, games: tuple[StoredGame, ...], book: OpeningBook | None) -> dict[int, str]:
    """Replay games in lockstep. Return the faults by index of the game."""
    batch = GameBatch.start(key, len(games))
    faults: dict[int, str] = {}
    if book is not None:
        openings = [book.openings[game.opening] for game in games]
        prefixes = play_openings(GameBatch.start(key, len(games)), openings)
        for row, (game, prefix) in enumerate(zip(games, prefixes, strict=True)):
            if list(game.decisions[: len(prefix)]) != prefix:
                faults[row] = f"it does not begin with opening {game.opening}"

    for i in range(max(len(game.decisions) for game in games)):
        rows = [row for row, game in enumerate(games) if len(game.decisions) > i and row not in faults]
        try:
            batch.apply([games[row].decisions[i] for row in rows], rows)
        except RulesError:
            # Some decision in the batch is illegal. Retry game by game to find out which.
            _apply_and_record_illegal(batch, games, rows, i, faults)

    endings = _endings_of_finished_games(batch, games)
    for row, game in enumerate(games):
        if row not in faults:
            faults |= _compare_ending(row, game, endings.get(row))
    return faults


def _apply_and_record_illegal(
    batch: GameBatch, games: tuple[StoredGame, ...], rows: list[int], index: int, faults: dict[int, str]
) -> None:
    """Apply decision `index` one game at a time, and add the games in which it is illegal to `faults`."""
    for row in rows:
        try:
            batch.apply([games[row].decisions[index]], [row])
        except RulesError:
            faults[row] = f"its decision {index}, {games[row].decisions[index]}, is not legal there"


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
        replayed = getattr(ending, name)
        if recorded != replayed:
            return {row: f"{name} {recorded} recorded, {replayed} reached"}
    return {}


def _find_opening_book(match: StoredMatch) -> OpeningBook | None:
    if match.book is None:
        return None
    for version in range(1, NEWEST_BOOK + 1):
        book = OpeningBook.of(match.config_key, version)
        if book.record == match.book:
            return book
    book = OpeningBook.of(match.config_key)
    raise StorageError(
        f"cannot check the match: the openings are from the book {match.book.name} "
        f"({match.book.sha256[:16]}), but this version of RingRift has {book.record.name} "
        f"({book.record.sha256[:16]})"
    )
