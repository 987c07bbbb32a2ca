"""Relays: how a node uses others as relays, to call nodes that it cannot dial and to be called itself.

relay.py has the part in the middle. A relay is asked in plain HTTP, even in a cluster with TLS: the requests are signed
and hold no secret, and what is sent through the connection afterwards is encrypted from end to end.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable, Sequence
from typing import Self

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.every import wait_for_beat
from managers.state.ports import BusyError, StateSource
from p2p.net.connection_limits import first_byte
from p2p.net.errors import RequestError
from p2p.net.node_calls import Caller, CallError, CallRefused, IsThere, NodeCalls, NodeRequest, Unreachable, anywhere
from p2p.net.relay import NOT_PARKED, READY, Pace, Relay, detached, keep_alive, relays_of
from p2p.net.tls import NodeTrust

PARKED_AT = 3  # relays
PARKED_EACH = 2  # connections; a new one takes two round trips
TRIED_MAX = 8  # relays, in their order: some may be switched off or of an older version
BUSY_S = 5.0  # before a relay is asked again that is full or did not answer
OLD_S = 60.0  # before one of an older version is asked again
LOOK_S = 2.0  # between two looks for a relay
ASK_S = 5.0
UPGRADE = {"Connection": "Upgrade", "Upgrade": "tcp"}

Serve = Callable[[socket.socket, str], None]  # takes a connection, and the name of its relay


class Relays:
    """The relays that a node uses, and its own work as one (`relay`); `async with` opens and closes the client."""

    def __init__(
        self,
        caller: Caller,
        addresses_of: Callable[[str], Sequence[str]],
        source: StateSource,
        trust: NodeTrust | None = None,
        pace: Pace | None = None,
        is_there: IsThere = anywhere,
    ) -> None:
        """`trust` verifies the certificates of nodes that are called through relays; None: plain HTTP.

        `pace` limits what this node copies for others; `is_there` is that of NodeCalls.
        """
        self.relay = Relay(pace)
        self.trust = trust
        self.serve: Serve | None = None  # the server of this node, which gets the connections that others use
        self._node = caller.node
        self._source = source
        self._calls = NodeCalls(caller, addresses_of, CircuitBreaker(reset_timeout_seconds=BUSY_S), is_there=is_there)
        self._refused: dict[str, float] = {}  # until when a relay is not asked, in the event loop's time
        self._places = Counter[str]()  # connections by relay, also those that are about to be parked
        self.parked = 0  # connections through which others can call this node
        self._good: dict[str, str] = {}  # the relay that last had a connection, by node

    async def __aenter__(self) -> Self:
        await self._calls.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._calls.__aexit__()

    async def dial(self, node: str) -> socket.socket:
        """A TCP connection to a node through the first relay that has one; OSError if none has."""
        relays = self._relays_of(node)
        for relay in sorted(relays, key=lambda it: it != self._good.get(node)):
            try:
                if relay == self._node:
                    connection = await self.relay.take(node)
                else:
                    connection = await self._ask(relay, f"/cluster/relay/{node}")
            except (CallError, RequestError, BusyError):
                continue
            self._good[node] = relay
            return connection
        raise OSError(0, f"it has no relay connection at {', '.join(relays) or 'another node'}")

    async def run(self, is_needed: Callable[[], bool]) -> None:
        """Work as a relay, and park connections at others while `is_needed`, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.relay.run())
            tasks.create_task(self._close_removed())
            for _ in range(PARKED_AT * PARKED_EACH):
                tasks.create_task(self._keep_parked(is_needed))

    async def _close_removed(self) -> None:
        while True:
            await wait_for_beat(LOOK_S)
            self.relay.keep(self._source.state.members)

    async def _keep_parked(self, is_needed: Callable[[], bool]) -> None:
        """Keep one connection parked, at the first relay that takes it."""
        while True:
            relay = self._free_relay() if is_needed() else None
            if relay is None or self.serve is None or not await self._park(relay, self.serve):
                await wait_for_beat(LOOK_S)

    def _free_relay(self) -> str | None:
        return next((it for it in self._relays_of(self._node) if self._places[it] < PARKED_EACH), None)

    async def _park(self, relay: str, serve: Serve) -> bool:
        """Park a connection until another node uses it, and serve it then; False if that fails."""
        self._places[relay] += 1
        try:
            with await self._ask(relay, "/cluster/relay") as connection:
                keep_alive(connection)
                await asyncio.get_running_loop().sock_sendall(connection, READY)
                is_used = await self._is_used(connection)
                if is_used:
                    serve(connection, relay)  # detaches it
                return is_used
        except (CallError, OSError):
            return False
        finally:
            self._places[relay] -= 1

    async def _is_used(self, connection: socket.socket) -> bool:
        """Wait until another node uses a parked connection; False if the relay closes it."""
        self.parked += 1
        try:
            return bool(await first_byte(connection))
        finally:
            self.parked -= 1

    def _relays_of(self, node: str) -> list[str]:
        now = asyncio.get_running_loop().time()
        return [it for it in relays_of(node, self._source.state.members.values()) if self._refused.get(it, now) <= now][
            :TRIED_MAX
        ]

    async def _ask(self, relay: str, path: str) -> socket.socket:
        """Send a request that a relay answers with 101, and take over the connection; CallError."""
        try:
            async with self._calls.open(NodeRequest(relay, "GET", path, headers=UPGRADE, timeout_s=ASK_S)) as answer:
                if answer.connection is None or answer.connection.transport is None:
                    raise Unreachable(relay, "it responded without opening a relay connection")
                return detached(answer.connection.transport)
        except CallError as error:
            if not (isinstance(error, CallRefused) and error.code == NOT_PARKED):
                pause_s = OLD_S if isinstance(error, CallRefused) and error.status < 500 else BUSY_S
                self._refused[relay] = asyncio.get_running_loop().time() + pause_s
            raise
