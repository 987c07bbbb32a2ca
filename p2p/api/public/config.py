"""The handler of `GET /config`, which shows this node's settings and where each comes from."""

from aiohttp import web

from p2p.api.node_facade import NodeFacade
from p2p.api.schemas.cluster_settings import ConfigResponse
from p2p.api.threads import build_response_in_thread
from p2p.transport.server.json_io import Handlers


def config_handlers(source: NodeFacade) -> Handlers:
    """Return the handlers, by route."""

    async def config(_request: web.Request) -> web.Response:
        settings = source.settings.model_dump(mode="json")
        provenance = dict(source.setting_sources)
        return await build_response_in_thread(lambda: ConfigResponse(settings=settings, provenance=provenance))

    return {"GET /config": config}
