"""Parses the private network in which machines may open unauthenticated ports to each other."""

import re
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from config.addresses import split_list

NETWORK_EXAMPLE = "such as 192.168.1.0/24, or 100.64.0.0/10 for Tailscale"
# Ranges that the Internet does not route. `is_private` omits Tailscale's, and differs between Python versions.
PRIVATE_RANGES = tuple(map(ip_network, (
    "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "169.254.0.0/16", "127.0.0.0/8",
    "198.18.0.0/15", "192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "fc00::/7", "::1/128",
)))  # fmt: skip
WILDCARD_NETWORK = re.compile(r"([0-9]+(?:\.[0-9]+){0,2})(?:\.[*xX]){1,3}")  # 192.168.1.*
SHORT_NETWORK = re.compile(r"([0-9]+(?:\.[0-9]+){0,2})/([0-9]+)")  # 10/8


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
    """One network or address, public or private; ValueError says what to write."""
    if match := WILDCARD_NETWORK.fullmatch(text):
        text = f"{match[1]}/{8 * (match[1].count('.') + 1)}"
    if match := SHORT_NETWORK.fullmatch(text):
        text = f"{match[1]}{'.0' * (3 - match[1].count('.'))}/{match[2]}"
    try:
        return ip_network(text.replace("[", "").replace("]", ""), strict=False)
    except ValueError:
        raise ValueError(f"use a network in CIDR notation, {NETWORK_EXAMPLE}") from None
