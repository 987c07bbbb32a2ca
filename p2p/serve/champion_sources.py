"""Where `ringrift serve` gets its champions: a node of a cluster, or a folder."""

import asyncio
import hashlib
import logging
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, Protocol

import aiohttp
from pydantic import ValidationError
from yarl import URL

from managers.audit.valid_ratings import with_valid_ratings
from managers.files.data_folders import is_backup, resolve_data_dir
from managers.machine.node_folder import NodeFolder
from managers.serving.champion_ratings import recent_champion_ratings
from managers.serving.move_workers import ChampionCheckpoint
from managers.state.cluster_state import ClusterState
from p2p.auth.token_credentials import CLUSTER_VARIABLE, Credentials
from p2p.backup.header import STATE
from p2p.backup.verify import read_backup_state
from p2p.node.settings_sync import load_last_start_settings
from p2p.serve.champion_cache import read_champion_file
from p2p.transport.client.failure_reasons import describe_request_error
from p2p.transport.client.http_client import HttpClient
from p2p.transport.tls.contexts import create_client_context
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.play.schemas import PlayerRating
from ringrift_core.registry.model_files import SIZE_MAX, ModelFiles
from ringrift_core.serving.published_champions import MANIFEST, name_net_file, read_manifest
from ringrift_core.serving.ratings_file import read_ratings
from ringrift_core.serving.schemas import ServedPlayer, ServedPlayersResponse

LIST_S = 5.0
DOWNLOAD_S = 300.0  # time limit for downloading one net
STALL_S = 30.0  # a download fails after this long without data
PLAYERS_BYTES_MAX = 1 << 20
HINTS = {
    404: "; it may be starting, or its champion has just changed",
    503: "; it has not received its champion's net yet",
}
CHECK_FOLDER = "Restore the folder, and check that this user can read it."
FINISH_COPY = "Wait until the copy has finished, or copy the folder again."

Stamp = tuple[int, int, int]  # inode, size and ctime, which change whenever the file does

logger = logging.getLogger(__name__)


class ChampionUpdateError(StorageError):
    """The champions cannot be brought up to date."""

    def __init__(self, message: str, remedy: str = "") -> None:
        super().__init__(message)
        self.remedy = remedy


@dataclass(frozen=True, slots=True)
class ChampionListing:
    """The current champions of a source."""

    cluster_id: str | None  # None: a plain folder
    digests: Mapping[str, str]  # by game; "": the file cannot be read, and `fetch` says why
    ratings: Mapping[str, PlayerRating] = field(default_factory=dict)  # by digest
    is_stale: bool = False  # the node is cut off from its cluster


class ChampionUpstream(Protocol):
    """Provides champions. Both methods raise ChampionUpdateError."""

    name: str

    async def list_champions(self) -> ChampionListing:
        """List the current champions."""

    async def fetch(self, game: str, sha256: str) -> ChampionCheckpoint:
        """Fetch the file of a listed champion."""


class NodeChampionSource:
    """Fetches champions from a node over HTTP."""

    def __init__(self, url: URL, credentials: Credentials | None, trust: ssl.SSLContext | None = None) -> None:
        """Follow the node at `url`. For https, `trust` verifies the node; without it, the system's CAs are used."""
        self.name = str(url)
        self._url = url
        self._credentials = credentials or Credentials()
        self._tls = (trust or create_client_context()) if url.scheme == "https" else None

    async def list_champions(self) -> ChampionListing:
        """Request the node's current champions, and check that it plays by the same rules."""
        try:
            content = await self._http_get("/players", LIST_S, PLAYERS_BYTES_MAX)
            response = ServedPlayersResponse.model_validate_json(content, extra="ignore")
        except ValidationError:
            raise ChampionUpdateError("it did not respond like a RingRift node", "Check the URL in --follow.") from None
        if response.rules != RULES_DIGEST:
            raise ChampionUpdateError("it runs another version of the game rules", "Use the same version of RingRift.")
        players = {game: response.games[game].champion for game in map(str, CONFIG_KEYS) if game in response.games}
        return ChampionListing(
            response.cluster_id,
            {game: player.sha256 for game, player in players.items() if player and player.sha256},
            {player.sha256: _extract_rating(player) for player in players.values() if player and player.sha256},
            response.stale,
        )

    async def fetch(self, game: str, sha256: str) -> ChampionCheckpoint:
        """Download a champion and verify its digest."""
        content = await self._http_get(f"/champions/{sha256}", DOWNLOAD_S, SIZE_MAX)
        if (await asyncio.to_thread(hashlib.sha256, content)).hexdigest() != sha256:
            raise ChampionUpdateError(f"the file it sent does not match the digest {sha256[:12]}")
        return ChampionCheckpoint(game, sha256, content)

    async def _http_get(self, path: str, timeout_s: float, bytes_max: int) -> bytes:
        limits = aiohttp.ClientTimeout(total=timeout_s, sock_connect=STALL_S, sock_read=STALL_S)
        token = self._credentials.cluster
        headers = {} if token is None else {"Authorization": f"Bearer {token.reveal()}"}
        try:
            async with HttpClient(self._tls) as http:
                response = await http.request(
                    "GET", self._url.raw_authority, path, limits=limits, bytes_max=bytes_max, headers=headers
                )
        except (aiohttp.ClientError, OSError, ValueError) as error:
            waited_s = STALL_S if isinstance(error, aiohttp.ServerTimeoutError) else timeout_s
            raise ChampionUpdateError(f"it {describe_request_error(error, waited_s)}") from error
        status = response.status
        if status in {401, 403}:
            raise ChampionUpdateError(
                f"it {'refused the token' if headers else 'requires a token'} (status {status})",
                f"Put the cluster's token in --cluster-token-file, or set {CLUSTER_VARIABLE} and restart the server.",
            )
        if status != 200:
            raise ChampionUpdateError(f"it responded to GET {path[:24]} with status {status}{HINTS.get(status, '')}")
        return response.content


class _HashedFile(NamedTuple):
    path: Path
    stamp: Stamp
    sha256: str  # "" if the file cannot be read


class FolderChampionSource:
    """A published folder, one with files such as `canonical_hex8_2p.pth`, or that of a node, of `up` or a backup."""

    def __init__(self, folder: Path) -> None:
        self.name = str(folder)
        self._root = folder
        self._backup: tuple[Stamp, ClusterState] | None = None  # the state that was read last
        self._files: dict[str, _HashedFile] = {}  # by game
        self._ratings_error = ""  # the latest, so that it is logged once

    async def list_champions(self) -> ChampionListing:
        """List the champions in the folder. Only the files that have changed are read."""
        try:
            return await asyncio.to_thread(self._scan)
        except ChampionUpdateError:
            raise
        except OSError as error:
            raise ChampionUpdateError(f"the folder cannot be read ({error.strerror})", CHECK_FOLDER) from error
        except StorageError as error:
            raise ChampionUpdateError(str(error), CHECK_FOLDER) from error

    async def fetch(self, game: str, sha256: str) -> ChampionCheckpoint:
        """Read the file of a game, unless it has changed since it was listed: the rating would be that of another."""
        try:
            file = await asyncio.to_thread(read_champion_file, game, self._files[game].path)
        except StorageError as error:
            raise ChampionUpdateError(str(error), "Replace the file with a net that this user can read.") from error
        if file.sha256 != sha256:
            raise ChampionUpdateError(f"the champion of {game} changed while it was being read", FINISH_COPY)
        return file

    def _scan(self) -> ChampionListing:
        if not self._root.is_dir():
            raise StorageError("the folder does not exist")
        if (self._root / MANIFEST).exists():
            return self._scan_published()
        folder = NodeFolder(resolve_data_dir(self._root))  # each time, because `up` may start there later
        if is_backup(folder.root):
            return self._scan_backup(folder)
        paths = {str(key): path for key in CONFIG_KEYS if (path := _find_champion_file(folder, key)) is not None}
        digests = self._hash_files(paths)

        # This file is optional, because the server may be allowed to read only the nets.
        settings_path = folder.started_settings
        last_start = load_last_start_settings(settings_path) if os.access(settings_path, os.R_OK) else None
        cluster_id = None if last_start is None else last_start.cluster_id
        return ChampionListing(cluster_id, digests, self._read_ratings())

    def _scan_published(self) -> ChampionListing:
        """List the champions of a published folder, but only if all of them have arrived whole."""
        champions = read_manifest(self._root).champions
        paths = {game: self._root / name_net_file(game, entry.sha256) for game, entry in champions.items()}
        digests = self._hash_files({game: path for game, path in paths.items() if path.exists()})
        for game, entry in champions.items():
            if digests.get(game) != entry.sha256:
                raise ChampionUpdateError(f"{paths[game].name} is missing, incomplete or unreadable", FINISH_COPY)
        return ChampionListing(None, digests, {entry.sha256: entry.rating for entry in champions.values()})

    def _scan_backup(self, folder: NodeFolder) -> ChampionListing:
        """List the champions that the state of a backup names; it has no canonical files."""
        stamp = _read_stamp(folder.root / STATE)
        if self._backup is None or self._backup[0] != stamp:
            self._backup = stamp, with_valid_ratings(read_backup_state(folder.root))
        state = self._backup[1]
        champions = {game: learner.champion for game, learner in state.learners.items() if learner.champion}
        digests = self._hash_files({game: folder.net(sha256) for game, sha256 in champions.items()})
        if damaged := [game for game, sha256 in digests.items() if sha256 != champions[game]]:
            raise StorageError(f"the backup's champion of {damaged[0]} is damaged or unreadable")
        return ChampionListing(state.cluster_id or None, digests, recent_champion_ratings(state.learners.values()))

    def _hash_files(self, paths: Mapping[str, Path]) -> dict[str, str]:
        self._files = {game: self._hash_if_changed(game, path) for game, path in paths.items()}
        return {game: file.sha256 for game, file in self._files.items()}

    def _read_ratings(self) -> dict[str, PlayerRating]:
        """Read the ratings files beside the nets. An unusable one is only logged, so that new champions still load."""
        ratings: dict[str, PlayerRating] = {}
        problem = ""
        for folder in sorted({file.path.parent for file in self._files.values()}):
            try:
                ratings |= read_ratings(folder)
            except StorageError as error:
                problem = str(error)
        if problem and problem != self._ratings_error:
            logger.warning("new champions count as unmeasured: %s", problem)
        self._ratings_error = problem
        return ratings

    def _hash_if_changed(self, game: str, path: Path) -> _HashedFile:
        stamp = _read_stamp(path)
        previous = self._files.get(game)
        if previous is not None and previous.stamp == stamp and previous.sha256:
            return previous
        try:
            return _HashedFile(path, stamp, read_champion_file(game, path).sha256)
        except StorageError:  # one unreadable file must not hold up the other games
            return _HashedFile(path, stamp, sha256="")


def _find_champion_file(folder: NodeFolder, key: ConfigKey) -> Path | None:
    top_level_path = ModelFiles(folder.root).canonical_path(key)
    paths = (top_level_path, top_level_path.with_suffix(".safetensors"), ModelFiles(folder.models).canonical_path(key))
    return next((path for path in paths if path.exists()), None)


def _read_stamp(path: Path) -> Stamp:
    status = path.stat()
    return status.st_ino, status.st_size, status.st_ctime_ns


def _extract_rating(champion: ServedPlayer) -> PlayerRating:
    return PlayerRating.model_validate(dict(champion))
