"""Parses the `Host` of a request, and detects requests that a page of another site makes a browser send.

Such a page can send requests to this node, even through its own host name, pointed at this machine. It cannot
forge the headers `Host`, `Origin` and `Sec-Fetch-Site`. Programs that are not browsers send no `Origin`.
"""

import re
from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple

from p2p.transport.request_source import normalize_address

LOOPBACK_NAMES = frozenset({"localhost", "127.0.0.1", "::1"})
SOCKET_NAMES = frozenset({"localhost", "node"})  # accepted on the Unix socket, where HTTP requires a `Host` too
PORTS = {"http": 80, "https": 443}
_NAME = r"(\[[0-9A-Fa-f:.]{2,45}\]|[A-Za-z0-9._-]{1,253})(?::([0-9]{1,5}))?"
HOST = re.compile(_NAME)
ORIGIN = re.compile(f"(https?)://{_NAME}")
OWN_SITES = frozenset({"same-origin", "none"})  # none: the user typed the URL


class PageOriginKind(StrEnum):
    """What kind of page has sent a request."""

    NONE = "none"  # not a browser, as far as the headers show
    OWN = "own"  # a page of this node, or a URL that the user typed
    FOREIGN = "foreign"  # a page of another site


class HostHeader(NamedTuple):
    """The host name and the port in a request."""

    name: str  # lower case, without brackets
    port: int


def parse_host_header(headers: Sequence[str], scheme: str) -> HostHeader | None:
    """Parse the `Host` header. Returns None if it is missing, repeated or invalid."""
    match = HOST.fullmatch(headers[0]) if len(headers) == 1 else None
    if match is None:
        return None
    name, port = match.groups()
    return _normalize_host(name, port, scheme)


def classify_page_origin(
    origins: Sequence[str],
    fetch_sites: Sequence[str],
    host: HostHeader,
    scheme: str,
    public_url: str | None = None,
    *,
    proxied: bool = False,
) -> PageOriginKind:
    """Return what kind of page has sent a request to `host`, by its `Origin` and `Sec-Fetch-Site` headers.

    Pages at `public_url` are this node's too. A proxy may change scheme and host, so behind one the browser's claim
    that a request has the same origin is enough; browsers send it only over https and to localhost.
    """
    if proxied and list(fetch_sites) == ["same-origin"]:
        return PageOriginKind.OWN
    own_origins = {(scheme, host), parse_public_origin(public_url) or (scheme, host)}
    if any(_parse_origin(origin) not in own_origins for origin in origins) or not OWN_SITES.issuperset(fetch_sites):
        return PageOriginKind.FOREIGN
    return PageOriginKind.OWN if origins or fetch_sites else PageOriginKind.NONE


def parse_public_origin(public_url: str | None) -> tuple[str, HostHeader] | None:
    """Return the scheme and host of `node.public_url`, or None if it is not set."""
    return None if public_url is None else _parse_origin("/".join(public_url.split("/")[:3]))


def _parse_origin(text: str) -> tuple[str, HostHeader] | None:
    match = ORIGIN.fullmatch(text)
    if match is None:
        return None
    scheme, name, port = match.groups()
    return scheme, _normalize_host(name, port, scheme)


def _normalize_host(name: str, port: str | None, scheme: str) -> HostHeader:
    host = name.lower()
    if host.startswith("["):
        host = normalize_address(host[1:-1])
    return HostHeader(host, PORTS[scheme] if port is None else int(port))
