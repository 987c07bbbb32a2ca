"""The handler of `GET /elo`, which lists the ratings of nets. The lists are cached for a second."""

from collections.abc import Callable

from aiohttp import web

from managers.report.learning.listings import list_elo_rows
from managers.runtime.live_settings import list_cluster_games
from p2p.api.node_facade import NodeFacade
from p2p.api.query_params import parse_game_param
from p2p.api.schemas.responses import EloResponse
from p2p.api.threads import ResultCache, build_response_in_thread
from p2p.transport.server.json_io import Handlers


def rating_handlers(source: NodeFacade, monotonic: Callable[[], float]) -> Handlers:
    """The handlers, by route."""
    cache = ResultCache(monotonic)

    async def elo(request: web.Request) -> web.Response:
        state = source.state
        wanted = parse_game_param(request)
        trained = list_cluster_games(state, source.settings)
        games = (wanted,) if wanted is not None else tuple(dict.fromkeys((*trained, *state.learners)))
        found = await cache.get_or_compute(f"elo {wanted}", lambda: {it: list_elo_rows(state, it) for it in games})
        return await build_response_in_thread(lambda: EloResponse(games=found))

    return {"GET /elo": elo}
