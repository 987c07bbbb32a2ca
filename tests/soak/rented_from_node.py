"""Rented machines run the real start script, in containers of a fake provider on loopback. Needs root.

python -m tests.soak.rented_from_node FOLDER [--cases NAME ...] [--provider vast|runpod]

In `plays`, the container is an empty Debian of the default image's release, with only Python added. It installs
RingRift from the renting node, which runs from an installed wheel as services do, and must then play games. This needs
debootstrap. pip gets the dependencies as it does on this machine, and TORCH_BUILD is passed on.

The other cases break `rent --trial`, whose report must name the cause. Their containers are copies of this system.
Each case prints a line of JSON; the exit code is 1 if any fails.
"""

import argparse
import asyncio
import json
import shutil
import subprocess
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path
from time import monotonic

from p2p.rental.source_package import build_source_package, compile_ptx_files
from ringrift_core.config.environment import cache_dir, copy_environment
from ringrift_core.config.rental_section import DEFAULT_IMAGE
from tests.clouds.container import IMAGE_PATH, PROGRAMS, Container
from tests.clouds.market import Host, StartBehavior
from tests.clouds.provider_server import KEY, own_key
from tests.soak.harness.debian_root import make_debian_root
from tests.soak.harness.rented_machines import FIXED, PROGRAM, Owner, RentedMachines
from tests.soak.rented_budget import SelfEndingHosts
from tests.support.system.ports import free_ports

INSTALL_S = 2400.0
PYTHON_PATH = f"{sys.base_prefix}/bin:{IMAGE_PATH}"  # has Python, but not RingRift
NETWORK_FILES = ("etc/resolv.conf", "etc/hosts", "etc/ssl/certs/ca-certificates.crt")  # to reach this machine's index
# Stands in front of the real program. A node crashes after this many seconds, and at once at every later start.
CRASHING_NODE = """#!/bin/sh
case $1 in --version | tokens) exec {program} "$@" ;; esac
[ -e /workspace/crashed ] || timeout --signal=KILL {seconds} {program} "$@"
touch /workspace/crashed
exec python3 -X faulthandler -c 'import ctypes; ctypes.string_at(0)'
"""


@dataclass(frozen=True)
class Fault:
    """What is broken, and the texts that the report must then contain."""

    expected: tuple[str, ...]
    start: StartBehavior = StartBehavior.WELL
    path: str = PROGRAMS
    variables: dict[str, str] = field(default_factory=dict)
    has_wrong_address: bool = False
    gpus: int = 0  # that are paid for; no container has one
    crashes_after_s: float | None = None
    start_minutes: float = 0.6


FAULTS = {
    "no-container": Fault(("the provider reported it as failed", "printed nothing"), start=StartBehavior.FAILS),
    "wrong-address": Fault(
        ("last step: started the container", "Connection refused", "cannot fetch the package from http://127.0.0.1:"),
        has_wrong_address=True,
    ),
    "failing-installation": Fault(
        ("last step: fetched the package", "No matching distribution", "the installation failed"),
        path=PYTHON_PATH,
        variables={"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": "", "TORCH_BUILD": "cuda"},
        start_minutes=1,
    ),
    "no-gpu": Fault(("did not pass the GPU check", "PyTorch"), gpus=1, start_minutes=2),
    "crash": Fault(("last step: started the node", "Segmentation fault", "exit code 139"), crashes_after_s=0.1),
    "late-crash": Fault(("join passed", "Segmentation fault", "exit code 139"), crashes_after_s=30, start_minutes=2),
}


class ContainerMachines(RentedMachines):
    """Its machines run what their orders say, in containers."""

    root = Path("/")
    fault = Fault(())

    def _begin(self, machine) -> None:
        (port,) = free_ports(1)
        options = " ".join([f"--port {port}", *(f"--set {setting}" for setting in self.settings)])
        passed_on = ("PIP_", "SSL_", "XDG_", "TORCH_BUILD")
        variables = {name: value for name, value in copy_environment().items() if name.startswith(passed_on)}
        variables |= {**machine.order.environment, **self.fault.variables, "RENTAL_OPTIONS": options}
        order = replace(machine.order, environment=variables)
        container = Container(
            self.folder / machine.order.name, self.provider, machine.machine_id, order, self.fault.path, self.root
        )
        home = container.volume / "ringrift"
        if self.root == Path("/"):  # saves the minutes of compiling the rules
            shutil.copytree(cache_dir() / "kernels", home / "cache/kernels")
        if self.fault.crashes_after_s is not None:
            program = Path(sys.executable).with_name("ringrift-p2p")
            stub = home / "programs/bin/ringrift-p2p"
            stub.parent.mkdir(parents=True)
            stub.write_text(CRASHING_NODE.format(program=program, seconds=self.fault.crashes_after_s))
            stub.chmod(0o755)
        machine.log = container.log
        self._processes[machine.machine_id] = container.start("127.0.0.1", port)


def make_debian(folder: Path) -> Path:
    """Make the root of an image with nothing but Python."""
    root = folder / "debian"
    make_debian_root(root, DEFAULT_IMAGE.rpartition("-")[2])
    for name in NETWORK_FILES:
        (root / name).unlink(missing_ok=True)
        shutil.copyfile(f"/{name}", root / name)
    return root


def install(folder: Path) -> tuple[str, ...]:
    """Install this RingRift without its dependencies into a folder, and return the command that runs it from there."""
    archive = folder / "ringrift.tar.gz"
    archive.write_bytes(build_source_package(asyncio.run(compile_ptx_files())).archive)
    subprocess.run(
        [sys.executable, "-m", "pip", "install", "-qI", "--no-deps", f"--prefix={folder}", archive], check=True
    )
    (packages,) = folder.glob("lib/*/site-packages")
    return ("env", f"PYTHONPATH={packages}", *PROGRAM)


async def plays(folder: Path, provider: str) -> None:
    """Rent one machine, and wait until its games count."""
    root = make_debian(folder)
    async with ContainerMachines(folder, [Host("h1")], provider, SelfEndingHosts()) as cloud:
        cloud.root = root
        cloud.fault = Fault((), path=IMAGE_PATH)
        cloud.settings = (*(setting for setting in FIXED if "disable_local_tasks" not in setting), "node.cores=1")
        times = {"start_minutes": INSTALL_S / 60, "lag_seconds": 60}
        owner = Owner(folder / "owner", cloud, budget_dollars=5.0, max_nodes=1, **times)
        owner.program = await asyncio.to_thread(install, folder)
        owner.settings["profile"] = "demo"
        owner.start()
        await owner.until(lambda costs: any(machine.games for machine in costs.machines), INSTALL_S)
    (machine,) = cloud.market.every.values()
    fetched = folder / machine.order.name / "volume/ringrift/source.tar"
    assert fetched.read_bytes() == (folder / "ringrift.tar.gz").read_bytes(), "it has installed another package"


async def fail_trial(folder: Path, provider: str, fault: Fault) -> None:
    """Run a trial that is broken in one way."""
    gpus = 1 if provider == "runpod" else fault.gpus  # Runpod has no machines without GPUs
    hosts = [Host(f"h{number}", gpus=gpus, start=fault.start) for number in range(12)]
    async with ContainerMachines(folder, hosts, provider, SelfEndingHosts()) as cloud:
        cloud.fault = fault
        advertise = f"127.0.0.1:{free_ports(1)[0]}" if fault.has_wrong_address else ""
        rental = {"machines": [{"provider": provider, "gpus": gpus}], "vast_url": cloud.url, "runpod_url": cloud.url}
        rental |= {"start_minutes": fault.start_minutes, "trial_minutes": 2, "proof_seconds": 6}
        owner = Owner(folder / "owner", cloud, advertise, **rental)
        owner.settings["profile"] = "demo"
        assert await asyncio.to_thread(owner.start("--trial").wait, INSTALL_S) == 1, "the exit code is not 1"
        assert not cloud.market.existing(), "machines are left"

    report = (owner.folder / "rental-trial.txt").read_text()
    missing = [text for text in fault.expected if text not in report]
    assert not missing, f"the report lacks {missing}"
    secrets = [KEY]
    for machine in cloud.market.every.values():
        ordered = machine.order.environment
        secrets += [own_key(machine.machine_id), ordered["RENTAL_TOKEN"], ordered["RENTAL_SHA256"]]
    assert not any(secret in report for secret in secrets), "the report has a secret"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--cases", nargs="+", choices=["plays", *FAULTS], default=["plays", *FAULTS])
    parser.add_argument("--provider", choices=["vast", "runpod"], default="vast")
    options = parser.parse_args()
    errors = []
    for name in options.cases:
        folder = options.folder.absolute() / name
        folder.mkdir(parents=True)
        began = monotonic()
        error = None
        try:
            if name == "plays":
                asyncio.run(plays(folder, options.provider))
            else:
                asyncio.run(fail_trial(folder, options.provider, FAULTS[name]))
        except AssertionError as failure:
            error = str(failure)
            errors.append(error)
        print(json.dumps({"case": name, "error": error, "seconds": round(monotonic() - began)}), flush=True)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
