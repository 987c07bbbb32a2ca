"""Reads and checks parts: chunks of a gauntlet that other processes play for the one that runs it.

A part is a stored match with the purpose "part". It is accepted if its agents, book and seed are those of the row, its
openings and rotations are those of the chunk, and every game replays to its recorded end.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.check import check_match
from ringrift_core.evaluation.match import MatchGame
from ringrift_core.evaluation.part_offer import read_offer
from ringrift_core.evaluation.series import MatchSeries, is_complete_chunk
from ringrift_core.evaluation.stored_match import StoredMatch, read_match

PART_PURPOSE = "part"  # stored with the matches

ChunkRange = tuple[int, int]  # number of the first block, and of the one after the last


class PartSource(Protocol):
    """Gives access to the chunks that other processes play."""

    def offered_chunks(self, matchup: int) -> Mapping[ChunkRange, Path | None]:
        """The chunks of a row that others play or have played; the value is the path of a finished one, else None."""

    def load_games(self, path: Path, series: MatchSeries, chunk: ChunkRange) -> Sequence[MatchGame]:
        """The games of a finished chunk; empty if they fail the checks."""


class NoPartSource:
    """Parts of a gauntlet that runs without the help of other processes."""

    def offered_chunks(self, _matchup: int) -> Mapping[ChunkRange, Path | None]:
        """Return no chunks."""
        return {}

    def load_games(self, _path: Path, _series: MatchSeries, _chunk: ChunkRange) -> Sequence[MatchGame]:
        """Return no games."""
        return ()


class OfferFilePartSource:
    """The parts that an offer file lists (part_offer.py); a damaged file counts as empty."""

    def __init__(self, path: Path, refused: Callable[[str, str], None]) -> None:
        """`refused` is called with the file name and the reason, once for each file that fails the checks."""
        self._path = path
        self._on_rejected = refused
        self._rejected: set[Path] = set()

    def offered_chunks(self, matchup: int) -> Mapping[ChunkRange, Path | None]:
        """Read the offer file again and return its chunks of a row, without refused ones."""
        try:
            parts = read_offer(self._path).parts
        except StorageError as error:
            self._reject_file(self._path, str(error))
            return {}
        found = {(it.first, it.last): None if it.file is None else Path(it.file) for it in parts if it.row == matchup}
        return {chunk: path for chunk, path in found.items() if path not in self._rejected}

    def load_games(self, path: Path, series: MatchSeries, chunk: ChunkRange) -> Sequence[MatchGame]:
        """Check and replay the games of a part; if they fail, report that and return none."""
        try:
            match = read_match(path)
            return verify_part(match, series, chunk)
        except StorageError as error:
            self._reject_file(path, str(error))
            return ()

    def _reject_file(self, path: Path, reason: str) -> None:
        if path not in self._rejected:
            self._rejected.add(path)
            self._on_rejected(path.name, reason)


def verify_part(match: StoredMatch, series: MatchSeries, chunk: ChunkRange) -> list[MatchGame]:
    """Check and replay a part and return its games; StorageError if they are not those of this chunk and series."""
    expected = (str(series.book.key), [agent.id for agent in series.identities], series.book.record, series.seed[0])
    if (match.config_key, [agent.id for agent in match.agents], match.book, match.seed) != expected:
        raise StorageError(
            "this partial result belongs to another match: its game, agents, opening book or seed differs"
        )
    games = [MatchGame(**dict(game)) for game in match.games]
    if match.purpose != PART_PURPOSE or not is_complete_chunk(
        games, series.openings[slice(*chunk)], series.book.key.players
    ):
        raise StorageError(
            f"this partial result does not contain the games of blocks {chunk[0]} to {chunk[1] - 1}, which were "
            "requested"
        )
    check_match(match)
    return games
