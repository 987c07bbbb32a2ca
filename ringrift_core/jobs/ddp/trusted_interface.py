"""Confines the unauthenticated ports of torch.distributed to one address of this machine.

Left alone, its store listens on all addresses, and gloo and NCCL choose an interface themselves.
"""

import socket
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import psutil

from ringrift_core.config.address_parsing import is_in_network
from ringrift_core.errors import TrainingError

if TYPE_CHECKING:
    from torch.distributed import TCPStore  # type: ignore[attr-defined]

LOOPBACK = "127.0.0.0/8"
# Prefixes of the bridges of containers and virtual machines, whose addresses are the same on every host.
LOCAL_BRIDGES = ("docker", "br-", "podman", "cni", "virbr", "lxcbr", "lxdbr")
# Prefixes of variables that would open other ports or choose another interface; PET_ sets torchrun's options.
BLOCKED_ENV_PREFIXES = ("PET_", "NCCL_COMM_ID", "TORCHELASTIC_HEALTH_CHECK_PORT", "TORCH_DISABLE_SHARE_RDZV_TCP_STORE")


@dataclass(frozen=True, slots=True)
class NetworkInterface:
    """A network interface and the address that gloo and NCCL bind on it."""

    name: str
    address: str

    @property
    def family(self) -> int:
        """IPv4 or IPv6."""
        return socket.AF_INET6 if ":" in self.address else socket.AF_INET

    def listen_on_free_port(self) -> tuple[int, int]:
        """Listen on a free port. Return the descriptor, which the caller owns, and the port."""
        try:
            listener = socket.create_server((self.address, 0), family=self.family)
        except OSError as error:
            raise TrainingError(f"torch.distributed cannot listen on {self.address}: {error.strerror}") from error
        port = listener.getsockname()[1]
        return listener.detach(), port

    def gloo_nccl_environment(self, environment: Mapping[str, str]) -> dict[str, str]:
        """Return a copy of an environment in which gloo and NCCL use only this interface."""
        return {name: value for name, value in environment.items() if not name.startswith(BLOCKED_ENV_PREFIXES)} | {
            "GLOO_SOCKET_IFNAME": self.name,
            "NCCL_SOCKET_IFNAME": f"={self.name}",  # without "=", eth1 also matches eth10
            "NCCL_SOCKET_FAMILY": "AF_INET6" if self.family == socket.AF_INET6 else "AF_INET",
            "NCCL_OOB_NET_ENABLE": "0",
            "NCCL_RAS_ENABLE": "0",
        }


def find_interface(network: str, preferred: Collection[str] = ()) -> NetworkInterface | None:
    """Find this machine's interface in a network, if possible one with a `preferred` address, or return None.

    Raises TrainingError if only secondary addresses are in the network: gloo and NCCL bind the first address of an
    interface, and NCCL reads the alias eth0:1 as eth0.
    """
    secondary = None
    interfaces = []
    down_names = {name for name, stats in psutil.net_if_stats().items() if not stats.isup}
    for name, entries in psutil.net_if_addrs().items():
        addresses = [entry.address for entry in entries if entry.family in {socket.AF_INET, socket.AF_INET6}]
        for address in addresses:
            if is_in_network(address, network):
                if address == addresses[0] and ":" not in name:
                    interfaces.append(NetworkInterface(name, address))
                else:
                    secondary = f"{address} is a secondary address of {name.partition(':')[0]}"
    if secondary and not interfaces:
        raise TrainingError(f"{secondary}, so torch.distributed would listen outside {network}")

    def drawbacks(interface: NetworkInterface) -> tuple[bool, ...]:
        return (
            interface.name in down_names,
            interface.address not in preferred,
            interface.name.startswith(LOCAL_BRIDGES),
        )

    return min(interfaces, key=drawbacks, default=None)


def require_interface(network: str, preferred: Collection[str] = ()) -> NetworkInterface:
    """Like `find_interface`, but raise TrainingError if this machine has no address in the network."""
    if (interface := find_interface(network, preferred)) is None:
        raise TrainingError(f"torch.distributed needs an address in {network}, but this machine has none")
    return interface


def serve_tcp_store(descriptor: int) -> "TCPStore":
    """Serve a store on a listening socket; other servers of this process that name its port share the socket."""
    from torch.distributed import TCPStore  # type: ignore[attr-defined]  # noqa: PLC0415 - nodes import no torch

    listener = socket.socket(fileno=descriptor)
    address, port = listener.getsockname()[:2]
    return TCPStore(
        address, port, is_master=True, wait_for_workers=False, multi_tenant=True, master_listen_fd=listener.detach()
    )
