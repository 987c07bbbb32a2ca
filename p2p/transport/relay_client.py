"""RelayClient: how a node uses others as relays, to call nodes that it cannot dial and to be called itself.

A node that cannot be dialled parks connections at relays: it opens them and leaves them idle until a caller needs one.
relay_server.py implements the relay.

A relay is called in plain HTTP, even in a cluster with TLS: the requests are signed and hold no secret, and what is
sent through the connection afterwards is encrypted from end to end.
"""

import asyncio
import socket
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Self

from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.every import wait_for_tick
from managers.state.cluster_state import ClusterState
from managers.state.ports import BusyError, StateSource
from p2p.auth.lanes import Lane
from p2p.transport import relay_server
from p2p.transport.client import signed_calls
from p2p.transport.server.connection_acceptor import peek_first_byte
from p2p.transport.server.error_responses import RequestError
from p2p.transport.tls.contexts import RelayedCertVerifier

# A node parks connections at this many of the cluster's own nodes. A guest also parks at this many rented machines.
PARKED_AT = 3
PARKED_EACH = 2  # connections parked at each relay; opening a new one takes two round trips
TRIED_MAX = 8  # most relays that are tried, because some may be switched off
BUSY_S = 5.0  # the pause before a relay that is full or did not respond is tried again
REFUSED_S = 60.0  # the pause before a relay that has refused this node is tried again
POLL_S = 2.0  # the time between two searches for a relay
REQUEST_S = 5.0
RANK_CHECK_S = 15.0  # how often to check that callers would still try the relay of a parked connection
UPGRADE = {"Connection": "Upgrade", "Upgrade": "tcp"}

Serve = Callable[[socket.socket, str], None]  # takes a connection, and the name of its relay
FindRelays = Callable[[str, ClusterState], list[str]]


class RelayClient:
    """Uses other nodes as relays, and runs this node's own `relay`; `async with` opens and closes the client."""

    def __init__(
        self,
        caller: signed_calls.CallerIdentity,
        addresses_of: Callable[[str], Sequence[str]],
        source: StateSource,
        trust: RelayedCertVerifier | None = None,
        pace: relay_server.Throttle | None = None,
        verify_address: signed_calls.VerifyAddress = signed_calls.trust_any_address,
    ) -> None:
        """Create the client, and this node's own relay.

        Args:
            trust: Verifies the certificates of nodes that are called through relays. None means plain HTTP.
            pace: Limits the rate at which this node copies bytes for others.
            verify_address: Passed on to SignedClient.
        """
        self.relay = relay_server.RelayServer(pace)
        self.trust = trust
        self.serve: Serve | None = None  # passes a parked connection to this node's HTTP server once a caller uses it
        self._node = caller.node
        self._source = source
        self._calls = {
            lane: signed_calls.SignedClient(
                caller, addresses_of, CircuitBreaker(reset_timeout_seconds=BUSY_S), verify_address=verify_address
            )
            for lane in Lane
        }
        self._refused: dict[tuple[str, Lane], float] = {}  # until when a relay is skipped, in the event loop's time
        self._parked_by_relay = Counter[str]()  # connections by relay, also those that are about to be parked
        self.parked = 0  # connections through which others can call this node
        self._last_good_relay: dict[tuple[str, Lane], str] = {}  # the relay that last had a connection, by node

    async def __aenter__(self) -> Self:
        for calls in self._calls.values():
            await calls.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        for calls in self._calls.values():
            await calls.__aexit__()

    async def dial(self, node: str, lane: Lane = Lane.CONTROL) -> socket.socket:
        """Open a TCP connection to a node, through the first relay at which it has parked one.

        File traffic prefers rented relays, and control traffic prefers the cluster's own nodes. Raises OSError if no
        relay has a connection.
        """
        finders = relay_server.find_relays_for_node, relay_server.find_rented_relays
        relays = [relay for find in finders for relay in self._list_usable_relays(find, node, lane)]
        last_good_relay = self._last_good_relay.get((node, lane))
        prefers_rented = lane is Lane.FILE
        is_guest = self._source.state.is_guest
        # This node and the preferred kind of relay come first, and within each group the one that worked last.
        relays.sort(
            key=lambda relay: (relay != self._node and is_guest(relay) != prefers_rented, relay != last_good_relay)
        )

        for relay in relays:
            try:
                if relay == self._node:
                    connection = await self.relay.claim_connection(node, lane)
                else:
                    connection = await self._open_tunnel(relay, f"/cluster/relay/{node}?lane={lane}", lane)
            except signed_calls.CallError, RequestError, BusyError:
                continue
            self._last_good_relay[node, lane] = relay
            return connection
        raise OSError(0, f"it has no relay connection at {', '.join(relays) or 'another node'}")

    async def run(self, is_needed: Callable[[], bool]) -> None:
        """Work as a relay, and park connections at others while `is_needed`, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.relay.run())
            tasks.create_task(self._drop_non_members_loop())
            for _ in range(PARKED_AT * PARKED_EACH):
                tasks.create_task(self._keep_connection_parked(relay_server.find_relays_for_node, is_needed))
                if self._source.state.is_guest(self._node):
                    tasks.create_task(self._keep_connection_parked(relay_server.find_rented_relays, is_needed))

    async def _drop_non_members_loop(self) -> None:
        while True:
            await wait_for_tick(POLL_S)
            self.relay.drop_non_members({*self._source.state.members, *self._source.state.invitations})

    async def _keep_connection_parked(self, find: FindRelays, is_needed: Callable[[], bool]) -> None:
        """Keep one connection parked, at the first relay that takes it."""
        while True:
            relay = self._find_relay_to_park_at(find) if is_needed() else None
            if relay is None or self.serve is None or not await self._park_connection(find, relay, self.serve):
                await wait_for_tick(POLL_S)

    def _find_relay_to_park_at(self, find: FindRelays) -> str | None:
        relays = self._list_usable_relays(find, self._node, Lane.CONTROL)
        return next((relay for relay in relays if self._parked_by_relay[relay] < PARKED_EACH), None)

    async def _park_connection(self, find: FindRelays, relay: str, serve: Serve) -> bool:
        """Park a connection until another node uses it, and serve it then. Returns False if that fails."""
        self._parked_by_relay[relay] += 1
        try:
            with await self._open_tunnel(relay, "/cluster/relay") as connection:
                relay_server.enable_keepalive(connection)
                await asyncio.get_running_loop().sock_sendall(connection, relay_server.READY)
                is_used = await self._wait_until_claimed(connection, find, relay)
                if is_used:
                    serve(connection, relay)  # takes over the socket, so leaving the block does not close it
                return is_used
        except signed_calls.CallError, OSError:
            return False
        finally:
            self._parked_by_relay[relay] -= 1

    async def _wait_until_claimed(self, connection: socket.socket, find: FindRelays, relay: str) -> bool:
        """Wait until another node uses a parked connection.

        Returns False if the relay closes the connection, or is no longer among the relays that callers try.
        """
        self.parked += 1
        try:
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(RANK_CHECK_S):
                        return bool(await peek_first_byte(connection))
                is_paused = self._refused.get((relay, Lane.CONTROL), 0.0) > asyncio.get_running_loop().time()
                if not is_paused and relay not in self._list_usable_relays(find, self._node, Lane.CONTROL):
                    return False
        finally:
            self.parked -= 1

    def _list_usable_relays(self, find: FindRelays, node: str, lane: Lane) -> list[str]:
        now = asyncio.get_running_loop().time()
        relays = find(node, self._source.state)
        return [relay for relay in relays if self._refused.get((relay, lane), now) <= now][:TRIED_MAX]

    async def _open_tunnel(self, relay: str, path: str, lane: Lane = Lane.CONTROL) -> socket.socket:
        """Send a request that a relay accepts with status 101, and take over the connection.

        Raises CallError on failure. The relay is then skipped for a while, unless it merely lacked a parked connection.
        """
        request = signed_calls.NodeRequest(relay, "GET", path, headers=UPGRADE, timeout_s=REQUEST_S)
        try:
            async with self._calls[lane].open_response(request) as response:
                if response.connection is None or response.connection.transport is None:
                    raise signed_calls.UnreachableError(relay, "it responded without opening a relay connection")
                return relay_server.detach_socket(response.connection.transport)
        except signed_calls.CallError as error:
            if not (isinstance(error, signed_calls.CallRefusedError) and error.code == relay_server.NOT_PARKED):
                is_refused = isinstance(error, signed_calls.CallRefusedError) and error.status < 500
                pause_s = REFUSED_S if is_refused else BUSY_S
                self._refused[relay, lane] = asyncio.get_running_loop().time() + pause_s
            raise
