"""Handlers for training runs on several nodes: checkpoint copies, DiLoCo rounds, and the DDP rendezvous."""

from aiohttp import web

from p2p.api.auth_middleware import SENDER
from p2p.exchange.manifests import RunCopyRef
from p2p.exchange.transfer.parallel_download import FetchError
from p2p.training.checkpoint_replicator import RunReplicator
from p2p.training.diloco_relay import DilocoHelperRelay
from p2p.training.protocol import WeightsRef
from p2p.training.shared_runs import MultiNodeRunCoordinator
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import Handlers, raw_json_response
from ringrift_core.errors import RingriftError, StorageError


def checkpoint_copy_handlers(runs: RunReplicator) -> Handlers:
    """Return the handlers, by route."""

    async def store_copy(request: web.Request) -> web.Response:
        ref = await parse_request_body(request, RunCopyRef)
        try:
            await runs.download_offered_copy(request[SENDER], request.match_info["job"], ref)
        except (FetchError, StorageError) as error:
            raise RequestError(f"the training run was not copied: {error}", 409, code="not_copied") from error
        return web.Response(status=204)

    async def get_newest_copy(request: web.Request) -> web.Response:
        ref = await runs.prepare_newest_copy(request.match_info["job"])
        if ref is None:
            raise RequestError("this node has no copy of that training run", 404)
        return raw_json_response(ref.model_dump_json())

    return {"POST /cluster/runs/{job}": store_copy, "GET /cluster/runs/{job}": get_newest_copy}


def diloco_helper_handlers(helper: DilocoHelperRelay) -> Handlers:
    """Return the handlers, by route."""

    async def train(request: web.Request) -> web.Response:
        start_weights = await parse_request_body(request, WeightsRef)
        try:
            weight_change = await helper.train_round(request[SENDER], request.match_info["job"], start_weights)
        except RingriftError as error:
            raise _cannot_help_error(error) from error
        return raw_json_response(weight_change.model_dump_json())

    return {
        "POST /cluster/runs/{job}/rounds": train,
    }


def ddp_rendezvous_handlers(runs: MultiNodeRunCoordinator) -> Handlers:
    """Return the handler through which DDP helpers find their run."""

    async def invite(request: web.Request) -> web.Response:
        try:
            invitation = await runs.admit_ddp_helper(request[SENDER], request.match_info["job"])
        except RingriftError as error:
            raise RequestError(str(error), 409, code="not_helping") from error
        return raw_json_response(invitation.model_dump_json())

    return {"GET /cluster/runs/{job}/group": invite}


def _cannot_help_error(error: RingriftError | str) -> RequestError:
    return RequestError(f"this node cannot help with the training run: {error}", 409, code="not_helping")
