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
import socket
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from importlib import import_module

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from managers.runtime.every import wait_for_tick
from managers.state.printable_line import one_line
from p2p.auth.node_key import NodeKey
from p2p.rental.launch_spec import TUNNEL_HOST, TunnelOrder
from p2p.transport.relay_client import Serve

POLL_S = 5.0  # the time between two searches for new machines
RETRY_S = 5.0  # OpenSSH bans a client that fails to log in more often than this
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
        _, client_key = self._client_key().public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()
        host_key = base64.b64encode(_export_key(self._host_key(machine)))
        return TunnelOrder(self._node, client_key.decode(), host_key.decode())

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

        # Few nodes need asyncssh, and importing it runs programs and needs a temporary folder.
        await asyncio.to_thread(import_module, "asyncssh")
        from p2p.rental.network.ssh_forwarding import forward_until_closed  # noqa: PLC0415

        def on_open() -> None:
            logger.info("opened the tunnel to %s at %s", machine, address)
            self.errors[machine] = ""

        keys = _export_key(self._client_key()), _export_key(self._host_key(machine))
        try:
            with _serving(serve, machine) as local_port:
                while True:
                    reason = await forward_until_closed(address, *keys, local_port, on_open)
                    self._record_error(machine, f"{address}: {reason}")
                    await asyncio.sleep(RETRY_S)
        except OSError as error:
            self._record_error(machine, f"this node cannot open a local port: {error.strerror}")

    def _record_error(self, machine: str, error: str) -> None:
        if one_line(error) != self.errors.get(machine):
            self.errors[machine] = one_line(error)
            logger.info("no tunnel to %s: %s", machine, self.errors[machine])

    def _client_key(self) -> Ed25519PrivateKey:
        return self._key.derive_key(CLIENT_KEY_PURPOSE)

    def _host_key(self, machine: str) -> Ed25519PrivateKey:
        return self._key.derive_key(f"{HOST_KEY_PURPOSE} {machine}")


def _export_key(key: Ed25519PrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())


@contextmanager
def _serving(serve: Serve, machine: str) -> Iterator[int]:
    """Yield a local port whose connections go to the HTTP server until the block ends."""

    def accept() -> None:
        with suppress(OSError):  # the connection has ended in the meantime
            serve(listener.accept()[0], machine)

    loop = asyncio.get_running_loop()
    with socket.create_server((TUNNEL_HOST, 0)) as listener:
        listener.settimeout(0)
        loop.add_reader(listener, accept)
        try:
            yield listener.getsockname()[1]
        finally:
            loop.remove_reader(listener)
