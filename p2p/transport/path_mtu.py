"""Detects network paths that silently drop large packets, and connects over them with smaller TCP segments.

A VPN with a wrong MTU is the usual cause. A probe requests a file of the dashboard, which needs no token. A path drops
large packets if, twice in a row, a probe gets through with small segments and not with those of the default size.

A connection announces its segment size in its first packet, so a limit at one end holds in both directions.
"""

import asyncio
import socket
import ssl
from collections.abc import Mapping
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass
from types import MappingProxyType

from aiohttp import AddrInfoType

from p2p.transport.dns_resolver import RESOLVER
from p2p.transport.request_source import is_loopback

SAFE_BYTES = 1200  # with headers, this stays below the 1,280 bytes that every IPv6 path and nearly every VPN carries
# The largest TCP segment that gets through, by IP address. The node that runs the current task measures these limits
# (p2p/node/monitoring/path_mtu.py).
SEGMENT_LIMITS: ContextVar[Mapping[str, int]] = ContextVar("segment limits", default=MappingProxyType({}))
UNLIMITED = 0  # a segment size without a limit
SEGMENT_BYTES_MIN = 536  # every path carries segments of this size
SEGMENT_BYTES_MAX = 4000  # the largest segment that a probe can fill
HEADER_BYTES: dict[int, int] = {socket.AF_INET: 40, socket.AF_INET6: 60}  # the size of the IP and TCP headers
LARGE_FILE = "/dashboard/main.js"
RESPONSE_BYTES = 3000  # a probe waits for this much of the response; the compressed file is longer
FIRST_S = 5.0  # the timeout of a probe whose usual time is not known yet
LOST_S = 1.0  # timeout of a probe, on top of ten times its usual time


@dataclass(frozen=True, slots=True)
class MtuBlackHole:
    """What the path to a node drops."""

    ip: str
    segment_bytes: int  # the largest segments that get through
    mtu_bytes: int  # the size of such a segment with its headers
    outward: bool  # large packets to the node are lost
    inward: bool  # large packets from the node are lost

    def describe(self, here: str, there: str) -> str:
        """Describe the problem, given the names of both ends."""
        start, end = (there, here) if self.inward and not self.outward else (here, there)
        is_one_way = self.inward != self.outward
        direction = f"from {start} to {end}" if is_one_way else f"in both directions between {start} and {end}"
        return f"the network drops packets larger than {self.mtu_bytes} bytes {direction}"

    @property
    def advice(self) -> str:
        """How the user can fix the path."""
        return (
            f"set the MTU of the VPN or tunnel to {self.mtu_bytes}; until then, nodes use smaller packets on that path"
        )


class PathMtuProbe:
    """Probes the path to one node."""

    def __init__(self, address: str, addr_info: AddrInfoType, tls: ssl.SSLContext | None) -> None:
        """Create a probe.

        `address` is HOST:PORT, and `addr_info` is what it resolves to. With `tls`, the node is probed over https.
        """
        self.ip = str(addr_info[4][0])
        self._address = address
        self._addr_info = addr_info
        self._tls = tls
        self._limit_s = FIRST_S

    @staticmethod
    async def from_address(address: str, tls: ssl.SSLContext | None) -> "PathMtuProbe | None":
        """Return the probe for HOST:PORT.

        Returns None for an address on this machine, and for one that cannot be dialled.
        """
        host, _, port = address.rpartition(":")
        with suppress(OSError, ValueError):
            async with asyncio.timeout(FIRST_S):
                addr_infos = await RESOLVER.lookup(host.strip("[]"), int(port))
            # Prefer IPv4, because far more nodes listen at 0.0.0.0 than at ::.
            addr_info = min(addr_infos, key=lambda info: info[0] != socket.AF_INET)
            if int(port) and not is_loopback(str(addr_info[4][0])):
                return PathMtuProbe(address, addr_info, tls)
        return None

    async def drops_large_packets(self) -> bool | None:
        """Return whether the path drops large packets, or None if the node does not respond at all."""
        for _ in range(2):
            if await self._send_probe(UNLIMITED):
                return False
            started_at = asyncio.get_running_loop().time()
            if not await self._send_probe(SEGMENT_BYTES_MIN):
                return None
            self._limit_s = LOST_S + 10 * (asyncio.get_running_loop().time() - started_at)
        return True

    async def measure_mtu(self) -> MtuBlackHole | None:
        """Find the directions and the MTU of a path that drops large packets.

        Returns None if a second pair of probes does not confirm the measured size.
        """
        outward = not await self._send_probe(UNLIMITED, inward=False)
        inward = not await self._send_probe(UNLIMITED, outward=False)

        # Bisect for the largest segment that gets through.
        passing_bytes = SEGMENT_BYTES_MIN
        lost_bytes = SEGMENT_BYTES_MAX
        while lost_bytes - passing_bytes > 1:
            middle = (passing_bytes + lost_bytes) // 2
            if await self._send_probe(middle):
                passing_bytes = middle
            else:
                lost_bytes = middle

        if await self._send_probe(lost_bytes) or not await self._send_probe(passing_bytes):
            return None  # the node was busy or restarted meanwhile
        family = self._addr_info[0]
        return MtuBlackHole(self.ip, passing_bytes, passing_bytes + HEADER_BYTES[family], outward, inward)

    async def _send_probe(self, segment_bytes: int, *, outward: bool = True, inward: bool = True) -> bool:
        """Send a probe, and return whether it gets its whole response.

        `outward` makes the request large, and `inward` makes the response large.
        """
        padding = "x" * SEGMENT_BYTES_MAX if outward else ""
        request_head = (
            f"{'GET' if inward else 'HEAD'} {LARGE_FILE} HTTP/1.1\r\nHost: {self._address}\r\nConnection: close"
        )
        server_name = self._address.rpartition(":")[0].strip("[]") if self._tls else None
        try:
            async with asyncio.timeout(self._limit_s):
                connection = await connect_with_mss(self._addr_info, segment_bytes)
                reader, writer = await asyncio.open_connection(
                    sock=connection, ssl=self._tls, server_hostname=server_name
                )
                try:
                    writer.write(f"{request_head}\r\nAccept-Encoding: gzip\r\nX-Padding: {padding}\r\n\r\n".encode())
                    response = await (reader.readexactly(RESPONSE_BYTES) if inward else reader.readline())
                finally:
                    writer.transport.abort()
        except OSError, EOFError, ValueError:  # a timeout, a short response, a line without an end
            return False
        return response.startswith(b"HTTP/1.1 200")


def create_mss_limited_socket(addr_info: AddrInfoType, segment_bytes: int | None = None) -> socket.socket:
    """Create a socket for a result of getaddrinfo, with segments of at most `segment_bytes`.

    The default is the limit that was found for the address, if any.
    """
    family, kind, protocol, _, address = addr_info
    sock = socket.socket(family, kind, protocol)
    limit = SEGMENT_LIMITS.get().get(str(address[0])) if segment_bytes is None else segment_bytes
    if limit and not is_loopback(str(address[0])):
        with suppress(OSError):  # macOS takes no limit before a socket is connected
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, limit)
    return sock


async def connect_with_mss(addr_info: AddrInfoType, segment_bytes: int) -> socket.socket:
    """Open a connection with segments of at most `segment_bytes`, which may be UNLIMITED. Raises OSError on failure."""
    sock = create_mss_limited_socket(addr_info, segment_bytes)
    try:
        sock.setblocking(False)  # noqa: FBT003 - the library's signature
        await asyncio.get_running_loop().sock_connect(sock, addr_info[4])
    except BaseException:
        sock.close()
        raise
    return sock


async def connect_with_safe_mss(host: str, port: int) -> socket.socket:
    """Connect to the first address of a host that accepts, with segments of SAFE_BYTES.

    Raises OSError if none does.
    """
    *earlier_addresses, last_address = await RESOLVER.lookup(host, port)
    for addr_info in earlier_addresses:
        with suppress(OSError):
            return await connect_with_mss(addr_info, SAFE_BYTES)
    return await connect_with_mss(last_address, SAFE_BYTES)
