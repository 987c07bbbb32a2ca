"""Reads and writes stored matches, and the list of those that do not count for ratings (docs/formats/match.md).

A match is one JSON file named by the first 16 hex digits of its SHA-256. Ratings, gates and learning curves are made
from such files alone, so a match also describes its agents.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import Annotated, Literal, Self

from pydantic import Field, model_validator

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.match_agent import MatchAgent
from ringrift_core.records import result_files
from ringrift_core.storage import exists, make_folder, read_bounded, write_atomic

UNRATED_FILE = "unrated.txt"
# The file's first line is "# " and this name.
UNRATED_FORMAT = "ringrift.unrated/1"
UNRATED_BYTES_MAX = 1 << 24
MATCH_BYTES_MAX = 1 << 28
STEM = re.compile(f"[0-9a-f]{{{result_files.STEM_DIGITS}}}")  # how matches are named


def fits_v1_format(agents: Iterable[MatchAgent]) -> bool:
    """Whether version 1 of the formats of matches and gauntlets can describe these agents."""
    return all(agent.uses_default_search(1) for agent in agents)


class StoredGame(result_files.FrozenRecordBase):
    """One game; its decisions, forced ones included, replay it from the starting position."""

    opening: Annotated[int, Field(ge=0)]  # number of the opening in the book, or of the block without a book
    rotation: Annotated[int, Field(ge=0, le=3)]  # agent i + 1 of the game is player (i + rotation) % players
    winner: Annotated[int, Field(ge=0, le=3)]  # index of the player
    ranks: tuple[Annotated[int, Field(ge=1, le=4)], ...]  # competition rank of each player
    reason: result_files.Label
    plies: Annotated[int, Field(ge=1)]
    decisions: tuple[Annotated[int, Field(ge=0, lt=1 << 16)], ...]


class OpeningBookRef(result_files.FrozenRecordBase):
    """The opening book to which the opening numbers of the games refer."""

    name: result_files.Label
    sha256: result_files.Digest


class StoredMatch(result_files.ResultFileBase):
    """A match of at least one block; all blocks are complete."""

    form: Literal["ringrift.match/1", "ringrift.match/2"] = "ringrift.match/1"
    agents: tuple[MatchAgent, ...]  # by player
    book: OpeningBookRef | None  # None: random openings
    seed: Annotated[int, Field(ge=0, lt=1 << 63)]
    purpose: result_files.Label  # such as "gauntlet" or "canary"
    created_at: datetime
    games: Annotated[tuple[StoredGame, ...], Field(min_length=1)]  # block by block, rotation by rotation

    @model_validator(mode="after")
    def _check_blocks(self) -> Self:
        players = ConfigKey.parse(self.config_key).players
        if len(self.agents) != players:
            raise ValueError(f"{self.config_key} has {players} agents, not {len(self.agents)}")
        if len(self.games) % players:
            raise ValueError("the match is incomplete: its number of games is not a multiple of the number of players")
        for number, game in enumerate(self.games):
            first = self.games[number - number % players]
            if game.rotation != number % players or game.opening != first.opening:
                raise ValueError(
                    f"game {number} has the wrong seat rotation or opening; expected rotation {number % players} "
                    "and the opening of its block"
                )
            if game.winner >= players or len(game.ranks) != players or game.ranks[game.winner] != 1:
                raise ValueError(f"game {number} has an invalid winner or invalid ranks")
        return self

    @property
    def players(self) -> int:
        """Number of players in a game."""
        return len(self.agents)

    def blocks_by_wins(self, player: int = 0) -> list[int]:
        """Number of blocks in which the player won 0, 1, .. P of the P games, [P + 1]."""
        return count_blocks_by_wins([game.winner for game in self.games], self.players, player)


def count_blocks_by_wins(winners: Sequence[int], players: int, player: int) -> list[int]:
    """Number of blocks in which a player won 0, 1, .. P games, [P + 1]; `winners` lists all games, block by block."""
    counts = [0] * (players + 1)
    for first in range(0, len(winners), players):
        counts[winners[first : first + players].count(player)] += 1
    return counts


def write_match(folder: Path, match: StoredMatch) -> Path:
    """Write a match, complete or not at all. Return its path."""
    return result_files.write_named_by_digest(folder, match)


def read_match(path: Path) -> StoredMatch:
    """Read a match. Raises StorageError if it is damaged, was played by other rules, or is not a match."""
    return result_files.read_record(path, StoredMatch, "match", MATCH_BYTES_MAX)


def read_rating_exclusions(folder: Path) -> dict[str, str]:
    """Return the reason why each excluded match does not count for ratings, by the match's name.

    Raises StorageError if the list exists but cannot be read.
    """
    path = folder / UNRATED_FILE
    lines = read_bounded(path, UNRATED_BYTES_MAX).decode("ascii", "replace").splitlines() if exists(path) else []
    if lines and lines[0].startswith("# ringrift.") and lines[0] != f"# {UNRATED_FORMAT}":
        raise StorageError(f"{path} has the unknown format {lines[0][2:42]}: upgrade RingRift")
    entries = (line.partition(" ") for line in lines)
    return {stem: reason for stem, _, reason in entries if stem != "#"}


def write_rating_exclusions(folder: Path, unrated: Mapping[str, str]) -> None:
    """Replace the list of unrated matches. Raises StorageError if it cannot be written."""
    make_folder(folder)
    entries = "".join(f"{stem} {reason}\n" for stem, reason in unrated.items())
    write_atomic(folder / UNRATED_FILE, f"# {UNRATED_FORMAT}\n{entries}".encode())


def list_rated_files(folder: Path) -> list[Path]:
    """Return the match files of a folder that count for ratings, sorted by name.

    Raises StorageError if it cannot be listed.
    """
    try:
        paths = sorted(path for path in folder.iterdir() if path.suffix == ".json" and STEM.fullmatch(path.stem))
    except OSError as error:
        raise StorageError(f"cannot be listed: {error.strerror}", path=folder) from error
    unrated = read_rating_exclusions(folder)
    return [path for path in paths if path.stem not in unrated]


def read_rated_matches(folder: Path) -> Iterator[StoredMatch]:
    """Read the matches of a folder that count for ratings, sorted by name.

    Raises StorageError at the first damaged one.
    """
    yield from map(read_match, list_rated_files(folder))
