"""NodeChampionProvider: the champions of the cluster, for the routes of a node that play with them or hand them out."""

import asyncio

from aiohttp import web

from managers.audit.valid_ratings import with_valid_ratings
from managers.serving.champion_ratings import build_player_rating
from managers.serving.move_workers import ChampionCheckpoint, MoveWorkerPool
from p2p.api.node_facade import NodeFacade
from p2p.api.public.moves import LoadedChampion, ai_move_handlers
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers
from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import CONFIG_KEYS
from ringrift_core.players.difficulty_levels import CHAMPION
from ringrift_core.serving.schemas import ServedPlayer


class NodeChampionProvider:
    """Reads champions from the replicated state, and their nets from the registry of this node."""

    def __init__(self, node: NodeFacade) -> None:
        self._node = node
        self._loaded: dict[str, LoadedChampion] = {}  # by game: the latest champion whose net was read
        self._load_lock = asyncio.Lock()

    def handlers(self, workers: MoveWorkerPool) -> Handlers:
        """Return the handlers, by route."""
        return {**ai_move_handlers(workers, self), "GET /champions/{sha256}": self._serve_champion_file}

    @property
    def cluster_id(self) -> str | None:
        """The id of the cluster, or None before it is founded."""
        return self._node.state.cluster_id or None

    @property
    def is_stale(self) -> bool:
        """Whether this node may have missed a promotion."""
        return bool(self._node.write_problem)

    def get_champion_info(self, game: str) -> ServedPlayer | None:
        """Return the champion of a game, or None if it has none."""
        learner = with_valid_ratings(self._node.state).learner(game)
        if (sha256 := learner.champion) is None:
            return None
        rating = build_player_rating(learner, sha256)
        return ServedPlayer(name=CHAMPION, sha256=sha256, version=learner.net_version(sha256), **dict(rating))

    async def get_loaded_champion(self, game: str) -> LoadedChampion | None:
        """Return the champion of a game with its net, or None if the game has no champion.

        Until a new champion's net has reached this node, the one that was loaded before is returned. Raises
        StorageError if there is no such net either.
        """
        async with self._load_lock:
            player = self.get_champion_info(game)
            cached = self._loaded.get(game)
            if player is None or player.sha256 is None:
                return None
            if cached is not None and cached.file.sha256 == player.sha256:
                return LoadedChampion(player, cached.file)

            try:
                content = await asyncio.to_thread(self._node.registry.files.read_blob, player.sha256)
            except StorageError as error:
                if cached is None:
                    raise StorageError(f"the champion of {game} has not reached this node yet; try again") from error
                return cached
            self._loaded[game] = LoadedChampion(player, ChampionCheckpoint(game, player.sha256, content))
            return self._loaded[game]

    async def _serve_champion_file(self, request: web.Request) -> web.Response:
        sha256 = request.match_info["sha256"]
        state = self._node.state
        game = next(
            (game_name for game_name in map(str, CONFIG_KEYS) if state.learner(game_name).champion == sha256), None
        )
        if game is None:
            raise RequestError(f"{sha256} is not a current champion; GET /players lists the champions", 404)

        champion = await self.get_loaded_champion(game)
        if champion is None or champion.file.sha256 != sha256:
            raise StorageError(f"the champion of {game} has not reached this node yet; try again")
        return web.Response(body=champion.file.content, content_type="application/octet-stream")
