"""Opens TCP connections with smaller segments, for paths that silently drop large packets.

A connection announces its segment size in its first packet, so a limit at one end holds in both directions.
"""

import asyncio
import socket
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from types import MappingProxyType

from aiohttp import AddrInfoType

from p2p.net.peer import is_loopback
from p2p.net.resolver import RESOLVER

SAFE_BYTES = 1200  # with headers less than the 1,280 bytes that every IPv6 path, and nearly every VPN, carries
# The largest segments that reach an IP address, as far as the node of this task has found limits (path_watch.py)
SEGMENT_LIMITS: ContextVar[Mapping[str, int]] = ContextVar("segment limits", default=MappingProxyType({}))


def create_clamped_socket(addr_info: AddrInfoType, segment_bytes: int | None = None) -> socket.socket:
    """A socket for a result of getaddrinfo whose segments have at most this size, by default the address's limit."""
    family, kind, protocol, _, address = addr_info
    sock = socket.socket(family, kind, protocol)
    limit = SEGMENT_LIMITS.get().get(str(address[0])) if segment_bytes is None else segment_bytes
    if limit and not is_loopback(str(address[0])):
        with suppress(OSError):  # macOS takes no limit before a socket is connected
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, limit)
    return sock


async def connect_clamped(addr_info: AddrInfoType, segment_bytes: int) -> socket.socket:
    """A connection whose segments have at most this size, 0 for any; OSError if it cannot be opened."""
    sock = create_clamped_socket(addr_info, segment_bytes)
    try:
        sock.setblocking(False)  # noqa: FBT003 - the library's signature
        await asyncio.get_running_loop().sock_connect(sock, addr_info[4])
    except BaseException:
        sock.close()
        raise
    return sock


async def connect_with_safe_mss(host: str, port: int) -> socket.socket:
    """A connection with segments of SAFE_BYTES to the first address of a host that takes one; OSError if none does."""
    *others, last = await RESOLVER.lookup(host, port)
    for addr_info in others:
        with suppress(OSError):
            return await connect_clamped(addr_info, SAFE_BYTES)
    return await connect_clamped(last, SAFE_BYTES)
