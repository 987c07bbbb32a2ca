"""The rented machines of a simulated cluster: the shipped Renter orders them on a fake market, and each becomes a node.

What the Renter sees is built from the cluster's state by the shipped code. Its processes can crash and take over from
each other; `check` compares the market with what was allowed.
"""

import asyncio
import random
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf

from managers.cluster import gpu_efficiency
from managers.cluster.backlogs import list_collecting_games
from managers.rental.cluster_view import ClusterView
from managers.rental.cost_report import is_all_destroyed
from managers.rental.ledger import Ledger, machine_node_name
from managers.rental.ledger_updates import RenterRoleGrant, take_over_ledger
from managers.rental.limits import first_lifetime_s
from managers.rental.proof.records import ProofStep, StepResult, passed
from managers.rental.provider import MachineLaunchSpec
from managers.rental.traffic_costs import INSTALL_GB, READING_S, TrafficReading
from managers.rental.view_builder import RenterObservations, build_cluster_view
from managers.state.commands import (
    CommandPayload,
    Drain,
    Invite,
    RemoveMember,
    RequestFinalTests,
    SetRentalEnd,
    SetRentalPauses,
)
from managers.state.records.members import NodeTrustOrigin
from p2p.exchange.retention.net_retention import ENDED_RUNS_BYTES
from p2p.rental import orphan_shutdown
from p2p.rental.renter import POLL_S, Renter
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.rental_section import MachineRequest
from ringrift_core.units import GB
from tests.clouds.account import Account
from tests.clouds.market import HOUR, Market, MarketError, RentedMachine, State
from tests.sim.cluster.fake_node import FakeNode
from tests.sim.cluster.machine_speeds import GpuMachines
from tests.sim.cluster.resources import DiskSpace, InternetLink
from tests.sim.cluster.simulator import ClusterSim, SimProposer

CLUSTER = "0123abcd"
NODES = ("a", "b")  # that have keys
COPIED_S = 30.0  # between two copies of the ledger to the other node
BOOT_S = (60.0, 400.0)  # from a running container to a node that has joined
INSTALLED_BYTES = 7 * GB  # the image, and PyTorch with its CUDA libraries
GRANTED_CORE_SHARE = 0.96  # of the listed cores, as at Vast.ai; a node uses whole cores only
SLOTS = 512  # games that a process on a GPU plays at a time; real ones choose from 256 to 2,048
ORDER_S = 3.0  # that most orders take
MARKET_S, METER_S = 10.0, 30.0  # between two polls of the market, and of the efficiency meter
END_S = 6 * HOUR  # for all machines to end


@dataclass(slots=True)
class LedgerDisks:
    """The ledger on each node's disk."""

    ledgers: dict[str, Ledger] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)  # of all machines that were ever stored
    renter: str = ""  # that has the role, or had it last
    grant: int = 0  # how often it was given to a process
    has_lost_orders: bool = False  # a node has taken over with a copy that lacked the latest machines


class SimulatedFleet:
    """Connects a cluster with a market."""

    def __init__(self, sim: ClusterSim, market: Market, account: Account):
        self.sim, self.market, self.account = sim, market, account
        self.rng = random.Random(sim.plan.seed)
        self.settings = sim.settings.rental
        self.disks = LedgerDisks()
        self.renter: Renter | None = None  # of the process that runs now
        self.estimator = gpu_efficiency.RentedGpuEfficiencyMeter()
        self.killed_share = 0.0  # of the orders during which the process is killed
        self.drain_delay_s = 0.0  # of the response to a drain request, at most
        self.clock_ahead_s = 0.0  # of the node that rents
        self.unreported_gb_per_hour = 0.0  # of each running machine, each way
        self.nodes: dict[str, FakeNode] = {}  # by machine, until it is destroyed
        self._client = SimProposer(sim, "RENTER")
        self._known: set[str] = set()  # machines that the running process has had in its ledger
        self._view = ClusterView()
        self._view_t = -inf
        self._boots_t: dict[str, float] = {}
        self.deadlines_t: dict[str, float] = {}  # as the watchdog of each machine has it
        self._process: asyncio.Task[None] | None = None
        self._readings: dict[str, TrafficReading] = {}
        self._control_bytes = sim.load.node_bytes
        sim.every(MARKET_S * sim.plan.coarseness, self._follow_market)
        sim.every(orphan_shutdown.POLL_S, self._enforce_deadlines)
        sim.every(min(gpu_efficiency.GAP_MAX_S, METER_S * sim.plan.coarseness), self._poll_meter)
        sim.every(READING_S, self._read_traffic)

    def now(self) -> float:
        """The time on the clock of the node that rents."""
        return self.sim.now() + self.clock_ahead_s

    # -- the cluster, as the renter sees it (RenterClusterProtocol)

    def holds_renter_role(self) -> bool:
        return True  # a process that has lost the role is not there any more

    def view(self) -> ClusterView:
        sim = self.sim
        if sim.t < self._view_t + sim.plan.round_s:
            return self._view
        observed = RenterObservations(
            sim.control.silent, sim.verification.withdrawn, traffic=self._readings, efficiency=self.estimator.efficiency
        )
        self._view = build_cluster_view(sim.state, sim.settings, observed)
        self._view_t = sim.t
        return self._view

    async def create_join_token(self, for_s: float, *, begins_rental: bool) -> tuple[str, str]:
        node = f"guest.{self.rng.randrange(1 << 28, 1 << 32):08x}"
        invitation = {"origin": NodeTrustOrigin.RENTED, "public_key": "", "expires_at": int(self.sim.now() + for_s)}
        await self._write(Invite(node=node, begins_rental=begins_rental, **invitation))
        return node, f"token of {node}"

    async def drain(self, node: str) -> bool:
        sim = self.sim
        await asyncio.sleep(self.rng.uniform(0, self.drain_delay_s))
        if node in sim.state.members and not sim.state.members[node].draining:
            await self._write(Drain(node=node))
        if node not in sim.living.draining or sim.nodes[node].running:
            return False
        sim.nodes[node].flush()
        return True

    async def resume(self, node: str) -> None:
        await self._write(Drain(node=node, draining=False))

    async def pause_games(self, games: tuple[str, ...]) -> None:
        await self._write(SetRentalPauses(games=games))

    async def announce_end(self, at: float) -> None:
        await self._write(SetRentalEnd(at=at))

    async def request_final_tests(self) -> None:
        await self._write(RequestFinalTests())

    async def remove_node(self, node: str) -> None:
        await self._write(RemoveMember(node=node))

    async def _run_check(self, node: str, step: ProofStep) -> StepResult:
        """Carry out a step of the proof, as a machine with a correct GPU does."""
        machine_id = next((name for name, fake in self.nodes.items() if fake.name == node and fake.up), None)
        if machine_id is None:
            raise CallError(node, "no response")
        if step is ProofStep.SHUTDOWN:
            with suppress(MarketError):
                self.market.destroy(machine_id)
        return passed(step, "simulated")

    async def _write(self, body: CommandPayload) -> None:
        applied = asyncio.Event()
        self._client.propose(body, lambda _: applied.set())
        await applied.wait()

    # -- machines and their nodes

    def _follow_market(self) -> None:
        """Start the nodes of machines that have booted, and stop those of machines that no longer run."""
        sim, machines = self.sim, {machine.machine_id: machine for machine in self.ours()}
        for name in [name for name in self.nodes if name not in machines]:
            self._bill_traffic(name)
            node = self.nodes.pop(name)
            node.crash()
            sim.shards.erase(node)
        for name, machine in machines.items():
            node = self.nodes.get(name)
            if machine.state is not State.RUNNING:
                if self._boots_t.pop(name, None) is not None:
                    node.crash()
            elif name not in self._boots_t:
                self._boots_t[name] = sim.t + self.rng.uniform(*BOOT_S)
                self.nodes[name] = node or self._install(machine)
            elif sim.t >= self._boots_t[name] and sim.state.find_node(node.name):
                self._boots_t[name], node.session = inf, int(1000 * sim.now())
                node.begin()

    def _enforce_deadlines(self) -> None:
        """Do what the node and the watchdog on each running machine do."""
        is_renter_up = self._process is not None and not self._process.done()
        for machine in self.ours():
            if machine.state is not State.RUNNING:
                continue
            name = machine.machine_id
            node = self.nodes.get(name)
            self.market.transfer_unreported(name, self.unreported_gb_per_hour * GB * orphan_shutdown.POLL_S / HOUR)
            self.deadlines_t.setdefault(name, self.sim.t + machine.order.lifetime_s - orphan_shutdown.POLL_S)
            if is_renter_up and node and node.up and (remaining_s := self.renter.grant_deadline(node.name)) is not None:
                self.deadlines_t[name] = self.sim.t + remaining_s
            # The watchdog is on time, and repeats a failed call within seconds.
            for _ in range(4 if self.deadlines_t[name] <= self.sim.t else 0):
                with suppress(MarketError):
                    self.market.destroy(name)

    def _install(self, machine: RentedMachine) -> FakeNode:
        host, hardware, name = machine.host, machine.host.hardware, machine_node_name(machine.order.name)
        cores = max(1, int(GRANTED_CORE_SHARE * host.cores))
        speeds = GpuMachines(host.gpus / cores, SLOTS, host.gpu, cores_per_gpu=cores / host.gpus)
        link, volume = (
            InternetLink.from_mbit(hardware.download_mbit, hardware.upload_mbit),
            DiskSpace(machine.order.disk_gb * GB),
        )
        link.down.carried["installation"] = INSTALL_GB * GB
        volume.add(INSTALLED_BYTES + ENDED_RUNS_BYTES, files=0)
        memory_bytes = int(hardware.memory_gb * GB)
        self.sim.nodes[name] = FakeNode(self.sim, name, cores, speeds, host.gpus, memory_bytes, link, volume)
        return self.sim.nodes[name]

    def _read_traffic(self) -> None:
        sim = self.sim
        sent, received = (now - before for now, before in zip(sim.load.node_bytes, self._control_bytes, strict=True))
        self._control_bytes = sim.load.node_bytes
        for name, node in self.nodes.items():
            machine = self._bill_traffic(name)
            if node.up:
                sim.load.calls += 1
                node.link.up.carried["control"] += sent
                node.link.down.carried["control"] += received
                self._readings[node.name] = TrafficReading(
                    at=self.now(), received_bytes=machine.received_bytes, sent_bytes=machine.sent_bytes
                )

    def _bill_traffic(self, name: str) -> RentedMachine:
        machine, link = self.market.every[name], self.nodes[name].link
        received, sent = link.down.carried.total(), link.up.carried.total()
        self.market.transfer(name, received - machine.received_bytes, sent - machine.sent_bytes)
        return machine

    def _poll_meter(self) -> None:
        sim = self.sim
        reports = {node.name: node.report() for node in self.nodes.values() if node.up}
        with sim.load.measure("GPU_EFFICIENCY", gpu_efficiency.POLL_S):
            collecting = list_collecting_games(sim.state, sim.settings)
            self.estimator.record(sim.t, sim.state, reports, sim.control.silent, sim.verification.withdrawn, collecting)

    # -- processes that rent

    async def rent(self, node: str) -> None:
        """Run a process that has the role, until it is cancelled."""
        settings, disks, account, now = self.settings, self.disks, self.account, self.now
        loop, process = asyncio.get_running_loop(), asyncio.current_task()

        async def keep(ledger: Ledger) -> None:
            await asyncio.sleep(0.05)
            disks.ledgers[node] = ledger
            disks.names |= ledger.rentals.keys()

        def order(wish: MachineRequest, name: str, token: str) -> MachineLaunchSpec:
            if self.rng.random() < self.killed_share:
                loop.call_later(self.rng.uniform(0, ORDER_S), process.cancel)
            return MachineLaunchSpec(name, "image", token, disk_gb=wish.disk_gb, lifetime_s=first_lifetime_s(settings))

        kept = disks.ledgers.get(node) or Ledger(cluster=CLUSTER, node=node)
        if disks.renter in disks.ledgers and disks.ledgers[disks.renter].rentals.keys() - kept.rentals.keys():
            disks.has_lost_orders = True
        grant = RenterRoleGrant(node, disks.grant + 1, disks.grant)
        disks.renter, disks.grant = node, grant.seq
        ledger = take_over_ledger(kept, grant, settings.plan, now(), settings.lag_seconds)
        self._known = set()
        self._readings.clear()
        self._process = process
        self.renter = renter = Renter(settings, {account.name: account}, self, order, keep, now, ledger)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._repeat(settings.check_seconds, renter.scale_up))
            tasks.create_task(self._repeat(2 * POLL_S if self.sim.plan.round_s else POLL_S, renter.manage_machines))
            tasks.create_task(self._repeat(POLL_S, renter.drain))
            tasks.create_task(self._repeat(POLL_S, lambda: renter.check_machines(self._run_check)))
            tasks.create_task(self._repeat(COPIED_S, self._copy))

    async def release_all(self) -> None:
        """Have the running process end all machines; AssertionError unless that is proven in time."""
        self.renter.ledger = self.renter.ledger.model_copy(update={"end_all_at": self.now()})
        until = self.sim.t + END_S
        while not is_all_destroyed(self.renter.ledger, ["vast"], self.settings.proof_seconds):
            assert self.sim.t < until, f"still there: {self.renter.ledger.rentals}"
            await asyncio.sleep(20.0)
            self.check()

    async def _repeat(self, interval_s, action) -> None:
        while True:
            await action()
            await asyncio.sleep(interval_s)

    async def _copy(self) -> None:
        """Each other node with keys copies the ledger, if it is up."""
        ledger = self.disks.ledgers.get(self.disks.renter)
        if ledger is not None and self.rng.random() < 0.9:
            self.disks.ledgers |= {node: ledger for node in NODES if node != self.disks.renter}

    # -- the truth

    def ours(self) -> list[RentedMachine]:
        """The machines of this cluster that truly exist."""
        return [it for it in self.market.existing() if it.order.name.startswith(f"rr-{CLUSTER}-")]

    def bill(self) -> float:
        """What the machines of this cluster have truly cost."""
        self.market.existing()  # until now
        return sum(it.dollars for it in self.market.every.values() if it.order.name.startswith(f"rr-{CLUSTER}-"))

    def check(self) -> None:
        """AssertionError if there is more than was allowed, or if an empty ledger is a lie."""
        ours, plan = self.ours(), self.settings.plan
        assert len(ours) <= plan.max_nodes, f"{len(ours)} machines exist, and {plan.max_nodes} are allowed"
        assert {it.order.name for it in ours} <= self.disks.names, "a machine exists that is on no disk"
        working = [it for it in ours if it.state in {State.MAKING, State.LOADING, State.RUNNING}]
        rate = sum(it.dollars_per_hour / it.host.dearer for it in working)  # lists do not tell that of stopped ones
        assert rate <= plan.max_dollars_per_hour + 1e-9, f"they cost {rate:.2f} dollars per hour"
        if self.renter:
            rentals, existing = self.renter.ledger.rentals, {machine.order.name for machine in ours}
            self._known |= {name for name, rental in rentals.items() if rental.machine_id}
            assert self._known & existing <= rentals.keys(), "a machine that exists was dropped from the ledger"
        if self.renter and is_all_destroyed(self.renter.ledger, ["vast"], self.settings.proof_seconds):
            assert not ours, f"{[it.order.name for it in ours]} exist, though it is proven that no machine does"


async def kill(process: "asyncio.Task[None]") -> None:
    """Kill a process that rents; an error that has ended it before is raised."""
    process.cancel()
    with suppress(asyncio.CancelledError):
        await process
