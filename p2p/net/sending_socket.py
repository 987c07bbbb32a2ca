"""The sockets of connections to this node: they record when the kernel last accepted data."""

import asyncio
import socket
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable

    from _typeshed import ReadableBuffer as Buffer


class SendTrackingSocket(socket.socket):
    """A socket that records when the kernel last accepted data.

    asyncio's own buffers do not show that under TLS: it counts encrypted data as sent, even while it waits.
    """

    sent_s = 0.0  # on the clock of the event loop

    def send(self, data: "Buffer", flags: int = 0, /) -> int:
        """Send data and record the time."""
        count = super().send(data, flags)
        self.sent_s = asyncio.get_running_loop().time()
        return count

    def sendmsg(self, buffers: "Iterable[Buffer]", /, *more: Any) -> int:  # noqa: ANN401 - passed on unchanged
        """Send data and record the time."""
        count = super().sendmsg(buffers, *more)
        self.sent_s = asyncio.get_running_loop().time()
        return count


class RelayedSocket(SendTrackingSocket):
    """A connection that another node has made through a relay.

    It comes from elsewhere, so it has the name of the relay in place of an address: that of a relay on this machine
    would give it the rights of a local program (peer.py).
    """

    relay = ""

    def getpeername(self) -> tuple[str, int]:
        """The relay, where asyncio and aiohttp expect the address of the client."""
        return f"relay {self.relay}", 0
