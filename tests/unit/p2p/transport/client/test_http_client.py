"""A pooled connection outlives the timeouts of the request that used it."""

import asyncio

import aiohttp
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from p2p.transport.client.http_client import HttpClient

READ_S = 60


def test_the_read_timeout_of_a_finished_download_does_not_fail_the_next_request(monkeypatch):
    sizes = [1]

    async def respond(_request):
        return web.Response(body=bytes(sizes[-1]))

    async def run():
        loop = asyncio.get_running_loop()
        async with RawTestServer(respond) as server, HttpClient() as client:

            async def send():
                limits = aiohttp.ClientTimeout(sock_read=READ_S)
                return await client.send_streaming("GET", f"127.0.0.1:{server.port}", "/", limits=limits)

            # The last byte fills the buffer, so reading pauses, and resumes once the connection is back in the pool.
            async with await send() as response:
                sizes.append(response.content.get_read_buffer_limits()[1] + 1)
            async with await send() as response:
                while response.content.total_bytes < sizes[-1]:  # noqa: ASYNC110 - aiohttp has no event for this
                    await asyncio.sleep(0.001)
                await response.read()

            real_time = loop.time
            with monkeypatch.context() as later:
                later.setattr(loop, "time", lambda: real_time() + 2 * READ_S)
                await asyncio.sleep(0.001)
            async with await send() as response:
                assert len(await response.read()) == sizes[-1]

    asyncio.run(run())
