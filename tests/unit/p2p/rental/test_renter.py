"""The Renter with many machines and a provider's rate limits, in virtual time."""

import asyncio
from contextlib import asynccontextmanager
from itertools import count
from unittest.mock import patch

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import Ledger, RentalPhase, machine_node_name
from managers.rental.provider import MachineLaunchSpec, ProviderError
from managers.rental.traffic_costs import EXPECTED_GB_PER_HOUR, GB, INSTALL_GB, READING_S, TrafficPrice
from managers.runtime.every import every
from p2p.rental.cost_forecast import build_forecast
from p2p.rental.renter import POLL_S, Renter, fetch_offers
from p2p.rental.service import STEP_S
from p2p.rental.stopped_node import OfflineClusterStub
from p2p.rental.traffic_poller import TrafficPoller
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.errors import StorageError
from tests.clouds.account import RateLimitedAccount
from tests.clouds.market import HOUR, Host, Market, StartBehavior
from tests.support.system.virtual_time import run_virtual

CENT = TrafficPrice(download=0.01, upload=0.01)


class Fleet(OfflineClusterStub):
    """A cluster whose nodes play and use traffic as soon as their machines run."""

    def __init__(self, machines: int, budget: float) -> None:
        self.slept_s, self.gb_per_hour, self.responds, self.has_counters = 0.0, EXPECTED_GB_PER_HOUR, True, True
        self.settings = RentalSettings(
            machines=(MachineRequest(provider="vast"),),
            max_nodes=machines,
            max_dollars_per_hour=max(5, machines),
            budget_dollars=budget,
            follow_gains=False,
        )
        self.market = Market([Host(f"h{number}", traffic_price=CENT) for number in range(3 * machines)], self.now)
        self.account, self._poller = RateLimitedAccount(self.market), TrafficPoller(self, self.now)
        self._numbers, self._running = count(), {}
        ledger = Ledger(cluster="0123abcd", node="a", plan=self.settings.plan)
        self.renter = Renter(
            self.settings, {"vast": self.account}, self, lambda _, name, token: MachineLaunchSpec(name, "image", token),
            lambda _: asyncio.sleep(0.01), self.now, ledger,
        )  # fmt: skip

    def now(self) -> float:
        return 1e9 + self.slept_s + asyncio.get_running_loop().time()

    def view(self) -> ClusterView:
        games, readings = int(self.now()), self._poller.readings
        nodes = {
            node: RentedNodeActivity(self.responds, games=games, traffic=readings.get(node)) for node in self._running
        }
        return ClusterView(nodes, "selfplay")

    async def create_join_token(self, for_s):
        return f"guest.{next(self._numbers):08x}", "token"

    async def drain(self, node):
        return await asyncio.sleep(5, True)

    async def request(self, node, *_, **__):
        if not self.has_counters or node not in self._running:
            raise CallError(node, "no response")
        machine = self._running[node]
        return b'{"received_bytes": %d, "sent_bytes": %d}' % (machine.received_bytes, machine.sent_bytes)

    async def _transfer(self) -> None:
        self._running = {machine_node_name(machine.order.name): machine for machine in self.market.computing()}
        size = self.gb_per_hour * GB * POLL_S / HOUR
        for machine in self._running.values():
            self.market.transfer(machine.machine_id, size if machine.received_bytes else INSTALL_GB * GB, size)

    @asynccontextmanager
    async def running(self):
        renter = self.renter
        services = [(POLL_S, action) for action in (self._transfer, renter.manage_machines, renter.drain)]
        services += [
            (self.settings.check_seconds, renter.scale_up),
            (READING_S, lambda: self._poller.poll(renter.ledger)),
        ]
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(every(*service, timeout_s=STEP_S)) for service in services]
            yield self
            for task in tasks:
                task.cancel()

    def count(self, phase: RentalPhase) -> int:
        return sum(rental.phase is phase for rental in self.renter.ledger.rentals.values())

    async def until(self, condition) -> float:
        """The minutes until a condition holds."""
        began = self.now()
        while not condition():
            assert self.now() - began < 24 * HOUR
            await asyncio.sleep(10)
        return (self.now() - began) / 60


def test_a_hundred_machines_come_and_go_quickly_and_cost_what_was_forecast():
    async def run():
        async with Fleet(100, budget=65).running() as fleet:
            forecast = build_forecast(fleet.settings, 1, await fetch_offers(fleet.account, fleet.settings.machines[0]))
            assert await fleet.until(lambda: fleet.count(RentalPhase.JOINED) >= 90) < 20
            await fleet.until(lambda: fleet.count(RentalPhase.DRAINING))
            assert await fleet.until(lambda: not fleet.market.existing()) < 3
            await asyncio.sleep(600)
            assert (len(fleet.market.every), fleet.renter.ledger.rentals) == (100, {})
            assert "budget is used up" in fleet.renter.waits
            hours = sum(machine.ended_at - machine.made_at for machine in fleet.market.every.values()) / 100 / HOUR
            assert (forecast.hours, forecast.dollars) == pytest.approx((hours, fleet.market.dollars()), rel=0.1)

    run_virtual(run())


@pytest.mark.parametrize(("gb_per_hour", "has_counters"), [(30, True), (3, False)])
def test_the_bill_with_traffic_stays_within_the_budget(gb_per_hour, has_counters):
    async def run():
        async with Fleet(2, budget=6).running() as fleet:
            fleet.gb_per_hour, fleet.has_counters = gb_per_hour, has_counters
            await fleet.until(lambda: fleet.market.every and not fleet.renter.ledger.rentals)
            assert 5 < fleet.market.dollars() <= 6

    run_virtual(run())


def test_a_sleep_is_charged_and_held_against_no_machine():
    async def run():
        async with Fleet(6, budget=100).running() as fleet:
            await fleet.until(lambda: fleet.count(RentalPhase.JOINED) and fleet.count(RentalPhase.STARTING))
            fleet.slept_s, fleet.responds = 25 * 60, False  # nodes need a while to reconnect
            await asyncio.sleep(120)
            fleet.responds = True
            await asyncio.sleep(120)
            assert fleet.count(RentalPhase.JOINED) == len(fleet.market.every) == 6
            assert fleet.renter.ledger.spent_dollars >= fleet.market.dollars() > 1
            fleet.responds = False
            assert await fleet.until(lambda: fleet.count(RentalPhase.ENDING) == 6) < 12

    run_virtual(run())


@pytest.mark.parametrize(("broken", "joined", "orders"), [(8, 12, 20), (36, 0, 14)])
def test_some_broken_hosts_are_replaced_but_a_total_failure_is_only_probed(broken, joined, orders):
    async def run():
        async with Fleet(12, budget=100).running() as fleet:
            for number in range(broken):
                fleet.market.hosts[f"h{number}"].start = StartBehavior.HANGS
            await asyncio.sleep(60 * (35 if joined else 100))
            assert (fleet.count(RentalPhase.JOINED), len(fleet.market.every)) == (joined, orders)

    run_virtual(run())


@pytest.mark.parametrize("refuses", [True, False])
def test_ending_all_interrupts_the_orders_and_does_not_depend_on_bulk_deletion(refuses):
    async def destroy_nothing(_):
        if refuses:
            raise ProviderError("unknown path")

    async def run():
        async with Fleet(30, budget=100).running() as fleet:
            fleet.account.destroy_many = destroy_nothing
            await fleet.until(lambda: len(fleet.market.every) >= 5)
            fleet.renter.ledger = fleet.renter.ledger.model_copy(update={"end_all_at": fleet.now()})
            assert await fleet.until(lambda: not fleet.market.existing()) < 5
            assert len(fleet.market.every) <= 7

    run_virtual(run())


def test_a_provider_from_which_nothing_can_be_rented_is_a_condition_until_it_recovers(monkeypatch):
    async def fail():
        raise ProviderError("invalid key")

    async def run():
        fleet = Fleet(1, 100)
        monkeypatch.setattr(fleet.account, "list_machines", fail)
        await fleet.renter.manage_machines()
        assert [condition.detail for condition in fleet.renter.conditions()] == ["invalid key"]
        monkeypatch.undo()
        await fleet.renter.manage_machines()
        assert not list(fleet.renter.conditions())

    run_virtual(run())


@pytest.mark.parametrize("fault", ["address", "offers", "disk", "invitation"])
@pytest.mark.parametrize("budget", [0, 50])
def test_a_fault_that_keeps_a_budget_unspent_is_reported_if_it_lasts(fault, budget):
    async def run():
        fleet, reported = Fleet(2, budget), []
        with {
            "address": patch.object(fleet, "view", return_value=ClusterView({}, "selfplay", join_problem=fault)),
            "offers": patch.object(fleet.account, "search_offers", side_effect=ProviderError(fault)),
            "disk": patch.object(fleet.renter, "_save", side_effect=StorageError(fault)),
            "invitation": patch.object(fleet, "create_join_token", side_effect=StorageError(fault)),
        }[fault]:
            for _ in range(2):
                await fleet.renter.scale_up()
                reported.append([condition.detail.endswith(fault) for condition in fleet.renter.conditions()])
                await asyncio.sleep(60)
        assert reported == [[], [True] if budget else []]
        await fleet.renter.scale_up()
        assert not list(fleet.renter.conditions())

    run_virtual(run())
