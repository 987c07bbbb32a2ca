"""Resolves the names of other nodes, so that slow or failing DNS affects nothing else.

A lookup cannot be cancelled and may block for a minute. In the event loop's thread pool, a few of them would hold up
all disk access, and the exit of the process. So each name has at most one lookup, in a daemon thread. While DNS does
not respond, a name keeps its last addresses (as in RFC 8767).
"""

import asyncio
import logging
import socket
import threading
import time
from collections import OrderedDict
from concurrent.futures import Future

from aiohttp import AddrInfoType
from aiohttp.abc import AbstractResolver, ResolveResult

from p2p.transport.request_source import is_ip_address

# A lookup that takes longer than this falls back to the last known addresses. It is shorter than any connect timeout.
STALE_AFTER_S = 1.0
NAMES_MAX = 1024  # limits both the pending lookups and the names whose last addresses are stored
WARNING_S = 600.0  # the least time between two log lines about failing lookups
NUMERIC = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV

Endpoint = tuple[str, int]

logger = logging.getLogger(__name__)


class DnsResolver(AbstractResolver):
    """Resolves names in daemon threads. It is safe to use from several event loops."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        # Each pending lookup, with its start time.
        self._pending: dict[Endpoint, tuple[Future[list[AddrInfoType]], float]] = {}
        self._last_addresses: OrderedDict[Endpoint, list[AddrInfoType]] = OrderedDict()
        self._warned_at = -WARNING_S

    async def lookup(self, host: str, port: int) -> list[AddrInfoType]:
        """Return the TCP addresses of a host.

        Raises what `socket.getaddrinfo` raises. The caller sets the timeout.
        """
        if is_ip_address(host):
            return list(await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM))

        last_addresses = self._last_addresses.get((host, port))
        try:
            future, started_at = self._start_lookup((host, port))
            timeout_s = None if last_addresses is None else started_at + STALE_AFTER_S - time.monotonic()
            async with asyncio.timeout(timeout_s):
                return await asyncio.wrap_future(future)
        except OSError as error:
            if last_addresses is None or not _is_temporary_error(error):
                raise

        if time.monotonic() >= self._warned_at + WARNING_S:
            self._warned_at = time.monotonic()
            logger.warning("the DNS lookup of %s is slow or failing; using its last known address", host)
        return last_addresses

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_UNSPEC
    ) -> list[ResolveResult]:
        """Look up a host, and return the result in the form that aiohttp expects."""
        return [
            ResolveResult(hostname=host, host=_format_ip(ip), port=port, family=ip_family, proto=proto, flags=NUMERIC)
            for ip_family, _, proto, _, ip in await self.lookup(host, port)
            if family in {socket.AF_UNSPEC, ip_family}
        ]

    async def close(self) -> None:
        """Do nothing, because pending lookups end by themselves."""

    def _start_lookup(self, endpoint: Endpoint) -> tuple[Future[list[AddrInfoType]], float]:
        with self._lock:
            if endpoint not in self._pending:
                if len(self._pending) >= NAMES_MAX:
                    raise socket.gaierror(socket.EAI_AGAIN, "too many DNS lookups are pending")
                future: Future[list[AddrInfoType]] = Future()
                future.set_running_or_notify_cancel()  # one caller's timeout must not cancel it for the others
                threading.Thread(target=self._run_lookup, args=(endpoint, future), name="dns", daemon=True).start()
                self._pending[endpoint] = future, time.monotonic()
            return self._pending[endpoint]

    def _run_lookup(self, endpoint: Endpoint, future: Future[list[AddrInfoType]]) -> None:
        try:
            addresses: list[AddrInfoType] = list(socket.getaddrinfo(*endpoint, type=socket.SOCK_STREAM))
        except (OSError, ValueError, OverflowError) as error:
            with self._lock:
                del self._pending[endpoint]
                if not _is_temporary_error(error):
                    self._last_addresses.pop(endpoint, None)
            future.set_exception(error)
            return

        with self._lock:
            del self._pending[endpoint]
            self._last_addresses[endpoint] = addresses
            self._last_addresses.move_to_end(endpoint)
            if len(self._last_addresses) > NAMES_MAX:
                self._last_addresses.popitem(last=False)
        future.set_result(addresses)


# Shared by the whole process, so that its known addresses outlive clients that send only one request.
RESOLVER = DnsResolver()


def _is_temporary_error(error: Exception) -> bool:
    return isinstance(error, TimeoutError) or (isinstance(error, socket.gaierror) and error.errno == socket.EAI_AGAIN)


def _format_ip(address: tuple[object, ...]) -> str:
    """Return the IP of a socket address, with the scope that a link-local IPv6 address needs."""
    match address:
        case (ip, _, _, scope_id) if scope_id:
            return f"{ip}%{scope_id}"
    return str(address[0])
