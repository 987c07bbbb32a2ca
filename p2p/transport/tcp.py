"""TCP sockets at the kernel's level: portable options, round-trip times, and the time of the last send.

Python or the kernel may lack an option. Python has only the constants of the system that it was built on, and conda
builds it on a very old one. A missing constant is replaced by its number, which the kernel's ABI keeps stable.

Round-trip times come from the kernel, whose figure a busy process does not inflate.
"""

import asyncio
import errno
import logging
import socket
import struct
import sys
from enum import IntEnum
from functools import cache
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Iterable

    from _typeshed import ReadableBuffer as Buffer

IS_MACOS = sys.platform == "darwin"
TCP_INFO_FIELDS = {  # socket option, offset of a 32-bit field in its result, seconds per unit
    "linux": (11, 148, 1e-6),  # TCP_INFO, tcpi_min_rtt
    "darwin": (0x106, 44, 1e-3),  # TCP_CONNECTION_INFO, tcpi_srtt
}
INFO_BYTES = 256
NOT_MEASURED = 0xFFFF_FFFF
VOTER_FIRST_BYTE = b"\0"  # voters share the port of a node with HTTP and HTTPS, which never begin with this

logger = logging.getLogger(__name__)


class TcpOption(IntEnum):
    """Options of netinet/tcp.h."""

    KEEPIDLE = getattr(socket, "TCP_KEEPIDLE", 0x10 if IS_MACOS else 4)  # macOS calls it TCP_KEEPALIVE
    KEEPINTVL = getattr(socket, "TCP_KEEPINTVL", 0x101 if IS_MACOS else 5)
    KEEPCNT = getattr(socket, "TCP_KEEPCNT", 0x102 if IS_MACOS else 6)
    NOTSENT_LOWAT = getattr(socket, "TCP_NOTSENT_LOWAT", 0x201 if IS_MACOS else 25)


class LastSendTimeSocket(socket.socket):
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


class RelayedSocket(LastSendTimeSocket):
    """A connection that another node has made through a relay.

    It reports the relay's name in place of an address. The address of a relay on this machine would give the remote
    caller the rights of a local program (request_source.py).
    """

    relay = ""

    def getpeername(self) -> tuple[str, int]:
        """Return the relay's name, where asyncio and aiohttp expect the address of the client."""
        return f"relay {self.relay}", 0


def set_tcp_option(connection: socket.socket, option: TcpOption, value: int) -> None:
    """Set an option, or warn once if the kernel lacks it, as sandboxes that emulate Linux may."""
    try:
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
    except OSError as error:
        if error.errno in {errno.ENOPROTOOPT, errno.EOPNOTSUPP}:
            _warn_unsupported_once(option)
        else:  # macOS refuses options after a reset by the peer, which the next read reports
            logger.debug("cannot set TCP_%s: %s", option.name, error)


def read_round_trip_s(transport: asyncio.BaseTransport) -> float | None:
    """Return the round-trip time of a connection, or None if the system does not report one."""
    connection = transport.get_extra_info("socket")
    if connection is None or sys.platform not in TCP_INFO_FIELDS:
        return None
    option, offset, unit_s = TCP_INFO_FIELDS[sys.platform]
    try:
        (value,) = struct.unpack_from("I", connection.getsockopt(socket.IPPROTO_TCP, option, INFO_BYTES), offset)
    except OSError, struct.error:
        return None
    return None if value == NOT_MEASURED else int(value) * unit_s


@cache
def _warn_unsupported_once(option: TcpOption) -> None:
    logger.warning("this system does not support TCP_%s, so slow or idle connections may be dropped", option.name)
