"""The liveness and readiness routes of nodes and of `ringrift serve`.

A failed liveness probe restarts the process, so `/livez` depends on nothing but the event loop: a restart brings back
neither peers nor a quorum. A failed readiness probe removes the process from a load balancer, so conditions do not
affect `/readyz`.
"""

from collections.abc import Callable
from typing import Literal

from aiohttp import web
from pydantic import BaseModel

from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers, json_response


class ProbeResponse(BaseModel):
    """The response to a successful probe."""

    status: Literal["ok"]


def livez_readyz_handlers(get_unready_reason: Callable[[], str]) -> Handlers:
    """Return the handlers, by route. `get_unready_reason` returns "" while the process is ready."""

    async def liveness(_request: web.Request) -> web.Response:
        return json_response(ProbeResponse(status="ok"))

    async def readiness(_request: web.Request) -> web.Response:
        if reason := get_unready_reason():
            raise RequestError(f"not ready: {reason}", 503, code="not_ready")
        return json_response(ProbeResponse(status="ok"))

    return {"GET /livez": liveness, "GET /readyz": readiness}
