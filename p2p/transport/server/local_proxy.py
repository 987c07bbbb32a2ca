"""Detects connections that a web server on this machine has opened for its visitors.

A proxy with a minimal configuration adds no header, so its requests look like those of a local user. On Linux the
kernel reports who holds the other end of a local connection. Elsewhere, and for a proxy in another container, nothing
is detected: `node.public_url` covers these.
"""

import asyncio
import os
import socket
import struct
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from weakref import WeakKeyDictionary

PROC = "/proc"
PROGRAMS = frozenset({
    "apache2", "cache-main", "caddy", "cloudflared", "envoy", "frpc", "haproxy", "httpd", "lighttpd", "nginx", "ngrok",
    "openresty", "squid", "stunnel", "stunnel4", "traefik",
})  # fmt: skip
FRESH_S = 1.0  # how long the list of proxies is reused for requests that change nothing
SO_PEERCRED = getattr(socket, "SO_PEERCRED", 17)  # used on Linux only
CREDENTIALS = struct.Struct("3i")  # SO_PEERCRED: pid, uid, gid
UID_COLUMN = 7  # in /proc/net/tcp
INODE_COLUMN = 9


@dataclass(frozen=True, slots=True)
class _ProxyProcess:
    pid: int
    uid: int


class LocalProxyDetector:
    """Detects whether a local connection belongs to a proxy, by reading /proc in a thread."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._running: tuple[_ProxyProcess, ...] = ()
        self._listed_at = -FRESH_S
        self._known: WeakKeyDictionary[asyncio.BaseTransport, bool] = WeakKeyDictionary()

    async def is_proxied(self, transport: asyncio.BaseTransport | None, *, changes: bool) -> bool:
        """Return whether a proxy has opened a local connection.

        Set `changes` if the request changes something. The list of running proxies is then read anew.
        """
        if sys.platform != "linux":
            return False
        if transport is None or transport.is_closing():
            return True
        if transport in self._known:
            return self._known[transport]

        connection = transport.get_extra_info("socket")
        pid = _read_client_pid(connection) if connection.family == socket.AF_UNIX else None
        must_refresh = changes or self._monotonic() >= self._listed_at + FRESH_S
        if must_refresh:
            self._running = await asyncio.to_thread(_find_running_proxies)
            self._listed_at = self._monotonic()

        if pid is not None or not self._running:
            is_proxy = any(proxy.pid == pid for proxy in self._running)
        else:
            ports = transport.get_extra_info("peername")[1], transport.get_extra_info("sockname")[1]
            is_proxy = await asyncio.to_thread(_is_held_by_proxy, self._running, *ports)

        # A negative result from an old list is not remembered.
        if must_refresh or is_proxy:
            self._known[transport] = is_proxy
        return is_proxy


def _read_client_pid(connection: socket.socket) -> int:
    pid, _uid, _gid = CREDENTIALS.unpack(connection.getsockopt(socket.SOL_SOCKET, SO_PEERCRED, CREDENTIALS.size))
    return int(pid)


def _find_running_proxies() -> tuple[_ProxyProcess, ...]:
    proxies = []
    with suppress(OSError):
        for pid in filter(str.isdigit, os.listdir(PROC)):
            with suppress(OSError), open(f"{PROC}/{pid}/comm", "rb", buffering=0) as name_file:
                if name_file.read(64).strip().decode(errors="replace") in PROGRAMS:
                    proxies.append(_ProxyProcess(int(pid), Path(PROC, pid).stat().st_uid))
    return tuple(proxies)


def _is_held_by_proxy(proxies: tuple[_ProxyProcess, ...], port: int, own_port: int) -> bool:
    """Return whether a proxy holds the client's end of a connection.

    A closed end counts as a proxy's, since nobody can tell who held it. If the sockets of a proxy are hidden from this
    user, all connections of the proxy's user count as the proxy's.
    """
    proxy_fds = set[str]()
    hidden_uids = set[int]()
    # List the proxies' sockets before reading the TCP table, so that any socket still open in the table is listed.
    for proxy in proxies:
        try:
            proxy_fds.update(_list_process_fds(proxy.pid))
        except PermissionError:
            hidden_uids.add(proxy.uid)
        except OSError:  # it has ended
            continue

    client_sockets = [(uid, inode) for uid, inode in _find_client_sockets(port, own_port) if inode != "0"]
    return not client_sockets or any(
        uid in hidden_uids or f"socket:[{inode}]" in proxy_fds for uid, inode in client_sockets
    )


def _list_process_fds(pid: int) -> Iterator[str]:
    for link in Path(PROC, str(pid), "fd").iterdir():
        with suppress(FileNotFoundError):
            yield str(link.readlink())


def _find_client_sockets(port: int, own_port: int) -> Iterator[tuple[int, str]]:
    """Yield the user and the inode of each TCP socket that leads from `port` to `own_port` (proc_net(5))."""
    for table in ("tcp", "tcp6"):
        with suppress(OSError):
            for row in map(str.split, Path(PROC, "net", table).read_text(encoding="ascii").splitlines()):
                local_address, remote_address = row[1:3]
                if local_address.endswith(f":{port:04X}") and remote_address.endswith(f":{own_port:04X}"):
                    yield int(row[UID_COLUMN]), row[INODE_COLUMN]
