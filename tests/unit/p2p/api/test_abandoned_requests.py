"""A local client that gives up on a busy node is not logged as an intruder."""

import asyncio
import socket

from tests.support.nodes.guarded_node import guarded_node


def test_a_request_whose_client_has_left_is_not_logged_as_unauthorized(caplog):
    async def run():
        async with guarded_node() as node:
            for _ in range(5):  # the event loop is blocked meanwhile
                with socket.create_connection(("127.0.0.1", node.port)) as client:
                    client.sendall(b"GET /status HTTP/1.1\r\nHost: localhost\r\n\r\n")
            assert (await node.request("GET", "/status")).status == 200
            assert "refused 401" not in caplog.text
            assert (await node.request("GET", "/status", {"Via": "proxy"})).status == 401
            assert "refused 401" in caplog.text

    asyncio.run(run())
