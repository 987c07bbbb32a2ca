"""Where rented machines run in tests: on loopback, or each on a host of its own (tests/hosts) behind a router."""

import ctypes
import os
import socket
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol

from aiohttp.test_utils import get_port_socket

from tests.clouds.container import variables_of
from tests.clouds.market import RentedMachine
from tests.soak.servers import HOSTS, hosts

PORT = 8770
HOME = "home"  # the host of the owner and of the provider
NEW_NETWORK = 0x40000000  # CLONE_NEWNET
ADMIN = {"RINGRIFT_ADMIN_TOKEN": "admin-token-of-the-test"}
KEYS = ("CONTAINER_API_KEY", "RUNPOD_API_KEY")  # deploy/bootstrap/node.sh renames them


class MachineHosts(Protocol):
    """Where the nodes run."""

    provider_address: str
    owner: Mapping[str, object]  # settings of the owner's node
    environment: Mapping[str, str]  # of all commands

    def at_home(self, words: Sequence[str]) -> list[str]:
        """A command of the owner."""

    def at(self, machine: RentedMachine) -> tuple[list[str], list[str], Mapping[str, str]]:
        """For the next start of a machine: the beginning of its commands, options of its node, its environment."""

    def open_socket(self, host: str, port: int, family: socket.AddressFamily) -> socket.socket:
        """A socket for the provider."""


class LoopbackHosts:
    """All on this machine; nodes listen at 127.0.1.N."""

    provider_address = "127.0.0.1"
    owner: Mapping[str, object] = {"host": "127.0.1.1"}
    environment: Mapping[str, str] = {}
    open_socket = staticmethod(get_port_socket)

    def at_home(self, words: Sequence[str]) -> list[str]:
        return [*words]

    def at(self, machine: RentedMachine) -> tuple[list[str], list[str], Mapping[str, str]]:
        return [], ["--host", f"127.0.1.{int(machine.machine_id) - 1000 + 2}", "--port", str(PORT)], {}


LOOPBACK = LoopbackHosts()


class NamespaceHosts:
    """A host for each of the provider's, whose router maps a port; both are others after each stop.

    Use it as a context manager, as root.
    """

    provider_address = "198.51.100.11"
    owner: Mapping[str, object] = {"host": "0.0.0.0", "advertise": f"{provider_address}:{PORT}"}

    def __init__(self, names: Sequence[str], provider: str, home_link: str = "", rented_link: str = "") -> None:
        """Links are shaped as in tests/hosts, such as `/20mbit/50ms`."""
        self._home_link, self._rented_link = home_link, rented_link
        self.net = f"rented-{os.getpid()}"
        self.environment = {"HOSTS_NET": self.net}
        self._provider = provider
        self._last = 11 + len(names)  # of the addresses that are used
        self._doors = {name: (f"198.51.100.{12 + at}", 33_500 + at) for at, name in enumerate(names)}
        self._started: set[str] = set()

    def __enter__(self) -> "NamespaceHosts":
        kinds = (f"{name}/mapped:{PORT}={port}{self._rented_link}" for name, (_, port) in self._doors.items())
        hosts(self.net, "up", "--nameless", f"{HOME}/public{self._home_link}", *kinds)
        return self

    def __exit__(self, *_: object) -> None:
        hosts(self.net, "down")

    def at_home(self, words: Sequence[str]) -> list[str]:
        return [str(HOSTS), "exec", HOME, *words]

    def at(self, machine: RentedMachine) -> tuple[list[str], list[str], Mapping[str, str]]:
        name = machine.host.host
        if machine.machine_id in self._started:
            self._move(name)
        self._started.add(machine.machine_id)
        address, port = self._doors[name]
        machine.addresses = {PORT: f"{address}:{port}"}
        variables = variables_of(self._provider, machine.machine_id, machine.order, address, port)
        variables = {"RENTAL_KEY" if it in KEYS else it: value for it, value in variables.items()} | ADMIN
        return [str(HOSTS), "exec", name], ["--host", "0.0.0.0", "--spot"], variables

    def _move(self, name: str) -> None:
        """Give a host another address and another port."""
        self._last += 1
        self._doors[name] = f"198.51.100.{self._last}", 33_500 + self._last
        hosts(self.net, "move", name, f"{PORT}={self._doors[name][1]}")

    def open_socket(self, host: str, port: int, _family: socket.AddressFamily) -> socket.socket:
        """Open it in a thread that enters the owner's host: sockets stay in the network where they were made."""

        def opened() -> socket.socket:
            with Path(f"/run/netns/{self.net}.{HOME}").open() as network:
                if ctypes.CDLL(None, use_errno=True).setns(network.fileno(), NEW_NETWORK) != 0:
                    raise OSError(ctypes.get_errno(), "cannot enter the network of the host")
            return socket.create_server((host, port))

        with ThreadPoolExecutor(1) as thread:
            return thread.submit(opened).result()
