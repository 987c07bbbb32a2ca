"""Bodies of all sizes over TLS, there and back, from urllib, curl and aiohttp; then one for a client at 1 Mbit/s.

python -m tests.soak.tls_bodies --bodies 1000
"""

import argparse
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
from yarl import URL

from p2p.transport.server.connection_acceptor import ConnectionAcceptor, create_limited_runner
from p2p.transport.server.connection_slots import ConnectionLimits
from p2p.transport.server.refusal_log import RefusalLog
from p2p.transport.tls.contexts import create_server_context
from tests.support.system.certificates import write_certificate
from tests.support.system.slow_reader import read_slowly

BYTES_MAX = 8 << 20
RECORD_BYTES = 1 << 14  # of TLS, at most
TOGETHER = 4
ANSWER_S = 60.0
SLOW_BYTES_S = 125_000  # 1 Mbit/s
Client = Callable[[str, bytes], Awaitable[bytes]]


@asynccontextmanager
async def echoing(cert: Path, key: Path) -> AsyncIterator[str]:
    """The URL of a server that answers with the body that it gets, behind the connection limits of a node."""

    async def echo(request: web.Request) -> web.Response:
        return web.Response(body=await request.read())

    async def largest(_request: web.Request) -> web.Response:
        return web.Response(body=bytes(BYTES_MAX))

    app, log = web.Application(client_max_size=2 * BYTES_MAX), RefusalLog(lambda: 0.0)
    app.add_routes([web.post("/", echo), web.get("/", largest)])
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


async def harmed(bodies: int, seed: int = 1) -> Counter[str]:
    """How many bodies came back other than they were sent, by client; the clients take turns."""
    chance, found = random.Random(seed), Counter[str]()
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


async def read_at_1_mbit() -> int:
    """How many bytes of the largest body, and its headers, come to a client that reads at 1 Mbit/s; takes a minute."""
    with tempfile.TemporaryDirectory() as folder:
        cert, key = write_certificate(Path(folder))
        async with echoing(cert, key) as url:
            trust = ssl.create_default_context(cafile=str(cert))
            return await asyncio.to_thread(read_slowly, URL(url).port or 0, trust, SLOW_BYTES_S)


def main() -> None:
    """Send them, and say how many were harmed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bodies", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    words = parser.parse_args()
    found = asyncio.run(harmed(words.bodies, words.seed))
    print(f"{words.bodies} bodies, harmed: {', '.join(f'{name} {count}' for name, count in found.items())}")
    taken = asyncio.run(read_at_1_mbit())
    print(f"at 1 Mbit/s {taken} bytes of an answer with a body of {BYTES_MAX}")
    raise SystemExit(1 if found.total() or taken < BYTES_MAX else 0)


if __name__ == "__main__":
    main()
