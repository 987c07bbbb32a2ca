"""A rented machine installs RingRift from the node that rents it, and joins.

python -m tests.soak.rented_from_node FOLDER

The node runs from an installed wheel, as services do. The machine is a container of a fake Vast.ai on loopback whose
image has only Python; pip gets the dependencies as it does on this machine. Prints a line of JSON. Needs root.
"""

import asyncio
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from time import monotonic

from p2p.rental.source_package import build_source_package
from ringrift_core.config.environment import copy_environment
from tests.clouds.container import Container
from tests.clouds.market import Host
from tests.soak.harness import rented_machines
from tests.soak.harness.rented_machines import FIXED, Owner, RentedMachines, joined
from tests.support.system.ports import free_ports

INSTALL_S = 1500.0
IMAGE_PATH = f"{sys.base_prefix}/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Provider(RentedMachines):
    """Its machines run what their orders say, in containers."""

    container: Container | None = None

    def _begin(self, machine) -> None:
        if self.container is None:
            (port,) = free_ports(1)
            options = " ".join([f"--port {port}", *(f"--set {it}" for it in FIXED)])
            pip = {name: it for name, it in copy_environment().items() if name.startswith(("PIP_", "SSL_", "XDG_"))}
            order = replace(machine.order, environment={**machine.order.environment, **pip, "RENTAL_OPTIONS": options})
            self.container = Container(self.folder / "machine", "vast", machine.machine_id, order, IMAGE_PATH)
            self.container.start("127.0.0.1", port)


def install(folder: Path) -> None:
    """Install this RingRift without its dependencies into a folder, and have the owner's node run from there."""
    archive = folder / "ringrift.tar.gz"
    archive.write_bytes(build_source_package().archive)
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "-qI", "--no-deps", f"--prefix={folder}", archive], check=True
    )
    (packages,) = folder.glob("lib/*/site-packages")
    rented_machines.PROGRAM = ("env", f"PYTHONPATH={packages}", *rented_machines.PROGRAM)


async def run(folder: Path) -> None:
    """Rent one machine, and wait until its node has joined."""
    async with Provider(folder, [Host("h1")]) as cloud:
        owner = Owner(folder / "owner", cloud, budget_dollars=5.0, max_nodes=1, start_minutes=INSTALL_S / 60)
        process, began = owner.start(), monotonic()
        try:
            await owner.until(lambda costs: joined(costs) == 1, INSTALL_S)
            archive = folder / "machine/volume/ringrift/source.tar"
            assert archive.read_bytes() == (folder / "ringrift.tar.gz").read_bytes()
            print(json.dumps({"joined_s": round(monotonic() - began), "package_bytes": archive.stat().st_size}))
        finally:
            if cloud.container is not None:
                cloud.container.stop()
            process.terminate()
            process.wait()


if __name__ == "__main__":
    (place := Path(sys.argv[1]).absolute()).mkdir(parents=True)
    install(place)
    asyncio.run(run(place))
