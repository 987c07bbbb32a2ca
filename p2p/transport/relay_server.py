"""RelayServer: connects members of the cluster with nodes that cannot be dialled, such as a laptop behind NAT.

Such a node opens connections to this one and leaves them here, parked. When another member requests one, this node
copies bytes between the two and does nothing else: over TLS it cannot read them, and it cannot forge signed calls.
Both connections begin as HTTP `Upgrade` requests (p2p/api/peer/connection_relay.py). relay_client.py implements the
caller and the node that is called.
"""

import asyncio
import hashlib
import os
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Container, Iterable
from dataclasses import dataclass, field

from managers.state.cluster_state import ClusterState
from managers.state.ports import BusyError
from managers.state.records.members import RENTER
from p2p.auth.lanes import Lane
from p2p.transport.server.error_responses import RequestError
from p2p.transport.tcp import TcpOption, set_tcp_option

NOT_PARKED = "not_parked"  # the error code for a node that has parked no connection here
READY = b"\n"  # a node sends this after the 101 response, once it has taken the connection over from aiohttp
PARKED_MAX = 64  # most parked connections of all nodes together
PARKED_PER_NODE_MAX = 4  # beyond this, a new connection replaces the oldest, which may be dead
STREAMS_MAX = 96  # most pairs of connections in use, per lane
STREAMS_PER_NODE_MAX = 32  # as many as a node accepts from one address; further callers use its next relay
PARK_AGAIN_S = 3.0  # how long a node may take to park a new connection after one was used
IDLE_S = 120.0  # a stream ends after this long without a byte in either direction; longer than any long poll
PART_BYTES = 1 << 16  # bytes that are copied before other tasks get their turn
KEEPALIVE_S = 25  # routers forget silent connections, some after 30 s
KEEPALIVE_AGAIN_S = 10
KEEPALIVE_TRIES = 3

Throttle = Callable[[int], Awaitable[None]]


def find_relays_for_node(node: str, state: ClusterState) -> list[str]:
    """Return the members that may relay calls to a node, in the order in which it parks there and others try them.

    Every member computes the same order (rendezvous hashing), so there is no need to announce where a node parks.
    Guests are left out. For an own node the renter comes first, since rented machines may reach no other.
    """
    dialable_nodes = (
        member.node
        for member in state.members.values()
        if member.addresses and member.node != node and not member.is_guest
    )
    relays = _sort_relays_by_hash(node, dialable_nodes)
    renter = state.roles.get(RENTER)
    if renter is not None and not state.is_known_guest(node):
        relays.sort(key=lambda relay: relay != renter.node)
    return relays


def find_rented_relays(node: str, state: ClusterState) -> list[str]:
    """Return the rented machines that may relay calls to a guest, so that its files bypass the cluster's own nodes.

    The list is empty if the node is not a guest.
    """
    if not state.is_known_guest(node):
        return []
    rented = (member for member in state.members.values() if member.is_rented)
    return _sort_relays_by_hash(node, (member.node for member in rented if member.addresses and member.node != node))


def _sort_relays_by_hash(node: str, relays: Iterable[str]) -> list[str]:
    return sorted(relays, key=lambda relay: hashlib.sha256(f"{node} {relay}".encode()).digest())


def detach_socket(transport: asyncio.BaseTransport) -> socket.socket:
    """Close a transport, and return its TCP connection still open. The transport's buffers must be empty."""
    connection = socket.socket(fileno=os.dup(transport.get_extra_info("socket").fileno()))
    connection.setblocking(False)  # noqa: FBT003 - a method of the library
    assert isinstance(transport, asyncio.Transport)
    transport.abort()  # closes its own handle only
    return connection


def enable_keepalive(connection: socket.socket) -> None:
    """Have the kernel test an idle connection, which also keeps it open in routers."""
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    set_tcp_option(connection, TcpOption.KEEPIDLE, KEEPALIVE_S)
    set_tcp_option(connection, TcpOption.KEEPINTVL, KEEPALIVE_AGAIN_S)
    set_tcp_option(connection, TcpOption.KEEPCNT, KEEPALIVE_TRIES)


@dataclass(slots=True)
class _RelayedNode:
    parked: dict[socket.socket, bool] = field(default_factory=dict)  # whether it is ready; the oldest first
    ready: asyncio.Event = field(default_factory=asyncio.Event)
    used_s: float = 0.0  # when a connection was last used, in the event loop's time
    streams: Counter[Lane] = field(default_factory=Counter)
    waiting: Counter[Lane] = field(default_factory=Counter)  # callers that wait for a parked connection

    def list_claimable_sockets(self, lane: Lane) -> list[socket.socket]:
        """Return the parked connections that a caller may take. Control traffic goes first."""
        if lane is Lane.FILE and self.waiting[Lane.CONTROL]:
            return []
        return [connection for connection, is_ready in self.parked.items() if is_ready]


class RelayServer:
    """The connections that other nodes have parked here, and those that are in use."""

    def __init__(self, pace: Throttle | None = None) -> None:
        """Create a relay.

        If `pace` is given, it is called with the number of bytes copied in the file lane, and returns when more may
        follow.
        """
        self._pace = pace
        self._nodes: dict[str, _RelayedNode] = {}  # all nodes that have ever parked here
        self._streams: asyncio.TaskGroup | None = None
        self.bytes = 0  # bytes copied since the start

    async def run(self) -> None:
        """Copy between connections until cancelled. Then close all of them."""
        try:
            async with asyncio.TaskGroup() as self._streams:
                await asyncio.Event().wait()
        finally:
            self._streams = None
            for node in self._nodes.values():
                for connection in list(node.parked):
                    self._close_parked(node, connection)

    def require_parking_capacity(self) -> None:
        """Raise BusyError if no more connections can be parked."""
        if self._streams is None or sum(len(node.parked) for node in self._nodes.values()) >= PARKED_MAX:
            raise BusyError("this relay cannot hold any more standby connections")

    def park_connection(self, name: str, connection: socket.socket) -> None:
        """Keep a connection that a node has opened, until it is used or closed."""
        node = self._nodes.setdefault(name, _RelayedNode())
        if len(node.parked) >= PARKED_PER_NODE_MAX:
            self._close_parked(node, next(iter(node.parked)))
        enable_keepalive(connection)
        node.parked[connection] = False
        asyncio.get_running_loop().add_reader(connection, self._on_parked_readable, node, connection)

    def drop_non_members(self, members: Container[str]) -> None:
        """Close the parked connections of nodes that are no longer members."""
        for name, node in self._nodes.items():
            if name not in members:
                for connection in list(node.parked):
                    self._close_parked(node, connection)

    async def claim_connection(self, name: str, lane: Lane = Lane.FILE) -> socket.socket:
        """Take a connection that a node has parked.

        Raises RequestError if there is none, BusyError if too many are in use.
        """
        node = self._nodes.get(name)
        if node is None or self._streams is None:
            raise _not_parked_error(name)
        total_streams = sum(other.streams[lane] for other in self._nodes.values())
        if node.streams[lane] >= STREAMS_PER_NODE_MAX or total_streams >= STREAMS_MAX:
            raise BusyError("too many relayed connections on this node")

        # A node whose connection was just used gets a moment to park another.
        loop = asyncio.get_running_loop()
        node.waiting[lane] += 1
        try:
            async with asyncio.timeout_at(node.used_s + PARK_AGAIN_S):
                while not node.list_claimable_sockets(lane):
                    node.ready.clear()
                    await node.ready.wait()
        except TimeoutError:
            raise _not_parked_error(name) from None
        finally:
            node.waiting[lane] -= 1
            node.ready.set()

        connection = node.list_claimable_sockets(lane)[-1]
        del node.parked[connection]
        loop.remove_reader(connection)
        node.used_s = loop.time()
        return connection

    def splice_connections(
        self, name: str, parked: socket.socket, caller: socket.socket, lane: Lane = Lane.FILE
    ) -> None:
        """Copy between a connection that a node had parked and one of its caller, until both have ended."""
        node = self._nodes[name]
        node.streams[lane] += 1

        def end(_task: object = None) -> None:
            node.streams[lane] -= 1
            parked.close()
            caller.close()

        if self._streams is None:
            end()
        else:
            self._streams.create_task(self._copy_both_ways(parked, caller, lane)).add_done_callback(end)

    def _on_parked_readable(self, node: _RelayedNode, connection: socket.socket) -> None:
        """Mark a parked connection as ready if it has sent READY, and close it on anything else."""
        try:
            content = connection.recv(len(READY) + 1)
        except OSError:
            content = b""
        if content == READY and not node.parked[connection]:
            node.parked[connection] = True
            node.ready.set()
        else:
            self._close_parked(node, connection)

    def _close_parked(self, node: _RelayedNode, connection: socket.socket) -> None:
        del node.parked[connection]
        asyncio.get_running_loop().remove_reader(connection)
        connection.close()

    async def _copy_both_ways(self, parked: socket.socket, caller: socket.socket, lane: Lane) -> None:
        try:
            async with asyncio.timeout(IDLE_S) as idle, asyncio.TaskGroup() as directions:
                directions.create_task(self._copy_bytes(parked, caller, idle, lane))
                directions.create_task(self._copy_bytes(caller, parked, idle, lane))
        except* OSError:
            pass  # one of the two is gone, or both were silent for too long

    async def _copy_bytes(
        self, source: socket.socket, target: socket.socket, idle: asyncio.Timeout, lane: Lane
    ) -> None:
        """Copy until the source sends no more, no faster than the target reads."""
        loop = asyncio.get_running_loop()
        buffer = memoryview(bytearray(PART_BYTES))
        while size := await loop.sock_recv_into(source, buffer):
            idle.reschedule(loop.time() + IDLE_S)
            await loop.sock_sendall(target, buffer[:size])
            self.bytes += size
            if self._pace is not None and lane is Lane.FILE:
                await self._pace(size)
            await asyncio.sleep(0)  # let other tasks run: the socket calls above do not suspend while data flows
        target.shutdown(socket.SHUT_WR)


def _not_parked_error(name: str) -> RequestError:
    return RequestError(f"{name} has no connection here", 404, code=NOT_PARKED)
