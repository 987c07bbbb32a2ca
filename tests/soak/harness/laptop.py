"""An owner on a laptop, a provider, and machines with mapped ports that run the real start script. Needs root.

    with LaptopNetwork(2) as network:
        async with TunnelledMachines(folder, network) as cloud:
            cloud.create_owner().start("--budget", "5")

The hosts reach nothing but each other, so what a machine installs must already be in its root.
"""

import shutil
import sys
from dataclasses import replace
from pathlib import Path

from managers.rental.provider import SSH_PORT
from p2p.rental.own_machine import URL
from ringrift_core.config.environment import cache_dir
from tests.clouds.container import IMAGE_PATH, PROGRAMS, Container
from tests.clouds.market import Host
from tests.soak.harness.rented_hosts import HOME, PORT, NamespaceHosts
from tests.soak.harness.rented_machines import Owner, RentedMachines
from tests.soak.servers import HOSTS, hosts
from tests.support.system.skips import DEBIAN_TOOLS, skip_missing

LAPTOP = "laptop"
LAPTOP_ADDRESS = "198.51.100.12"  # of its router, until it moves
MAPPED_PORTS = {PORT: 33_500, SSH_PORT: 33_501}
SSHD = Path(sys.prefix) / "sshd"  # see tests/get_sshd.sh
# Stands in for apt-get in a copy of this system.
INSTALL_SSHD = f"""#!/bin/sh
case $* in *install*openssh-server*) ;; *) exit 0 ;; esac
useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd
cp {SSHD}/libwrap.so.0 /usr/lib/ && cp {SSHD}/sshd /usr/sbin/
"""


class LaptopNetwork(NamespaceHosts):
    """The provider has the host HOME."""

    def __init__(self, machines, laptop="nat"):
        """`laptop` is its kind and link, as in tests/hosts."""
        super().__init__((), "vast")
        self.owner = {}
        self.addresses = {f"h{number}": f"198.51.100.{13 + number}" for number in range(machines)}
        self._laptop = laptop

    def __enter__(self):
        if not (SSHD / "sshd").exists():
            skip_missing("sshd", DEBIAN_TOOLS)
        ports = ",".join(f"{inner}={outer}" for inner, outer in MAPPED_PORTS.items())
        machines = (f"{name}/mapped:{ports}" for name in self.addresses)
        hosts(self.net, "up", f"{HOME}/public", f"{LAPTOP}/{self._laptop}", *machines)
        return self

    def at_home(self, words):
        return [str(HOSTS), "exec", LAPTOP, *words]


class TunnelledMachines(RentedMachines):
    """Its containers are copies of this system, unless `roots` has others for the first orders."""

    def __init__(self, folder, network):
        super().__init__(folder, [Host(name, gpu="", gpus=0) for name in network.addresses], "vast", network)
        self.roots = []
        self.variables = {}  # replace those of the orders
        self.containers = []

    def create_owner(self, **rental):
        """The provider's API gets a name, because the product takes an address of these hosts for a private one."""
        url = self.url.replace(self.places.provider_address, f"{HOME}.example")
        return Owner(self.folder / "owner", self, machines=[{"provider": "vast", "gpus": 0}], vast_url=url, **rental)

    def _begin(self, machine):
        options = " ".join(f"--set {setting}" for setting in self.settings)
        variables = {**machine.order.environment, URL: self.url, "RENTAL_OPTIONS": options, **self.variables}
        order = replace(machine.order, environment=variables)
        folder = self.folder / machine.order.name
        if self.roots:
            container = Container(folder, "vast", machine.machine_id, order, IMAGE_PATH, self.roots.pop(0))
        else:
            container = Container(folder, "vast", machine.machine_id, order, f"/workspace:{PROGRAMS}")
            (container.volume / "apt-get").write_text(INSTALL_SSHD)
            (container.volume / "apt-get").chmod(0o755)
            shutil.copytree(cache_dir() / "kernels", container.volume / "ringrift/cache/kernels")
        self.prepare(container)

        address = self.places.addresses[machine.host.host]
        machine.addresses = {inner: f"{address}:{MAPPED_PORTS[inner]}" for inner in order.ports}
        machine.log = container.log
        within = [str(HOSTS), "exec", machine.host.host]
        self._processes[machine.machine_id] = container.start(
            address, MAPPED_PORTS[PORT], within, **self.places.environment
        )
        self.containers.append(container)

    def prepare(self, container):
        """Change a container before it starts."""
