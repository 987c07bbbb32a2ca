"""Handler of `POST /admin/train`: queues a training run now, whether or not enough new games have arrived."""

from aiohttp import web

from p2p.api.forms import TrainRequest
from p2p.api.node_facade import NodeFacade
from p2p.api.scheduling_api import enqueue_job, pin_job_to_node
from p2p.net.errors import RequestError, parse_request_body
from p2p.net.json_answer import Handlers
from ringrift_core.game.config_key import ConfigKey


def training_handlers(node: NodeFacade) -> Handlers:
    """The handler, by route."""

    async def train(request: web.Request) -> web.Response:
        body = await parse_request_body(request, TrainRequest)
        game, state = str(ConfigKey(body.board_type, body.num_players)), node.state
        running = next((it for it in state.jobs.active.values() if (it.kind, it.game) == ("training", game)), None)
        if running is not None:
            raise RequestError(f"training job {running.id} is in progress; try again when it has finished", 409)
        command = node.build_training_job(game, body.size, body.node)
        return await enqueue_job(node, command if body.node is None else pin_job_to_node(node, command, body.node))

    return {"POST /admin/train": train}
