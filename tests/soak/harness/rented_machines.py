"""A provider whose machines are real nodes: each runs in a process while its container would.

    async with RentedMachines(folder, hosts) as cloud:
        owner = Owner(folder / "owner", cloud, budget_dollars=5.0)
        process = owner.start()
        await owner.until(lambda costs: joined(costs) == 2)

What a container does besides is tested by tests/deploy/test_bootstrap.py.
"""

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Self

import psutil

from managers.rental.cost_report import CostReport
from managers.rental.ledger import RentalPhase
from ringrift_core.config.environment import copy_environment
from tests.clouds.market import Host, Market, MarketTimings, RentedMachine
from tests.clouds.provider_server import KEY
from tests.clouds.runpod_server import RunpodServer
from tests.clouds.vast_server import VastServer
from tests.soak.harness.rented_hosts import LOOPBACK, MachineHosts
from tests.support.system.waiting import DEADLINE_S

PROGRAM = (sys.executable, "-P", "-m", "p2p")
# Machines without GPUs need no CUDA kernels in their package, and compiling those takes minutes.
WITHOUT_PTX = (
    "import runpy, p2p.rental.source_package as package; package.PTX_COMMAND = ('echo', '{}'); "
    "runpy.run_module('p2p', run_name='__main__', alter_sys=True)"
)
WATCH_S = 0.3
PROMPT = MarketTimings(making_s=(0.1, 0.5), loading_s=(0.5, 1.5), listed_s=(0.0, 1.0), late_s=(0.0, 2.0))
FIXED = ("node.disable_local_tasks=true", "node.disk_floor_gb=0", "node.metrics_port=0", "node.health_port=0")


class RentedMachines:
    """An account whose machines run."""

    program, settings = PROGRAM, FIXED  # of their nodes

    def __init__(
        self, folder: Path, hosts: Sequence[Host], provider: str = "vast", places: MachineHosts = LOOPBACK
    ) -> None:
        self.folder = folder
        self.places = places
        self.market = Market(hosts, time.time, PROMPT)
        self.provider = provider
        self._server = {"vast": VastServer, "runpod": RunpodServer}[provider](self.market, time.time)
        self._server.address, self._server.open_socket = places.provider_address, places.open_socket
        self._processes: dict[str, subprocess.Popen[bytes]] = {}  # by machine
        self.owners: list[subprocess.Popen[bytes]] = []  # ended with the account, or a failed test would hold a port

    async def __aenter__(self) -> Self:
        await self._server.__aenter__()
        self._watching = asyncio.create_task(self._watch())
        return self

    async def __aexit__(self, *error: object) -> None:
        self._watching.cancel()
        with suppress(asyncio.CancelledError):
            await self._watching
        for name in list(self._processes):
            self._end(name)
        for owner in self.owners:
            kill_tree(owner)
        await self._server.__aexit__(*error)

    @property
    def url(self) -> str:
        return self._server.url

    @property
    def calls(self) -> list[str]:
        """Method and path of every call."""
        return self._server.calls

    async def _watch(self) -> None:
        """Run exactly the nodes whose containers run, and each again when it has ended."""
        while True:
            computing = {it.machine_id: it for it in self.market.computing()}
            ended = {name for name, process in self._processes.items() if process.poll() is not None}
            for name in ended | (self._processes.keys() - computing.keys()):
                self._end(name)
            for name in computing.keys() - self._processes.keys():
                await asyncio.to_thread(self._begin, computing[name])
            await asyncio.sleep(WATCH_S)

    def _begin(self, machine: RentedMachine) -> None:
        folder = self.folder / machine.order.name
        within, options, variables = self.places.at(machine)
        environment = {name: it for name, it in copy_environment().items() if not name.endswith("_API_KEY")}
        environment |= {**self.places.environment, **variables}
        machine.log = self.folder / f"{machine.order.name}.log"
        with machine.log.open("ab") as log:
            if not folder.exists():
                token = machine.order.environment["RENTAL_TOKEN"]
                subprocess.run([*PROGRAM, "tokens", "use", token, "--data-dir", str(folder)], check=True, stdout=log)
            sets = [word for it in self.settings for word in ("--set", it)]
            command = [*within, *self.program, "--data-dir", str(folder), *options, *sets]
            self._processes[machine.machine_id] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)

    def _end(self, name: str) -> None:
        kill_tree(self._processes.pop(name))


class Owner:
    """The user's own node, and what the user types."""

    program = (sys.executable, "-P", "-c", WITHOUT_PTX)

    def __init__(self, folder: Path, cloud: RentedMachines, advertise: str = "", **rental: object) -> None:
        """`advertise`: the address that the node gives to others; `rental`: settings, besides short times."""
        self.folder = folder
        self.log = folder.with_suffix(".log")
        self._file = folder.with_suffix(".json")
        self._started = cloud.owners
        self._at_home = cloud.places.at_home
        self._ordinary = {**copy_environment(), **cloud.places.environment}
        self._environment = {**self._ordinary, f"{cloud.provider.upper()}_API_KEY": KEY}
        values = {
            "machines": [{"provider": cloud.provider, "gpu": "RTX 4090"}],
            f"{cloud.provider}_url": cloud.url,
            "check_seconds": 2.0, "lag_seconds": 8.0, "proof_seconds": 2.0, "start_minutes": 2.0, "drain_minutes": 0.2,
            "follow_gains": False,  # these nodes compute nothing
            **rental,
        }  # fmt: skip
        node = {**cloud.places.owner, "metrics_port": 0, "health_port": 0, "disable_local_tasks": True}
        node |= {"advertise": advertise} if advertise else {}
        self.settings = {"node": {**node, "disk_floor_gb": 0}, "rental": values}

    def start(self, *options: str, **variables: str) -> subprocess.Popen[bytes]:
        """The one command; it brings up the node in this folder, or gives the running one the plan."""
        self._file.write_text(json.dumps(self.settings))
        with self.log.open("ab") as log:
            words = self._at_home([*self.program, "rent", str(self._file), "--data-dir", str(self.folder), *options])
            process = subprocess.Popen(words, env=self._environment | variables, stdout=log, stderr=log)
        self._started.append(process)
        return process

    async def cost_report(self) -> CostReport | None:
        """What `rent` prints; None while no node runs."""
        done = await self._type("rent", "--json")
        if done.returncode != 0:
            return None
        costs = CostReport.model_validate_json(done.stdout)
        return costs if costs.stored_at is None else None

    async def end_all(self) -> str:
        """What `rent --end-all` prints; the file has the address of the provider, where no node knows it."""
        done = await self._type("rent", str(self._file), "--end-all", env=self._environment)
        assert done.returncode == 0, done.stderr
        return done.stdout

    async def _type(self, *words: str, env: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
        """Run a command; only one that names the file gets the key, so that no other provider ever sees it."""
        command = self._at_home([*self.program, *words, "--data-dir", str(self.folder)])
        return await asyncio.to_thread(
            subprocess.run, command, env=env or self._ordinary, capture_output=True, text=True, check=False,
            timeout=DEADLINE_S,
        )  # fmt: skip

    async def until(self, holds: Callable[[CostReport], bool], seconds: float = 2 * DEADLINE_S) -> CostReport:
        """The first costs that are as they should be."""
        end, costs = time.monotonic() + seconds, None
        while time.monotonic() < end:
            costs = await self.cost_report()
            if costs is not None and holds(costs):
                return costs
            await asyncio.sleep(1.0)
        raise AssertionError(f"after {seconds:.0f} s: {costs}")


def kill_tree(process: subprocess.Popen[bytes]) -> None:
    for member in process_tree(process.pid) if process.poll() is None else ():
        with suppress(psutil.NoSuchProcess):
            member.kill()
    process.wait()


def process_tree(pid: int) -> list[psutil.Process]:
    """A child of this process, and its descendants."""
    root = psutil.Process(pid)
    return [root, *root.children(recursive=True)]


def joined(costs: CostReport) -> int:
    """How many nodes of rented machines work."""
    return sum(it.phase is RentalPhase.JOINED for it in costs.machines)
