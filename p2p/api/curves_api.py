"""Handler of `/curves`: how the games, the loss and the win rate of a configuration have developed."""

from collections.abc import Callable
from functools import partial

from aiohttp import web

from managers.deciders.training_coordinator import gate_form
from managers.report.curves import Sample, curves_of
from p2p.api.cluster_api import game_of, made
from p2p.api.jobs_api import JobsSource
from p2p.net.json_answer import Handlers


def curves_handlers(source: JobsSource, samples_of: Callable[[str], tuple[Sample, ...]]) -> Handlers:
    """The handler, by route; `samples_of` returns what this node has sampled of a configuration."""

    async def curves(request: web.Request) -> web.Response:
        game = game_of(request) or source.settings.games[0]
        return await made(partial(curves_of, source.state, game, samples_of(game), gate_form(source.settings)))

    return {"GET /curves": curves}
