"""Handler of `/curves`: how the games, the loss and the win rate of a configuration have developed."""

from functools import partial

from aiohttp import web

from managers.deciders.training_coordinator import gate_form
from managers.report.curves import curves_of
from managers.runtime.live_settings import list_cluster_games
from p2p.api.cluster_api import game_of, made
from p2p.api.node_facade import NodeFacade
from p2p.net.json_answer import Handlers


def curves_handlers(source: NodeFacade) -> Handlers:
    """The handler, by route."""

    async def curves(request: web.Request) -> web.Response:
        game = game_of(request) or list_cluster_games(source.state, source.settings)[0]
        samples = source.board.samples(game)
        return await made(partial(curves_of, source.state, game, samples, gate_form(source.settings)))

    return {"GET /curves": curves}
