"""ChampionCache: the champions that are playing, and their copies in the cache folder.

A net is accepted only after a worker has loaded it, and no champion is ever dropped. So a server always restarts with
its last good champions, whatever has happened to their source.
"""

import asyncio
import hashlib
import logging
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Literal

from pydantic import BaseModel, ValidationError

from managers.runtime.condition import Condition, ConditionType
from managers.serving.champion_ratings import champion_strength_conditions
from managers.serving.move_workers import ChampionCheckpoint, MoveWorkerPool
from p2p.api.public.moves import LoadedChampion, unwrap_worker_response
from p2p.transport.server.error_responses import RequestError
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.registry.model_files import SIZE_MAX, ModelFiles
from ringrift_core.serving.ratings_file import RATINGS_FILE, encode_ratings, read_ratings
from ringrift_core.serving.schemas import ServedPlayer
from ringrift_core.storage import fsync_folder, make_folder, read_bounded, write_atomic

ORIGIN_BYTES_MAX = 1 << 12
SAVE_RETRY_S = 30.0

logger = logging.getLogger(__name__)


class CachedClusterId(BaseModel):
    """The file `origin.json`: the cluster that the copies come from."""

    version: Literal[1] = 1
    cluster_id: str


class ChampionCache:
    """Holds the champions that are playing, and keeps copies of them on disk.

    Call `restore` once a worker has started, and `save` after changes.
    """

    is_stale = False  # a server reports staleness in /health instead

    def __init__(self, path: Path, workers: MoveWorkerPool) -> None:
        self.path = path
        self._origin_path = path / "origin.json"
        self._workers = workers
        self._champions: dict[str, LoadedChampion] = {}
        self._saved: dict[Path, bytes] = {}
        self._save_after = 0.0
        # Why the copy of a game was not restored, by game. The key "" holds why the copies cannot be saved.
        self._errors: dict[str, str] = {}
        self.cluster_id: str | None = None  # the cluster that the champions come from, if known
        self.ratings: Mapping[str, PlayerRating] = {}  # by digest; they replace the Elo in the files

    @property
    def digests(self) -> dict[str, str]:
        """The digest of each game's champion."""
        return {game: champion.file.sha256 for game, champion in self._champions.items()}

    def get_champion_info(self, game: str) -> ServedPlayer | None:
        """Return a game's champion with its latest rating, or None if the game has no champion."""
        champion = self._champions.get(game)
        if champion is None:
            return None
        rating = self.ratings.get(champion.file.sha256)
        return champion.player if rating is None else champion.player.model_copy(update=dict(rating))

    async def get_loaded_champion(self, game: str) -> LoadedChampion | None:
        """Return a game's champion together with its checkpoint, or None if the game has no champion."""
        player = self.get_champion_info(game)
        return None if player is None else LoadedChampion(player, self._champions[game].file)

    def conditions(self) -> Iterator[Condition]:
        """Yield a condition for each failure to save or restore the copies."""
        for game, message in self._errors.items():
            yield Condition(
                type=ConditionType.CHAMPION_CACHE_FAILING,
                reason="Unreadable" if game else "Unwritable",
                message=message,
                remedy="Check the disk, or set RINGRIFT_CACHE_DIR to another folder and restart the server.",
                game=game,
            )

    def strength_conditions(self) -> Iterator[Condition]:
        """Yield a condition for each champion that is weaker than the bundled net, or not measured against it."""
        for game, sha256 in self.digests.items():
            yield from champion_strength_conditions(game, self.ratings.get(sha256, PlayerRating()))

    def add_ratings(self, ratings: Mapping[str, PlayerRating]) -> None:
        """Record ratings by digest. A rating without a result against the bundled net never replaces one with it."""
        merged = dict(self.ratings)
        for sha256, rating in ratings.items():
            previous = merged.get(sha256)
            if previous is None or previous.vs_bundled is None or rating.vs_bundled is not None:
                merged[sha256] = rating
        self.ratings = merged

    def prune_ratings(self) -> None:
        """Forget the ratings of nets that are not playing."""
        self.ratings = {sha256: self.ratings[sha256] for sha256 in self.digests.values() if sha256 in self.ratings}

    async def activate_champion(self, file: ChampionCheckpoint) -> None:
        """Load a net on a worker, and make it the champion of its game.

        Raise RequestError if the net is unusable, and BusyError or StorageError if no worker responds.
        """
        player = ServedPlayer.model_validate_json(unwrap_worker_response(await self._workers.load_champion(file)))
        self._champions[file.game] = LoadedChampion(player, file)
        self._errors.pop(file.game, None)
        name = self.ratings.get(file.sha256, player).bundled_name or f"v{player.version}"
        logger.info("the champion of %s is %s (%s)", file.game, name, file.sha256[:12])

    async def restore(self) -> None:
        """Load the copies that an earlier run has saved."""
        try:
            self.ratings = await asyncio.to_thread(read_ratings, self.path)
        except StorageError as error:
            logger.warning("the saved champions count as unmeasured until their source responds: %s", error)

        for game in map(str, CONFIG_KEYS):
            path = self._cached_net_path(game)
            try:
                if await asyncio.to_thread(path.exists):
                    file = await asyncio.to_thread(read_champion_file, game, path)
                    await self.activate_champion(file)
                    self._saved[path] = file.content
            except (OSError, StorageError, RequestError) as error:
                self._errors[game] = f"The saved champion of {game} cannot be loaded: {error}."

        try:
            if await asyncio.to_thread(self._origin_path.exists):
                content = await asyncio.to_thread(read_bounded, self._origin_path, ORIGIN_BYTES_MAX)
                self.cluster_id = CachedClusterId.model_validate_json(content).cluster_id
        except OSError, StorageError, ValidationError:
            logger.warning("%s cannot be read, so a change of cluster is not detected at this start", self._origin_path)

    async def save(self) -> None:
        """Write the copies that are outdated or missing. A failure becomes a condition."""
        if not self._champions or time.monotonic() < self._save_after:
            return
        # The ratings are written first, so that a crash cannot leave a new net without its rating.
        files = {self.path / RATINGS_FILE: encode_ratings(self.ratings)}
        if self.cluster_id is not None:
            files[self._origin_path] = CachedClusterId(cluster_id=self.cluster_id).model_dump_json().encode()
        files |= {self._cached_net_path(game): champion.file.content for game, champion in self._champions.items()}

        try:
            await asyncio.to_thread(self._write_changed_files, files)
        except (OSError, StorageError) as error:
            self._errors[""] = f"The champions cannot be saved for the next start: {error}."
            self._save_after = time.monotonic() + SAVE_RETRY_S
        else:
            self._errors.pop("", None)

    def _write_changed_files(self, files: Mapping[Path, bytes]) -> None:
        for path, content in files.items():
            if self._saved.get(path) != content or not path.exists():
                make_folder(self.path)
                write_atomic(path, content)
                fsync_folder(self.path)
                self._saved[path] = content

    def _cached_net_path(self, game: str) -> Path:
        return ModelFiles(self.path).canonical_path(ConfigKey.parse(game))


def read_champion_file(game: str, path: Path) -> ChampionCheckpoint:
    """Read the file of a net without parsing it. Raise StorageError if it is unreadable or too large."""
    content = read_bounded(path, SIZE_MAX)
    return ChampionCheckpoint(game, hashlib.sha256(content).hexdigest(), content)
