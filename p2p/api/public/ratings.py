"""The handler of `GET /elo`, which lists the ratings of nets. The lists are cached for a second."""

from collections.abc import Callable

from aiohttp import web

from managers.report.learning.listings import list_elo_rows
from p2p.api.node_facade import NodeFacade
from p2p.api.query_params import parse_game_param
from p2p.api.schemas.responses import EloResponse
from p2p.api.threads import ResultCache, build_response_in_thread
from p2p.transport.server.json_io import Handlers


def rating_handlers(source: NodeFacade, monotonic: Callable[[], float]) -> Handlers:
    """Return the handlers, by route."""
    cache = ResultCache(monotonic)

    async def elo(request: web.Request) -> web.Response:
        state = source.state
        requested_game = parse_game_param(request)
        cluster_games = source.settings.games
        games = (
            (requested_game,) if requested_game is not None else tuple(dict.fromkeys((*cluster_games, *state.learners)))
        )
        rows_by_game = await cache.get_or_compute(
            f"elo {requested_game}", lambda: {game: list_elo_rows(state, game) for game in games}
        )
        return await build_response_in_thread(lambda: EloResponse(games=rows_by_game))

    return {"GET /elo": elo}
