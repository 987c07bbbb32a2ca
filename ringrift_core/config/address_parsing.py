"""Parses network addresses as people write them: HOST:PORT of nodes, public URLs and private networks."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from pathlib import Path
from urllib.parse import urlsplit

from ringrift_core.config.environment import format_for_message

# `user@host:folder`, `host:/folder` or `scheme://host`, whose slashes Path merges.
REMOTE_PATH = re.compile(r"[^/@]+@[^/]+:|[A-Za-z][A-Za-z0-9+._-]*:(/|$)")
NODE_PORT = 8770  # default port of a node
HOST_NAME = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*"
)
DIGITS_AND_DOTS = re.compile("[0-9.]+")
SCHEMES = ("http", "https")
PUBLIC_URL = re.compile(r"(?i:(https?))://([A-Za-z0-9._:\[\]-]+)((?:/[A-Za-z0-9._~%-]+)*)/?")
NETWORK_EXAMPLE = "such as 192.168.1.0/24, or 100.64.0.0/10 for Tailscale"
# Ranges that the Internet does not route. `is_private` omits Tailscale's, and differs between Python versions.
PRIVATE_RANGES = tuple(map(ip_network, (
    "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.0.0.0/8",
    "198.18.0.0/15", "192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "fc00::/7", "::1/128",
)))  # fmt: skip


def parse_address(text: str, default_port: int | None = None) -> str:
    """Convert an address or the URL of a node to HOST:PORT, with `default_port` if it has no port.

    Raises ValueError for other texts.
    """
    _reject_userinfo(text)
    advice = f"use HOST:PORT, such as 10.0.0.1:{NODE_PORT} or [fd00::1]:{NODE_PORT}"
    error = ValueError(f"{format_for_message(text)} is not an address; {advice}")
    is_url = "://" in text
    netloc = text.removesuffix("/")
    try:
        parts = urlsplit(text if is_url else f"http://{netloc}")
        port = default_port if parts.port is None else parts.port
    except ValueError:
        raise error from None
    has_only_address = is_url or parts.netloc == netloc
    if parts.scheme not in SCHEMES or not (parts.hostname and port and has_only_address) or text.endswith(":"):
        raise error

    host = parts.netloc if parts.port is None else parts.netloc.rpartition(":")[0]  # `hostname` is in lower case
    parse_listen_host(host)
    return f"{host}:{port}"


def parse_public_url(text: str) -> str:
    """Normalize the URL of a web server in front of a node so that it ends in a slash. ValueError if invalid."""
    _reject_userinfo(text)
    match = PUBLIC_URL.fullmatch(text)
    if match is None:
        raise ValueError(
            f"{format_for_message(text)} is not a valid URL, or has a query string; use one such as https://example.org/games/"
        )
    scheme, netloc, path = match.groups()
    parse_address(netloc, NODE_PORT)  # validates the host and port
    return f"{scheme.lower()}://{netloc.lower()}{path}/"


def split_list(text: str) -> tuple[str, ...]:
    """Split a string at commas, semicolons and white space, and drop quotes."""
    return tuple(part for part in re.split(r"""[\s,;"'\ufeff]+""", text) if part)


def parse_peers(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct peers in some texts as HOST:PORT, with NODE_PORT as the default port.

    Raises ValueError for an invalid address.
    """
    peers: dict[str, None] = {}
    for text in texts:
        _reject_userinfo(text)  # before splitting, since a password may contain a comma
        peers |= dict.fromkeys(parse_address(part, NODE_PORT) for part in split_list(text))
    return tuple(peers)


def parse_host(text: str) -> str:
    """Return the text if it is a host name or an IP address. Raises ValueError otherwise."""
    with suppress(ValueError):
        ip_address(text)
        return text
    if DIGITS_AND_DOTS.fullmatch(text) or not HOST_NAME.fullmatch(text):
        raise ValueError(f"{format_for_message(text)} is not a host; use a host name or an IP address, without a port")
    return text


def parse_listen_host(text: str) -> str:
    """Validate a host like `parse_host`, but also accept an IPv6 address in brackets, as in a URL."""
    is_in_brackets = text.startswith("[") and text.endswith("]") and ":" in text
    return parse_host(text[1:-1] if is_in_brackets else text)


def parse_private_network(value: object) -> object:
    """A network in CIDR notation, or None for an empty value; ValueError unless it is one private network.

    Also accepts an interface address with its prefix or netmask, and a list of one. Other types are
    returned unchanged for pydantic.
    """
    if isinstance(value, tuple):
        value = ",".join(map(str, value))
    if not isinstance(value, str):
        return value

    parts = split_list("/".join(side.strip() for side in value.split("/")))
    if not parts:
        return None
    if len(parts) > 1:
        raise ValueError(f"name one network in which all training machines reach each other, {NETWORK_EXAMPLE}")
    network = parse_network(parts[0])
    if not any(network[0] in private and network[-1] in private for private in PRIVATE_RANGES):
        raise ValueError(f"torch.distributed has no authentication, so use a private network, {NETWORK_EXAMPLE}")
    if network.num_addresses == 1 and not network.is_loopback:
        suggestion = network.supernet(new_prefix=24 if network.version == 4 else 64)
        raise ValueError(f"that is a single address; use its network, such as {suggestion}")
    return str(network)


@lru_cache(maxsize=16_384)  # deciders check all members in each pass
def is_in_network(address: str, network: str | None) -> bool:
    """Whether a text is an IP address inside a network."""
    try:
        return bool(address) and network is not None and ip_address(address) in ip_network(network)
    except ValueError:
        return False


def parse_network(text: str) -> IPv4Network | IPv6Network:
    """Parse one network or address, public or private. Raises ValueError if it is invalid."""
    try:
        return ip_network(text, strict=False)
    except ValueError:
        raise ValueError(f"use a network in CIDR notation, {NETWORK_EXAMPLE}") from None


def _reject_userinfo(text: str) -> None:
    if "@" in text:
        raise ValueError(
            f"{format_for_message(text)} contains a user name, which is not allowed in a node address; use HOST:PORT"
        )


def is_loopback_host(host: str) -> bool:
    """Whether a host can only be this machine: `localhost` or a loopback address."""
    try:
        return ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def refuse_remote_path(path: Path) -> None:
    """Raise ValueError if a path names another machine, as for scp or a cloud bucket, and does not exist here."""
    if REMOTE_PATH.match(str(path)) and not os.path.exists(path):
        raise ValueError(
            f"{str(path)[:200]!r} seems to be on another machine, but a local path is needed; mount the remote "
            "folder, or use a local one and copy it with rsync"
        )
