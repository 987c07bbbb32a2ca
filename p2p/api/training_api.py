"""Handler of `POST /admin/train`: queues a training run now, whether or not enough new games have arrived."""

from aiohttp import web

from managers.pipeline import Pipeline
from p2p.api.answers import QueuedAnswer
from p2p.api.forms import TrainForm
from p2p.net.errors import RequestError, body_of
from p2p.net.json_answer import Handlers, json_answer
from ringrift_core.game.config_key import ConfigKey


def training_handlers(pipeline: Pipeline) -> Handlers:
    """The handler, by route."""

    async def train(request: web.Request) -> web.Response:
        form = await body_of(request, TrainForm)
        game, state = str(ConfigKey(form.board_type, form.num_players)), pipeline.consensus.state
        running = next((it for it in state.jobs.active.values() if (it.kind, it.game) == ("training", game)), None)
        if running is not None:
            raise RequestError(f"training job {running.id} is in progress; try again when it has finished", 409)
        order = pipeline.training.dispatch_training_job(state, game, form.size)
        result = await pipeline.node.proposer("TRAINING").propose_once(order)
        if result.job is None:
            raise RequestError(result.reason or "it was refused", 409)
        return json_answer(QueuedAnswer(job=result.job), 202)

    return {"POST /admin/train": train}
