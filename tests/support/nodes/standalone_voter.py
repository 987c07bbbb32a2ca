"""A listening port that hands over incoming connections, as a node's own port does with those of other voters."""

import asyncio
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Self

from p2p.consensus.voter_replica import RaftConsensus
from tests.support.system.waiting import DEADLINE_S


@asynccontextmanager
async def accept_connections(port: int, take: Callable[[socket.socket], None]) -> AsyncIterator[int]:
    """Pass on each connection to a port of 127.0.0.1 (0: a free one) until the block ends."""
    listener = await open_listener(port)
    listener.setblocking(False)

    def accept() -> None:
        with suppress(BlockingIOError, ConnectionAbortedError):
            take(listener.accept()[0])

    loop = asyncio.get_running_loop()
    loop.add_reader(listener, accept)  # a cancelled `sock_accept` can leak the connection that it has just accepted
    try:
        yield listener.getsockname()[1]
    finally:
        loop.remove_reader(listener)
        listener.close()


async def open_listener(port: int) -> socket.socket:
    """A listening socket. Somebody who dialled the free port may have got it as its own for a moment."""
    async with asyncio.timeout(DEADLINE_S):
        while True:
            with suppress(OSError):
                return socket.create_server(("127.0.0.1", port))
            await asyncio.sleep(0.02)


class StandaloneVoter[S, R](RaftConsensus[S, R]):
    """A voter without the rest of a node: it has a port of its own while it runs."""

    port = 0

    async def __aenter__(self) -> Self:
        self._listener = accept_connections(self.port, self.accept_connection)
        await self._listener.__aenter__()
        try:
            return await super().__aenter__()
        except BaseException:
            await self._listener.__aexit__(None, None, None)
            raise

    async def __aexit__(self, *error: object) -> None:
        await self._listener.__aexit__(None, None, None)
        await super().__aexit__(*error)
