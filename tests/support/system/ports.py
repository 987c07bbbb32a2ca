"""Ports for nodes that a test starts; tests that run side by side never choose the same."""

import os
import secrets
import socket
from contextlib import closing, suppress

WORKERS_MAX = 8
WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw")) % WORKERS_MAX
PORTS_EACH = 2000
FIRST = (
    16_000 + WORKER * PORTS_EACH
)  # below those that Linux gives to connections: they would take one of a killed node


def free_ports(count: int) -> list[int]:
    """Ports that were free a moment ago, and whose successors, which nodes use too, were; all different."""
    found: list[int] = []
    while len(found) < count:
        port = FIRST + 2 * secrets.randbelow(PORTS_EACH // 2)
        with (
            suppress(OSError),
            closing(socket.create_server(("127.0.0.1", port))),
            closing(socket.create_server(("127.0.0.1", port + 1))),
        ):
            found += [] if port in found else [port]
    return found


def free_port() -> int:
    """One such port."""
    return free_ports(1)[0]
