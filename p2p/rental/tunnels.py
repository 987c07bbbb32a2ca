"""SshTunnels: offers this node to rented machines that cannot call it, as from a laptop behind NAT.

    machine                                           this node
    its node -> TUNNEL_ADDRESS -> sshd <== SSH ====== asyncssh -> a local port -> the HTTP server

This node keeps one connection to each machine, and asks for one remote port forwarding. The HTTP server gets what
arrives as a relayed connection, so it has none of the rights of loopback.

All SSH keys are derived from the node key. They outlast a restart without being stored.
"""

import asyncio
import base64
import logging
import os
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from functools import partial

import asyncssh
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from managers.runtime.every import wait_for_tick
from managers.state.printable_line import one_line
from p2p.auth.node_key import NodeKey
from p2p.rental.launch_spec import SILENCE_S, TUNNEL_HOST, TUNNEL_PORT, TunnelOrder
from p2p.transport.relay_client import Serve
from p2p.transport.relay_server import detach_socket

POLL_S = 5.0  # the time between two searches for new machines
RETRY_S = 5.0  # OpenSSH bans a client that fails to log in more often than this
CONNECT_S = 20.0
KEEPALIVE_S = 5
CLIENT_KEY_PURPOSE = "ringrift-ssh-client/1"
HOST_KEY_PURPOSE = "ringrift-ssh-host/1"

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Tunnel:
    address: str
    task: asyncio.Task[None]


class SshTunnels:
    """The tunnels of one node."""

    def __init__(self, node: str, key: NodeKey, get_serve: Callable[[], Serve | None]) -> None:
        """`get_serve` returns what passes connections to the node's HTTP server, or None if it has no port."""
        self._node = node
        self._key = key
        self._get_serve = get_serve
        self._tunnels: dict[str, _Tunnel] = {}  # by machine
        self.errors: dict[str, str] = {}  # why a machine's tunnel is down; "" while it is open

    def build_order(self, machine: str) -> TunnelOrder:
        """Return what a new machine needs to accept its tunnel."""
        _, client_key = self._client_key().export_public_key().decode().split()
        host_key = base64.b64encode(self._host_key(machine).export_private_key()).decode()
        return TunnelOrder(self._node, client_key, host_key)

    async def run(self, list_addresses: Callable[[], Mapping[str, str]]) -> None:
        """Keep a tunnel to each machine that `list_addresses` returns with its SSH server, until cancelled."""
        self._tunnels.clear()
        async with asyncio.TaskGroup() as tasks:
            while True:
                addresses = list_addresses()
                for machine, tunnel in list(self._tunnels.items()):
                    if addresses.get(machine) != tunnel.address or tunnel.task.done():
                        self._tunnels.pop(machine).task.cancel()
                    if machine not in addresses:
                        self.errors.pop(machine, None)
                for machine in addresses.keys() - self._tunnels.keys():
                    task = tasks.create_task(self._keep_open(machine, addresses[machine]))
                    self._tunnels[machine] = _Tunnel(addresses[machine], task)
                await wait_for_tick(POLL_S)

    async def _keep_open(self, machine: str, address: str) -> None:
        serve = self._get_serve()
        if serve is None:
            self._record_error(machine, "this node could not open its own port (node.port)")
            return

        try:
            listener = await asyncio.get_running_loop().create_server(
                partial(_HandOver, serve, machine), TUNNEL_HOST, 0
            )
        except OSError as error:
            self._record_error(machine, f"this node cannot open a local port: {_describe_error(error)}")
            return

        async with listener:
            local_port = listener.sockets[0].getsockname()[1]
            while True:
                try:
                    await self._forward_until_closed(machine, address, local_port)
                except (OSError, ValueError, OverflowError, asyncssh.Error, asyncssh.ChannelListenError) as error:
                    self._record_error(machine, f"{address}: {_describe_error(error)}")
                else:
                    self._record_error(machine, f"{address}: the connection was lost")
                await asyncio.sleep(RETRY_S)

    async def _forward_until_closed(self, machine: str, address: str, local_port: int) -> None:
        async with self._connect(machine, address) as connection:
            async with asyncio.timeout(CONNECT_S):
                await connection.forward_remote_port(TUNNEL_HOST, TUNNEL_PORT, TUNNEL_HOST, local_port)
            logger.info("opened the tunnel to %s at %s", machine, address)
            self.errors[machine] = ""
            await connection.wait_closed()

    def _record_error(self, machine: str, error: str) -> None:
        if one_line(error) != self.errors.get(machine):
            self.errors[machine] = one_line(error)
            logger.info("no tunnel to %s: %s", machine, self.errors[machine])

    def _connect(self, machine: str, address: str) -> AbstractAsyncContextManager[asyncssh.SSHClientConnection]:
        host, _, port = address.rpartition(":")
        return asyncssh.connect(
            host.strip("[]"),
            int(port),
            username="root",
            client_keys=[self._client_key()],
            known_hosts=([self._host_key(machine).convert_to_public()], [], []),
            preferred_auth="publickey",
            connect_timeout=CONNECT_S,
            keepalive_interval=KEEPALIVE_S,
            keepalive_count_max=SILENCE_S // KEEPALIVE_S - 1,
            # The machine belongs to a stranger, so nothing of the user's own SSH setup may apply.
            config=None,
            agent_path=None,
            gss_host=None,
            x509_trusted_certs=None,
            compression_algs=None,
        )

    def _client_key(self) -> asyncssh.SSHKey:
        return self._derive_key(CLIENT_KEY_PURPOSE)

    def _host_key(self, machine: str) -> asyncssh.SSHKey:
        return self._derive_key(f"{HOST_KEY_PURPOSE} {machine}")

    def _derive_key(self, purpose: str) -> asyncssh.SSHKey:
        key = self._key.derive_key(purpose)
        return asyncssh.import_private_key(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))


class _HandOver(asyncio.Protocol):
    """Passes a new connection to the HTTP server before anything is read from it."""

    def __init__(self, serve: Serve, machine: str) -> None:
        self._serve = serve
        self._machine = machine

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._serve(detach_socket(transport), self._machine)


def _describe_error(error: Exception) -> str:
    match error:
        case asyncssh.HostKeyNotVerifiable():
            return "its host key is not the one that was sent with the order"
        case asyncssh.PermissionDenied():
            return "it has refused this node's key"
        case asyncssh.ChannelListenError():
            return "it has refused the tunnel; an earlier connection may still hold its port"
        case TimeoutError():
            return f"no response within {CONNECT_S:g} s; a firewall may block the port"
        case OSError(errno=int(number)) if number > 0:
            return os.strerror(number)
    return str(error)
