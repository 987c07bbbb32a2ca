"""Handlers by which this node relays calls to nodes that cannot be dialled (p2p/transport/relay_server.py).

GET /cluster/relay           parks the request's connection here, so that others can call its sender through it
GET /cluster/relay/{node}    joins the request's connection to one that `node` has parked here

Both respond with status 101. After that, this node passes the bytes on without reading them as HTTP.
"""

import socket

from aiohttp import web

from p2p.api.auth_middleware import SENDER
from p2p.auth.lanes import Lane
from p2p.transport.relay_server import RelayServer, detach_socket
from p2p.transport.server.error_responses import RequestError
from p2p.transport.server.json_io import Handlers

SWITCHING = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"


def relay_handlers(relay: RelayServer) -> Handlers:
    """Return the handlers, by route."""

    async def park(request: web.Request) -> web.Response:
        _require_tcp_upgrade(request)
        relay.require_parking_capacity()
        relay.park_connection(request[SENDER], _hijack_connection(request))
        return web.Response(status=101)

    async def connect(request: web.Request) -> web.Response:
        _require_tcp_upgrade(request)
        node = request.match_info["node"]
        lane = Lane.CONTROL if request.query.get("lane") == Lane.CONTROL else Lane.FILE
        parked = await relay.claim_connection(node, lane)
        try:
            caller = _hijack_connection(request)
        except ConnectionError:
            parked.close()
            raise
        relay.splice_connections(node, parked, caller, lane)
        return web.Response(status=101)

    return {"GET /cluster/relay": park, "GET /cluster/relay/{node}": connect}


def _require_tcp_upgrade(request: web.Request) -> None:
    if request.headers.get("Upgrade") != "tcp" or request.secure:
        text = "this route requires the header `Upgrade: tcp` over plain HTTP"
        raise RequestError(text, 426, code="upgrade_required")


def _hijack_connection(request: web.Request) -> socket.socket:
    """Respond with 101 and take the connection of a request from aiohttp.

    Raises ConnectionError if its client is gone.
    """
    transport = request.transport
    if transport is None or transport.is_closing():
        raise ConnectionResetError("the client is gone")
    transport.write(SWITCHING)
    return detach_socket(transport)
