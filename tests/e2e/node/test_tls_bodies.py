"""Bodies of all sizes arrive unharmed over TLS, there and back, from urllib, curl and aiohttp."""

import asyncio
import io
import random
import shutil
import socket
import ssl
import tempfile
import urllib.request
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
from aiohttp import web

from p2p.transport.server.connection_acceptor import ConnectionAcceptor, create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.refusal_log import RefusalLog
from p2p.transport.tls.contexts import create_server_context
from tests.property import SCALE
from tests.support.system.certificates import write_certificate

BODIES = 24 * SCALE
BYTES_MAX = 8 << 20
RECORD_BYTES = 1 << 14  # of TLS, at most
TOGETHER = 4
ANSWER_S = 60.0
Client = Callable[[str, bytes], Awaitable[bytes]]


@asynccontextmanager
async def echoing(cert: Path, key: Path) -> AsyncIterator[str]:
    """The URL of a server that answers with the body that it gets, behind the connection limits of a node."""

    async def echo(request: web.Request) -> web.Response:
        return web.Response(body=await request.read())

    app, log = web.Application(client_max_size=2 * BYTES_MAX), RefusalLog(lambda: 0.0)
    app.add_routes([web.post("/", echo)])
    limits = ConnectionLimits()
    runner = create_limited_runner(app, limits, log)
    await runner.setup()
    listener = socket.create_server(("127.0.0.1", 0))
    url = f"https://localhost:{listener.getsockname()[1]}/"
    try:
        async with ConnectionAcceptor(runner, listener, limits, log, create_server_context(cert, key)):
            yield url
    finally:
        await runner.cleanup()


@asynccontextmanager
async def clients(cert: Path) -> AsyncIterator[dict[str, Client]]:
    """What sends a body to a URL and returns the answer, by its name."""
    trust = ssl.create_default_context(cafile=str(cert))
    limit = aiohttp.ClientTimeout(total=ANSWER_S)

    def with_urllib(url: str, body: bytes) -> bytes:
        with urllib.request.urlopen(url, body, ANSWER_S, context=trust) as answer:
            found: bytes = answer.read()
            return found

    async def with_curl(url: str, body: bytes) -> bytes:
        words = ("curl", "--silent", "--show-error", "--cacert", str(cert), "--data-binary", "@-", url)
        process = await asyncio.create_subprocess_exec(
            *words, stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE
        )
        return (await process.communicate(body))[0]

    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=trust), timeout=limit) as session:

        async def with_aiohttp(url: str, body: bytes) -> bytes:
            async with session.post(url, data=io.BytesIO(body)) as answer:
                return await answer.read()

        found: dict[str, Client] = {
            "urllib": lambda url, body: asyncio.to_thread(with_urllib, url, body),
            "aiohttp": with_aiohttp,
        }
        yield found if shutil.which("curl") is None else {**found, "curl": with_curl}


def sizes_of(bodies: int, chance: random.Random) -> list[int]:
    """The largest size, those around a record of TLS, and others of every magnitude."""
    edges = [BYTES_MAX, RECORD_BYTES, RECORD_BYTES + 1, 2 * RECORD_BYTES - 1, 1, 0]
    return (edges + [int(2 ** chance.uniform(0, BYTES_MAX.bit_length() - 1)) for _ in range(bodies)])[:bodies]


async def harmed(bodies: int) -> Counter[str]:
    """How many bodies came back other than they were sent, by client; the clients take turns."""
    chance, found = random.Random(1), Counter[str]()
    places = asyncio.Semaphore(TOGETHER)
    with tempfile.TemporaryDirectory() as folder:
        cert, key = write_certificate(Path(folder))
        async with echoing(cert, key) as url, clients(cert) as known:

            async def send(name: str, size: int) -> None:
                async with places:
                    body = random.Random(size).randbytes(size)
                    found[name] += await known[name](url, body) != body

            names = list(known)
            async with asyncio.TaskGroup() as tasks:
                for number, size in enumerate(sizes_of(bodies, chance)):
                    tasks.create_task(send(names[number % len(names)], size))
    return found


def test_bodies_of_all_sizes_arrive_unharmed_from_every_client():
    found = asyncio.run(harmed(BODIES))
    assert {"urllib", "aiohttp"} <= found.keys()
    assert found.total() == 0, found
