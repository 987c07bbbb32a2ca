"""Finds out where a request comes from: the Unix socket, this machine, or elsewhere.

Only the addresses that the kernel reports count. If a header shows that the request was forwarded, it counts as coming
from elsewhere: a proxy or tunnel on this machine must not give remote clients the rights of local ones.
"""

import asyncio
import ipaddress
import socket
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache

FORWARDING = frozenset({
    "forwarded", "via", "x-real-ip", "true-client-ip", "x-client-ip", "x-cluster-client-ip", "cf-connecting-ip",
    "cf-ray", "client-ip",
})  # fmt: skip
FORWARDING_PREFIX = "x-forwarded-"
CACHED = 1024  # size of the address caches; every request looks up the addresses of its connection
IPV6_SITE_BITS = 64  # one client usually has all addresses of a /64 network


class ConnectionLocality(StrEnum):
    """The kind of connection that a request comes by."""

    SOCKET = "socket"  # the Unix socket, which only its user can reach
    LOOPBACK = "loopback"  # a program on this machine, and the request was not forwarded
    OUTSIDE = "outside"  # anything else


@dataclass(frozen=True, slots=True)
class ConnectionEndpoints:
    """Both ends of a connection."""

    address: str  # the client's address; "socket" for the Unix socket
    kind: ConnectionLocality
    own_address: str  # this machine's address on the connection; "" for the Unix socket
    own_port: int
    proxied: bool = False  # a proxy has passed the request on, or may have

    def as_proxied(self) -> "ConnectionEndpoints":
        """Return a copy that is marked as possibly opened by a proxy, and therefore not local."""
        return replace(self, kind=ConnectionLocality.OUTSIDE, proxied=True)


def classify_connection(transport: asyncio.BaseTransport | None, header_names: Iterable[str]) -> ConnectionEndpoints:
    """Return the peer of a request, from its connection and the names of its headers."""
    forwarded = any(_is_forwarding_header(name.lower()) for name in header_names)
    connection = None if transport is None else transport.get_extra_info("socket")
    if transport is None or connection is None:
        return ConnectionEndpoints("nobody", ConnectionLocality.OUTSIDE, own_address="", own_port=0)
    if connection.family == socket.AF_UNIX:
        peer = ConnectionEndpoints("socket", ConnectionLocality.SOCKET, own_address="", own_port=0)
    else:
        address = get_ip_address(transport, "peername")
        own_port = transport.get_extra_info("sockname")[1]
        kind = ConnectionLocality.LOOPBACK if is_loopback(address) else ConnectionLocality.OUTSIDE
        peer = ConnectionEndpoints(address, kind, get_ip_address(transport, "sockname"), own_port)
    return peer.as_proxied() if forwarded else peer


def get_ip_address(transport: asyncio.BaseTransport, end: str) -> str:
    """Return the IP address of one end (`peername` or `sockname`), without port and zone."""
    socket_address = transport.get_extra_info(end)
    return (
        normalize_address(str(socket_address[0])) if isinstance(socket_address, tuple) and socket_address else "nobody"
    )


@lru_cache(CACHED)
def normalize_address(address: str) -> str:
    """Remove an address's zone, and convert an IPv4-mapped IPv6 address to IPv4."""
    without_zone = address.partition("%")[0]
    try:
        ip = ipaddress.ip_address(without_zone)
    except ValueError:
        return without_zone
    mapped = ip.ipv4_mapped if isinstance(ip, ipaddress.IPv6Address) else None
    return str(mapped or ip)


@lru_cache(CACHED)
def is_ip_address(name: str) -> bool:
    """Return whether a host name is an IP address."""
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


@lru_cache(CACHED)
def is_loopback(address: str) -> bool:
    """Return whether an address is a loopback address."""
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return False


def rate_limit_key(address: str) -> str:
    """Return the key by which limits identify a client: its IPv4 address, or its IPv6 /64 network."""
    try:
        ip = ipaddress.ip_address(normalize_address(address))
    except ValueError:
        return address
    if isinstance(ip, ipaddress.IPv4Address) or ip.is_loopback:
        return str(ip)
    return str(ipaddress.ip_network((ip, IPV6_SITE_BITS), strict=False))


def _is_forwarding_header(name: str) -> bool:
    return name in FORWARDING or name.startswith(FORWARDING_PREFIX)
