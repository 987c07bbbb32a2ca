"""Nodes that rent machines from a market, in virtual time: they crash, take over from each other, and are watched.

The code that ships rents (p2p/rental/renter.py). Only its cluster, its providers and its disk are models. After every
look the truth of the market is compared with what was allowed.
"""

import asyncio
import random
from dataclasses import dataclass, field
from itertools import count
from math import inf

from config.rental import MachineRequest, RentalSettings
from managers.rental.cluster_view import ClusterView, RentedNode
from managers.rental.costs import is_proven_empty
from managers.rental.ledger import Ledger, node_of
from managers.rental.life_cycle import RoleGrant, taken_over
from managers.rental.provider import MachineOrder
from p2p.rental.renter import LOOK_S, Renter
from tests.clouds.account import Account
from tests.clouds.market import HOUR, Market, Rented, State

CLUSTER = "0123abcd"
EPOCH = 1_790_000_000.0  # when a run begins; unix seconds
NODES = ("a", "b")  # that have keys
COPIED_S = 30.0  # between two copies of the ledger to the other node
DRAIN_S = 1800.0  # for an answer to the order to drain, at most: nodes are slow when all drain
BOOT_S = (60.0, 400.0)  # from a running container to a node that has joined
KILLED = 0.1  # share of orders during which the process is killed
ORDER_S = 3.0  # that most orders take
GAMES_PER_HOUR = 400.0  # of a core


@dataclass(slots=True)
class Disks:
    """The ledger on each node's disk."""

    ledgers: dict[str, Ledger] = field(default_factory=dict)
    names: set[str] = field(default_factory=set)  # of all machines that were ever stored
    renter: str = ""  # that has the role, or had it last
    grant: int = 0  # how often it was given to a process


class World:
    """One cluster, its market, and the checks."""

    def __init__(self, seed: int, settings: RentalSettings, market: Market):
        self.rng = random.Random(seed)
        self.settings = settings
        self.market = market
        self.disks = Disks()
        self.renter: Renter | None = None  # of the process that runs now
        self.ends = seed % 2 == 0  # the provider ends machines that nobody keeps
        self.work = "games"
        self.games = 0.0
        self.most = 0  # machines at the same time
        self.is_disturbed = True  # processes are killed while they rent
        self.unwatched = 0.0  # dollars that were spent while no process could end machines
        self._numbers = count()
        self._joins: dict[str, float] = {}  # when the nodes of running machines join
        self._played: dict[str, float] = {}
        self._draining: dict[str, float] = {}  # when a node will have given everything away
        self._seen_at = now()

    # -- the cluster, as the renter sees it (RentingCluster)

    def may_rent(self) -> bool:
        return True  # a process that has lost the role is not there any more

    def view(self) -> ClusterView:
        self.pass_time()
        nodes = {
            node_of(it.order.name): RentedNode(True, games=int(self._played.get(it.machine_id, 0.0)))
            for it in self.market.computing()
            if now() >= self._joins.get(it.machine_id, inf)
        }
        return ClusterView(nodes, self.work)

    async def invite(self, for_s: float) -> tuple[str, str]:
        number = next(self._numbers)
        return f"guest.{number:08x}", f"token {number}"

    async def drain(self, node: str) -> bool:
        await asyncio.sleep(self.rng.uniform(0, DRAIN_S))
        return now() >= self._draining.setdefault(node, now() + self.rng.uniform(0, 900))

    async def resume(self, node: str) -> None:
        self._draining.pop(node, None)

    async def forget(self, node: str) -> None:
        return None

    def pass_time(self) -> None:
        """Let the nodes play until now."""
        hours, self._seen_at = (now() - self._seen_at) / HOUR, now()
        computing = {it.machine_id: it for it in self.market.computing()}
        self._joins = {name: at for name, at in self._joins.items() if name in computing}
        for name, machine in computing.items():
            joins_at = self._joins.setdefault(name, now() + self.rng.uniform(*BOOT_S))
            if now() >= joins_at and self.work and node_of(machine.order.name) not in self._draining:
                games = hours * GAMES_PER_HOUR * machine.host.cores
                self._played[name] = self._played.get(name, 0.0) + games
                self.games += games

    # -- processes that rent

    async def rent(self, node: str) -> None:
        """Run a process that has the role, until it is cancelled."""
        settings, disks = self.settings, self.disks
        loop, process = asyncio.get_running_loop(), asyncio.current_task()

        async def keep(ledger: Ledger) -> None:
            await asyncio.sleep(0.05)
            disks.ledgers[node] = ledger
            disks.names |= ledger.rentals.keys()

        def order(wish: MachineRequest, name: str, token: str) -> MachineOrder:
            if self.is_disturbed and self.rng.random() < KILLED:
                loop.call_later(self.rng.uniform(0, ORDER_S), process.cancel)
            return MachineOrder(name, "image", token)

        account = Account(self.market, asyncio.sleep, ends=self.ends)
        kept = disks.ledgers.get(node) or Ledger(cluster=CLUSTER, node=node)
        grant = RoleGrant(node, disks.grant + 1, disks.grant)
        disks.renter, disks.grant = node, grant.seq
        ledger = taken_over(kept, grant, settings.plan, now(), settings.lag_seconds)
        self.renter = renter = Renter(settings, {account.name: account}, self, order, keep, now, ledger)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._repeat(settings.check_seconds, renter.check))
            tasks.create_task(self._repeat(LOOK_S, renter.manage_machines))
            tasks.create_task(self._repeat(LOOK_S, renter.drain))
            tasks.create_task(self._repeat(COPIED_S, self._copy))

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

    def ours(self) -> list[Rented]:
        """The machines of this cluster that truly exist."""
        return [it for it in self.market.existing() if it.order.name.startswith(f"rr-{CLUSTER}-")]

    def bill(self) -> float:
        """What the machines of this cluster have truly cost."""
        self.market.existing()  # until now
        return sum(it.dollars for it in self.market.every.values() if it.order.name.startswith(f"rr-{CLUSTER}-"))

    def check(self) -> None:
        """AssertionError if there is more than was allowed, or if an empty ledger is a lie."""
        ours, plan = self.ours(), self.settings.plan
        self.most = max(self.most, len(ours))
        assert len(ours) <= plan.max_nodes, f"{len(ours)} machines exist, and {plan.max_nodes} are allowed"
        assert {it.order.name for it in ours} <= self.disks.names, "a machine exists that is on no disk"
        working = [it for it in ours if it.state in {State.MAKING, State.LOADING, State.RUNNING}]
        rate = sum(it.dollars_per_hour / it.host.dearer for it in working)  # lists do not tell that of stopped ones
        assert rate <= plan.max_dollars_per_hour + 1e-9, f"they cost {rate:.2f} dollars per hour"
        if self.renter and is_proven_empty(self.renter.ledger, ["vast"], self.settings.proof_seconds):
            assert not ours, f"{[it.order.name for it in ours]} exist, though it is proven that no machine does"


def now() -> float:
    """Unix seconds in the time of the running loop."""
    return EPOCH + asyncio.get_running_loop().time()
