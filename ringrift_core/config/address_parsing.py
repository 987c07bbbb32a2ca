"""Parses network addresses as people write them: HOST:PORT of nodes, public URLs and private networks."""

import ipaddress
import os
import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from pathlib import Path

from ringrift_core.config.environment import PORT_MAX, format_for_message

# `user@host:folder`, `host:/folder` or `scheme://host`, whose slashes Path merges.
REMOTE_PATH = re.compile(r"[^/@]+@[^/]+:|[A-Za-z][A-Za-z0-9+._-]*:(/|$)")
NODE_PORT = 8770  # default port of a node
HOST_NAME = re.compile(
    r"(?=.{1,253}\Z)[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?)*"
)
DIGITS_AND_DOTS = re.compile("[0-9.]+")
PORT_TEXT = re.compile("[1-9][0-9]{0,4}")
SCHEMES = ("http", "https")
PUBLIC_URL = re.compile(r"(?i:(https?))://([A-Za-z0-9._:\[\]-]+)((?:/[A-Za-z0-9._~%-]+)*)/?")
NETWORK_EXAMPLE = "such as 192.168.1.0/24, or 100.64.0.0/10 for Tailscale"
# Ranges that the Internet does not route. `is_private` omits Tailscale's, and differs between Python versions.
PRIVATE_RANGES = tuple(map(ip_network, (
    "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.0.0.0/8",
    "198.18.0.0/15", "192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "fc00::/7", "::1/128",
)))  # fmt: skip
WILDCARD_NETWORK = re.compile(r"([0-9]+(?:\.[0-9]+){0,2})(?:\.[*xX]){1,3}")  # 192.168.1.*
SHORT_NETWORK = re.compile(r"([0-9]+(?:\.[0-9]+){0,2})/([0-9]+)")  # 10/8


def parse_address(text: str, default_port: int | None = None) -> str:
    """Convert an address or the URL of a node to HOST:PORT, with `default_port` if it has no port.

    ValueError for other texts, and for an IPv6 address whose last group may also be a port.
    """
    _reject_userinfo(text)
    scheme, is_url, rest = text.partition("://")
    if is_url and scheme.lower() not in SCHEMES:
        raise ValueError(f"{format_for_message(text)} is not a node address; use http://HOST:PORT or HOST:PORT")

    netloc = re.split("[/?#]", rest)[0] if is_url else text.removesuffix("/")
    is_ipv6 = netloc.startswith("[") or netloc.count(":") > 1
    host, port = _split_ipv6_port(netloc) if is_ipv6 else _split_host_port(netloc)
    port_text = str(default_port) if port is None and default_port is not None else port
    if not (host and port_text is not None and PORT_TEXT.fullmatch(port_text) and int(port_text) <= PORT_MAX):
        raise ValueError(
            f"{format_for_message(text)} is not an address; use HOST:PORT, for example 10.0.0.1:{NODE_PORT}"
        )
    return f"[{parse_host(host)}]:{port_text}" if ":" in host else f"{parse_host(host)}:{port_text}"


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
    if text.count(":") == 1:
        raise ValueError(
            f"{format_for_message(text)} is not a host; give only the host here, and set the port separately"
        )
    if ":" in text:
        if not _is_ipv6(text):
            raise ValueError(f"{format_for_message(text)} is not an IPv6 address; use one such as ::1")
    elif DIGITS_AND_DOTS.fullmatch(text):
        try:
            ipaddress.IPv4Address(text)
        except ValueError:
            raise ValueError(f"{format_for_message(text)} is not an IPv4 address; use one such as 127.0.0.1") from None
    elif not HOST_NAME.fullmatch(text):
        raise ValueError(f"{format_for_message(text)} is not a host; use a host name or an IP address")
    return text


def parse_listen_host(text: str) -> str:
    """Validate a host like `parse_host`, but also accept an IPv6 address in brackets, as in a URL."""
    inner = text[1:-1] if text.startswith("[") and text.endswith("]") else ""
    return inner if _is_ipv6(inner) else parse_host(text)


def parse_private_network(value: object) -> object:
    """A network in CIDR notation, or None for an empty value; ValueError unless it is one private network.

    Also accepts an interface address with its prefix or netmask, wildcards, and a list of one. Other types are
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
    if match := WILDCARD_NETWORK.fullmatch(text):
        octets = match[1].count(".") + 1
        text = f"{match[1]}/{8 * octets}"
    if match := SHORT_NETWORK.fullmatch(text):
        missing_octets = 3 - match[1].count(".")
        text = f"{match[1]}{'.0' * missing_octets}/{match[2]}"
    try:
        return ip_network(text.replace("[", "").replace("]", ""), strict=False)
    except ValueError:
        raise ValueError(f"use a network in CIDR notation, {NETWORK_EXAMPLE}") from None


def _reject_userinfo(text: str) -> None:
    if "@" in text:
        raise ValueError(
            f"{format_for_message(text)} contains a user name, which is not allowed in a node address; use HOST:PORT"
        )


def _split_host_port(netloc: str) -> tuple[str, str | None]:
    host, colon, port = netloc.partition(":")
    return host, port if colon else None


def _split_ipv6_port(netloc: str) -> tuple[str, str | None]:
    """Split forms such as `[::1]:8770`, `[::1]` and `::1` into host and port, None without a port."""
    if netloc.startswith("["):
        host, _, suffix = netloc[1:].partition("]")
        if not _is_ipv6(host) or (suffix and not suffix.startswith(":")):
            advice = f"put IPv6 addresses in brackets, for example [::1]:{NODE_PORT}"
            raise ValueError(f"{format_for_message(netloc)} is not an address; {advice}")
        return host, suffix[1:] if suffix else None
    # Without brackets, the part after the last colon may be a port or the last group of the address.

    front, _, last = netloc.rpartition(":")
    has_port = _is_ipv6(front) and PORT_TEXT.fullmatch(last) is not None
    if has_port and _is_ipv6(netloc):
        shown = format_for_message(netloc)
        raise ValueError(
            f"{shown} is ambiguous, because it may end in a port; put the IPv6 address in brackets: "
            f"[{front}]:{last} or [{netloc}]"
        )
    return (front, last) if has_port else (netloc, None)


def _is_ipv6(text: str) -> bool:
    try:
        ipaddress.IPv6Address(text)
    except ValueError:
        return False
    return True


def is_loopback_host(host: str) -> bool:
    """Whether a host can only be this machine: `localhost` or a loopback address."""
    try:
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    except ValueError:
        return host.lower() == "localhost"


def refuse_remote_path(path: Path) -> None:
    """Raise ValueError if a path names another machine, as for scp or a cloud bucket, and does not exist here."""
    if REMOTE_PATH.match(str(path)) and not os.path.exists(path):
        raise ValueError(
            f"{str(path)[:200]!r} seems to be on another machine, but a local path is needed; mount the remote "
            "folder, or use a local one and copy it with rsync"
        )
