"""Reads and writes recorded games: one game in a file, with what the search saw (docs/formats/game-record.md).

This format holds a sample of the games of jobs, and the games of people. The files are only for viewing:
nothing is learned or rated from them, so a damaged one is left out, and none is synced to the disk.
"""

import gzip
import secrets
import zlib
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Literal, get_args

import msgspec
from pydantic import Field, ValidationError, model_validator

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.records.result_files import FrozenRecordBase, GameName
from ringrift_core.records.seat_info import GameKind, SeatInfo
from ringrift_core.storage import TEMP_PREFIX, make_folder, read_bounded, translate_write_errors

SUFFIX = ".json.gz"
PACKED_BYTES_MAX = 1 << 24
UNPACKED_BYTES_MAX = 1 << 26
TOP_MAX = 8  # decisions of a search that are kept, most visits first
KINDS: tuple[GameKind, ...] = get_args(GameKind)
GAME_FORMAT: Literal["ringrift.game/1"] = "ringrift.game/1"
CONTINUED_GAME_FORMAT: Literal["ringrift.game/2"] = "ringrift.game/2"  # adds `continued_at`
LIVE = "live"  # subfolder with the games that jobs play now

ActionId = Annotated[int, Field(ge=0, lt=1 << 16)]
Share = Annotated[float, Field(ge=-1e-3, le=1.001)]


class SearchSummary(FrozenRecordBase):
    """What a search found before a decision."""

    values: Annotated[tuple[Share, ...], Field(min_length=2, max_length=4)]  # chance to win, by agent
    # The id, prior and visits of the most visited decisions, most visits first.
    top: Annotated[tuple[tuple[ActionId, Share, Annotated[int, Field(ge=0)]], ...], Field(max_length=TOP_MAX)] = ()


class GameEnd(FrozenRecordBase):
    """How a game ended."""

    winner: Annotated[int, Field(ge=1, le=4)]  # agent
    reason: str
    plies: int


class GameFile(FrozenRecordBase):
    """A recorded game. Agent i is the one that began on seat i."""

    form: Literal["ringrift.game/1", "ringrift.game/2"] = GAME_FORMAT
    config_key: GameName
    rules_digest: str = RULES_DIGEST
    kind: GameKind
    agents: tuple[SeatInfo, ...]
    choices: tuple[ActionId, ...]  # decisions, without the forced ones
    findings: dict[int, SearchSummary]  # by number of the choice, from 0
    end: GameEnd | None  # None while the game is in progress
    # The number of plies that come from another game, and that these agents have therefore not played.
    continued_at: Annotated[int, Field(ge=0, exclude_if=lambda plies: plies == 0)] = 0

    @model_validator(mode="after")
    def _check_player_count(self) -> "GameFile":
        players = ConfigKey.parse(self.config_key).players
        if len(self.agents) != players or any(len(summary.values) != players for summary in self.findings.values()):
            raise ValueError(f"{self.config_key} needs {players} agents")
        if self.end is not None and self.end.winner > players:
            raise ValueError("invalid game file: the recorded winner is not one of the players")
        return self


def new_game_id() -> str:
    """A random name for a game."""
    return secrets.token_hex(8)


def game_file_path(folder: Path, kind: str, game: str, game_id: str) -> Path:
    """The file of a game; `kind` may also be LIVE."""
    return folder / kind / f"{game}-{game_id}{SUFFIX}"


def write_game(path: Path, fields: Mapping[str, object]) -> None:
    """Write a game, whole or not at all; `fields` has the fields of GameFile. StorageError when the disk fails."""
    make_folder(path.parent)
    temporary = path.with_name(f"{TEMP_PREFIX}{path.stem}")  # without the suffix, so that no reader takes it for a game
    with translate_write_errors(path):
        content = msgspec.json.encode(fields)
        temporary.write_bytes(gzip.compress(content, compresslevel=3, mtime=0))
        temporary.replace(path)


def read_game(path: Path) -> GameFile:
    """Read a game; StorageError if it is missing, damaged or was played by other rules."""
    try:
        decompressor = zlib.decompressobj(wbits=31)  # the gzip format
        content = decompressor.decompress(read_bounded(path, PACKED_BYTES_MAX), UNPACKED_BYTES_MAX)
        if not decompressor.eof:
            raise StorageError("damaged or too large", path=path)
        game = GameFile.model_validate_json(content)
    except (zlib.error, ValidationError) as error:
        raise StorageError(f"not a recorded game: {str(error).splitlines()[0]}", path=path) from None
    if game.rules_digest != RULES_DIGEST:
        raise StorageError(
            f"played under rules {game.rules_digest[:16]}, but this version has {RULES_DIGEST[:16]}", path=path
        )
    return game


def prune_oldest_games(folder: Path, bytes_max: int) -> None:
    """Delete the oldest games of a folder until the others have at most `bytes_max` bytes; disk errors are ignored."""
    files = []
    with suppress(OSError):
        for path in folder.iterdir():
            if not (path.name.endswith(SUFFIX) or path.name.startswith(TEMP_PREFIX)):
                continue  # the original AI service stores its databases below `data/games` too
            with suppress(OSError):  # another process has deleted it
                stat = path.stat()
                files.append((stat.st_mtime, stat.st_size, path))

    total = 0
    for _, size, path in sorted(files, reverse=True):
        total += size
        if total > bytes_max:
            with suppress(OSError):
                path.unlink()
