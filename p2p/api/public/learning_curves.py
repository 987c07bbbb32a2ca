"""Handlers of `/curves`: a game's recent progress, and the learning curves of all its training runs."""

import asyncio
from functools import partial

from aiohttp import web

from managers.deciders.learning.feedback_loop_controller import gauntlet_options
from managers.rental.spending_history import read_spending
from managers.report.learning.curve_export import encode_csv, encode_tensorboard, tensorboard_filename
from managers.report.learning.live_curves import build_live_curves
from managers.report.learning.training_curves import LearningCurves, build_learning_curves
from p2p.api.node_facade import NodeFacade
from p2p.api.query_params import parse_game_param
from p2p.api.threads import build_response_in_thread
from p2p.transport.server.json_io import Handlers
from ringrift_core.game.config_key import ConfigKey


def curves_handlers(source: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

    async def curves(request: web.Request) -> web.Response:
        game = parse_game_param(request) or source.settings.games[0]
        samples = source.board.curve_samples(game)
        gate = gauntlet_options(source.settings)
        return await build_response_in_thread(partial(build_live_curves, source.state, game, samples, gate))

    def load(request: web.Request) -> LearningCurves:
        game = str(ConfigKey.parse_typed(request.match_info["game"]))
        return build_learning_curves(source.state, game, read_spending(source.folder))

    async def as_json(request: web.Request) -> web.Response:
        return await build_response_in_thread(partial(load, request))

    async def as_csv(request: web.Request) -> web.Response:
        history = await asyncio.to_thread(load, request)
        content = await asyncio.to_thread(encode_csv, history)
        return _download_response(content, f"{history.game}-curves.csv", "text/csv")

    async def as_tensorboard(request: web.Request) -> web.Response:
        history = await asyncio.to_thread(load, request)
        content = await asyncio.to_thread(encode_tensorboard, history)
        return _download_response(content, tensorboard_filename(history.game))

    return {
        "GET /curves": curves,
        "GET /curves/{game}": as_json,
        "GET /curves/{game}/csv": as_csv,
        "GET /curves/{game}/tensorboard": as_tensorboard,
    }


def _download_response(content: bytes, filename: str, content_type: str = "application/octet-stream") -> web.Response:
    headers = {"Content-Disposition": f'attachment; filename="{filename}"'}
    return web.Response(body=content, content_type=content_type, headers=headers)
