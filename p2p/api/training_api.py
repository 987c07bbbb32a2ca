"""Handler of `POST /admin/train`: queues a training run now, whether or not enough new games have arrived."""

from aiohttp import web

from p2p.api.answers import QueuedAnswer
from p2p.api.forms import TrainForm
from p2p.api.node_facade import NodeFacade
from p2p.net.errors import RequestError, body_of
from p2p.net.json_answer import Handlers, json_answer
from ringrift_core.game.config_key import ConfigKey


def training_handlers(node: NodeFacade) -> Handlers:
    """The handler, by route."""

    async def train(request: web.Request) -> web.Response:
        form = await body_of(request, TrainForm)
        game, state = str(ConfigKey(form.board_type, form.num_players)), node.state
        running = next((it for it in state.jobs.active.values() if (it.kind, it.game) == ("training", game)), None)
        if running is not None:
            raise RequestError(f"training job {running.id} is in progress; try again when it has finished", 409)
        result = await node.train(game, form.size)
        if result.job is None:
            raise RequestError(result.reason or "it was refused", 409)
        return json_answer(QueuedAnswer(job=result.job), 202)

    return {"POST /admin/train": train}
