"""Follower: copies the champions of a cluster into a folder, from the first of several nodes to respond.

The folder outlives the process, so a server that starts while the cluster is down has the champions it saw last.
"""

import asyncio
import hashlib
import logging
from collections.abc import Sequence
from pathlib import Path

import aiohttp
from pydantic import ValidationError
from yarl import URL

from p2p.net.credentials import CLUSTER_VARIABLE
from p2p.net.http_client import HttpClient
from p2p.net.tls import client_context
from p2p.net.unreached import what_happened
from p2p.serve.champion_folder import ChampionFolder
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.game.rules_digest import RULES_DIGEST
from ringrift_core.registry.model_files import SIZE_MAX, ModelFiles, digest_of
from ringrift_core.serving.records import ServedPlayersAnswer
from ringrift_core.storage import make_folder, write_whole

ASK_S = 5.0
DOWNLOAD_S = 300.0  # for one net
PLAYERS_BYTES_MAX = 1 << 20
ADVICE = {
    401: f"set {CLUSTER_VARIABLE} to the token of the cluster",
    403: f"set {CLUSTER_VARIABLE} to the token of the cluster",
    404: "it may be running an earlier version of RingRift, or its champion has just changed",
    503: "it has not received its champion's net yet",
}

logger = logging.getLogger(__name__)


class Follower:
    """Call `refresh` regularly."""

    def __init__(self, nodes: Sequence[URL], token: str | None, folder: Path, champions: ChampionFolder) -> None:
        """`champions` reads `folder`; it is told the ratings, and of games that no longer have a champion."""
        self._nodes = list(nodes)
        self._headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        self._tls = client_context() if any(it.scheme == "https" for it in nodes) else None
        self._files = ModelFiles(folder)
        self._champions = champions
        self._stored: dict[ConfigKey, str | None] = {}  # digests of the files
        self.problem = ""  # why the latest attempt has failed

    async def refresh(self) -> None:
        """Fetch the champions that have changed. A node that fails is asked last from then on."""
        problems = []
        for node in tuple(self._nodes):
            try:
                async with HttpClient(self._tls if node.scheme == "https" else None) as http:
                    await self._copy(http, node)
            except StorageError as error:
                problems.append(f"cannot follow {node}: {error}")
                self._nodes.append(self._nodes.pop(0))
            else:
                problems = []
                break
        problem = "; ".join(problems)
        if problem != self.problem:
            logger.warning("%s", problem or "following the cluster again")
        self.problem = problem

    async def _copy(self, http: HttpClient, node: URL) -> None:
        try:
            told = ServedPlayersAnswer.model_validate_json(
                await self._get(http, node, "/players", ASK_S, PLAYERS_BYTES_MAX)
            )
        except ValidationError:
            raise StorageError("it did not respond like a RingRift node") from None
        if told.rules != RULES_DIGEST:
            raise StorageError("it runs another version of the game rules; use the same version of RingRift")
        players = {key: told.games[str(key)].champion for key in CONFIG_KEYS if str(key) in told.games}
        for key, player in players.items():
            sha256 = None if player is None else player.sha256
            if key not in self._stored:
                self._stored[key] = await asyncio.to_thread(digest_of, self._files.canonical(key))
            if sha256 != self._stored[key]:
                await self._replace(http, node, key, sha256)
        self._champions.ratings = {it.sha256: it.elo for it in players.values() if it and it.sha256}

    async def _replace(self, http: HttpClient, node: URL, key: ConfigKey, sha256: str | None) -> None:
        path = self._files.canonical(key)
        if sha256 is None:
            await asyncio.to_thread(_remove, path)
            self._champions.forget(str(key))
        else:
            content = await self._get(http, node, f"/champions/{sha256}", DOWNLOAD_S, SIZE_MAX)
            await asyncio.to_thread(_store, path, content, sha256)
        self._stored[key] = sha256

    async def _get(self, http: HttpClient, node: URL, path: str, timeout_s: float, bytes_max: int) -> bytes:
        limits = aiohttp.ClientTimeout(total=timeout_s)
        try:
            answer = await http.ask(
                "GET", node.raw_authority, path, limits=limits, bytes_max=bytes_max, headers=self._headers
            )
        except (aiohttp.ClientError, OSError, ValueError) as error:
            raise StorageError(f"it {what_happened(error, timeout_s)}") from error
        if answer.status != 200:
            advice = f"; {ADVICE[answer.status]}" if answer.status in ADVICE else ""
            raise StorageError(f"it responded to GET {path[:24]} with status {answer.status}{advice}")
        return answer.content


def _store(path: Path, content: bytes, sha256: str) -> None:
    if hashlib.sha256(content).hexdigest() != sha256:
        raise StorageError(f"the file it sent does not match the digest {sha256[:12]}")
    make_folder(path.parent)
    write_whole(path, content)


def _remove(path: Path) -> None:
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        raise StorageError(f"{path}: cannot be removed ({error.strerror})") from error
