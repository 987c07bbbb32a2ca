"""Decides from an address whether rented machines can reach it. Pure."""

from collections.abc import Collection
from ipaddress import ip_address
from typing import Literal
from urllib.parse import urlsplit

LOCAL_ENDINGS = (".local", ".lan", ".localdomain", ".home", ".home.arpa", ".internal", ".corp", ".ts.net")


def is_reachable(address: str, apis: Collection[str]) -> bool:
    """Whether machines of the providers with these API URLs may reach HOST:PORT.

    A provider whose API is in a private network, or on this machine, is taken to have its machines there too.
    """
    scope = _network_scope(address.rpartition(":")[0].strip("[]"))
    return scope == "internet" or {_network_scope(urlsplit(it).hostname or "") for it in apis} == {scope}


def _network_scope(host: str) -> Literal["internet", "network", "machine"]:
    try:
        found = ip_address(host)
    except ValueError:
        name = host.strip(".").lower()
        if f".{name}".endswith(".localhost"):
            return "machine"
        return "internet" if "." in name and not name.endswith(LOCAL_ENDINGS) else "network"
    return "machine" if found.is_loopback else "internet" if found.is_global else "network"
