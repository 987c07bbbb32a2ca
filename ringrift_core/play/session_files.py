"""SessionFiles: keeps the games that people are playing across restarts (docs/formats/game-record.md)."""

import logging
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Literal

from pydantic import ValidationError

from ringrift_core.errors import StorageError
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.records.recorded_game import UNPACKED_BYTES_MAX, GameFile
from ringrift_core.records.result_files import FrozenRecordBase
from ringrift_core.storage import exists, list_folder, make_folder, read_bounded, write_atomic

FOLDER = "playing"  # below the folder of recorded games
FILES_MAX = 100  # beyond this, a new game replaces the one whose last move is the oldest
SESSION_ID = re.compile("[0-9a-f]{16}")

logger = logging.getLogger(__name__)


class SessionFile(FrozenRecordBase):
    """A game in progress, with everything that is needed to continue it."""

    form: Literal["ringrift.play-session/1"] = "ringrift.play-session/1"
    game: GameFile
    who: tuple[str, ...]  # the player of each agent, as in SessionPlayer
    hints_by: str
    chosen: tuple[int, ...]
    changes: int
    rewinds: int
    # A list of games shows these three without a replay.
    at: float
    turns: int
    plies: int


class SessionFiles:
    """One file for each game in progress. Only one process may use the folder; disk errors raise StorageError."""

    def __init__(self, games: Path) -> None:
        self._folder = games / FOLDER

    def write(self, session_id: str, session: SessionFile) -> None:
        """Store a game, whole or not at all."""
        make_folder(self._folder)
        write_atomic(self._path(session_id), session.model_dump_json().encode())

    def read(self, session_id: str) -> SessionFile | None:
        """Return a game, or None if there is none with this id."""
        if not self.has(session_id):
            return None
        path = self._path(session_id)
        try:
            session = SessionFile.model_validate_json(read_bounded(path, UNPACKED_BYTES_MAX))
        except ValidationError:
            raise StorageError(f"{path} is damaged; start a new game") from None
        if session.game.rules_digest != RULES_DIGEST:
            raise StorageError("this game was started under other rules; start a new one")
        return session

    def read_all(self) -> Iterator[tuple[str, SessionFile]]:
        """Yield the id and content of each game that can be continued."""
        for path in list_folder(self._folder):
            try:
                session = self.read(path.stem)
            except StorageError as error:
                logger.debug("not listing the game %s: %s", path.stem, error)
                continue
            if session is not None:
                yield path.stem, session

    def has(self, session_id: str) -> bool:
        """Whether a game exists. The id comes from a request, so it must not name any other file."""
        return SESSION_ID.fullmatch(session_id) is not None and exists(self._path(session_id))

    def delete(self, session_id: str) -> None:
        """Delete a game, if it exists."""
        if self.has(session_id):
            _delete_file(self._path(session_id))

    def prune(self) -> None:
        """Delete the oldest files beyond FILES_MAX."""
        newest_first = sorted(list_folder(self._folder), key=lambda path: -path.stat().st_mtime)
        for path in newest_first[FILES_MAX:]:
            _delete_file(path)

    def _path(self, session_id: str) -> Path:
        return self._folder / f"{session_id}.json"


def _delete_file(path: Path) -> None:
    try:
        path.unlink()
    except OSError as error:
        raise StorageError(f"cannot be deleted ({error.strerror})", path=path) from error
