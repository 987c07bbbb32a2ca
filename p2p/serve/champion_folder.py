"""ChampionFolder: the champions in a folder, as files `canonical_GAME.pth`.

A changed file counts only after a worker has loaded it. Until then, and if it is damaged, half written or gone, the
previous champion keeps playing.
"""

import asyncio
import hashlib
import logging
from contextlib import suppress
from pathlib import Path

from managers.jobs.move_workers import ChampionFile, MoveWorkers
from managers.runtime.node_folder import NodeFolder
from managers.state.ports import BusyError
from p2p.api.move_api import Champion, content_of
from p2p.net.errors import RequestError
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.registry.model_files import SIZE_MAX, ModelFiles
from ringrift_core.serving.records import ServedPlayer
from ringrift_core.storage import read_bounded

Stamp = tuple[int, int, int]  # of a file; it changes whenever the file does

logger = logging.getLogger(__name__)


class ChampionFolder:
    """Call `refresh` regularly."""

    def __init__(self, folder: Path | None, workers: MoveWorkers) -> None:
        """`folder` has the files, or is the data folder of a node; None: no champions."""
        self._places = [] if folder is None else [ModelFiles(NodeFolder(folder).models), ModelFiles(folder)]
        self._workers = workers
        self._champions: dict[str, Champion] = {}
        self._seen: dict[str, Stamp] = {}
        self.ratings: dict[str, float | None] = {}  # by digest; they replace the Elo in the files
        self.problems: dict[str, str] = {}  # by game: why its file is not used

    def player(self, game: str) -> ServedPlayer | None:
        """The champion of a game; None if it has none."""
        champion = self._champions.get(game)
        if champion is None:
            return None
        return champion.player.model_copy(update={"elo": self.ratings.get(champion.file.sha256, champion.player.elo)})

    async def champion(self, game: str) -> Champion | None:
        """The same with its net."""
        player = self.player(game)
        return None if player is None else Champion(player, self._champions[game].file)

    def forget(self, game: str) -> None:
        """Stop using the champion of a game."""
        for known in (self._champions, self._seen, self.problems):
            known.pop(game, None)

    async def refresh(self) -> None:
        """Load the files that have changed."""
        for key, (path, stamp) in (await asyncio.to_thread(self._files)).items():
            if self._seen.get(str(key)) != stamp:
                with suppress(BusyError, StorageError):  # no worker has time; the next call tries again
                    await self._load(str(key), path)
                    self._seen[str(key)] = stamp

    def _files(self) -> dict[ConfigKey, tuple[Path, Stamp]]:
        found = {}
        for key in CONFIG_KEYS:
            for path in (place.canonical(key) for place in self._places):
                with suppress(OSError):
                    found[key] = path, stamp_of(path)
        return found

    async def _load(self, game: str, path: Path) -> None:
        try:
            file = await asyncio.to_thread(_read, game, path)
        except StorageError as error:
            self._refuse(game, error)
            return
        known = self._champions.get(game)
        if known is None or known.file.sha256 != file.sha256:
            try:
                player = ServedPlayer.model_validate_json(content_of(await self._workers.load(file)))
            except RequestError as error:
                self._refuse(game, error)
                return
            self._champions[game] = Champion(player, file)
            logger.info("the champion of %s is v%s (%s)", game, player.version, file.sha256[:12])
        self.problems.pop(game, None)

    def _refuse(self, game: str, error: Exception) -> None:
        self.problems[game] = f"cannot use the new champion of {game}: {error}"
        logger.warning("%s", self.problems[game])


def stamp_of(path: Path) -> Stamp:
    """The stamp of a file; OSError if there is none."""
    found = path.stat()
    return found.st_ino, found.st_size, found.st_ctime_ns


def _read(game: str, path: Path) -> ChampionFile:
    content = read_bounded(path, SIZE_MAX)
    return ChampionFile(game, hashlib.sha256(content).hexdigest(), content)
