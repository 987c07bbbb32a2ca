"""The ledger follows the provider's bill and clock: a real Renter on a market, whose traffic is most of the cost."""

import asyncio

import pytest

from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.cost_report import BudgetChangeRequest, apply_budget_request, build_stored_cost_report
from managers.rental.ledger import Ledger, machine_node_name
from managers.rental.ledger_updates import accrue_running_costs
from managers.rental.limits import budget_runway_s, expected_runway_s
from managers.rental.plan_edits import end_own_machines, grant_allowance
from managers.rental.provider import MachineLaunchSpec
from managers.rental.restored_ledger import build_restored_ledger
from managers.rental.spending_history import SpendingHistory
from managers.rental.traffic_costs import (
    INSTALL_GB,
    UNMEASURED_GB_PER_HOUR,
    UNREPORTED_GB_PER_HOUR,
    TrafficPrice,
    TrafficReading,
)
from managers.rental.typed_replace import replace
from p2p.rental.renter import POLL_S, Renter
from p2p.rental.stopped_node import OfflineClusterStub
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.units import GB
from tests.clouds.account import Account
from tests.clouds.market import DAY, HOUR, CallFault, Host, Market, MarketTimings, StartBehavior
from tests.support.system.threadless_loop import threadless

PRICE = TrafficPrice(download=0.05, upload=0.05)


class World:
    """The provider. Its machines use the traffic that the ledger assumes, and shut down at their deadlines."""

    def __init__(self, billed_s=0.0, **host):
        self.now = 1e9
        self.gb_per_hour = UNMEASURED_GB_PER_HOUR
        self.deadlines = {}  # by machine
        self.orders = 0
        timings = MarketTimings((1, 1), (1, 1), listed_s=(0, 0), billed_s=billed_s)
        hosts = [Host(f"h{number}", traffic_price=PRICE, **host) for number in range(8)]
        self.market = Market(hosts, lambda: self.now, timings)

    def pass_time(self, seconds):
        for _ in range(round(seconds / POLL_S)):
            self.now += POLL_S
            size = self.gb_per_hour * GB * POLL_S / HOUR
            for machine in self.market.computing():
                self.market.transfer(machine.machine_id, size if machine.sent_bytes else INSTALL_GB * GB, size)
                if self.now >= self.deadlines.get(machine.machine_id, machine.made_at + 1800):
                    self.market.destroy(machine.machine_id)


class Owner(OfflineClusterStub):
    """A node that rents two machines. A new Owner with the ledger of another is a restart."""

    def __init__(self, world, ledger=None, budget=20, ahead_s=0.0):
        self.world = world
        self.clock = lambda: world.now + ahead_s
        machines = (MachineRequest(provider="vast"),)
        settings = RentalSettings(machines=machines, max_nodes=2, budget_dollars=budget, follow_gains=False)
        self.account = Account(world.market, ends=False)
        self._readings = {}  # by node
        self.renter = Renter(
            settings, {"vast": self.account}, self, lambda _, name, token: MachineLaunchSpec(name, "image", token),
            lambda _: asyncio.sleep(0), self.clock, ledger or Ledger(cluster="0123abcd", node="a", plan=settings.plan),
        )  # fmt: skip

    @property
    def ledger(self):
        return self.renter.ledger

    def view(self):
        nodes = (machine_node_name(machine.order.name) for machine in self.world.market.computing())
        activities = {
            node: RentedNodeActivity(is_heard=True, is_busy=True, traffic=self._readings.get(node)) for node in nodes
        }
        return ClusterView(activities, "selfplay")

    def read_counters(self):
        for machine in self.world.market.computing():
            counters = {"received_bytes": round(machine.received_bytes), "sent_bytes": round(machine.sent_bytes)}
            self._readings[machine_node_name(machine.order.name)] = TrafficReading(at=self.clock(), **counters)

    async def create_join_token(self, for_s, **_):
        self.world.orders += 1
        return f"guest.{self.world.orders:08x}", "token"

    async def run(self, minutes):
        for _ in range(round(60 * minutes / POLL_S)):
            self.world.pass_time(POLL_S)
            await self.renter.manage_machines()
            await self.renter.scale_up()
            await self.renter.drain()
            for machine in self.world.market.computing():
                if (left_s := self.renter.grant_deadline(machine_node_name(machine.order.name))) is not None:
                    self.world.deadlines[machine.machine_id] = self.world.now + left_s
        return self

    async def end(self):
        self.renter.ledger = end_own_machines(self.ledger, self.clock())
        await self.run(20)


def assert_books_are_true(owner):
    market = owner.world.market
    assert owner.ledger.spent_dollars == pytest.approx(market.dollars())
    assert owner.ledger.traffic_dollars == pytest.approx(sum(it.traffic_dollars for it in market.every.values()))
    assert not owner.ledger.estimated_dollars


@pytest.mark.parametrize("dies_after_minutes", [5, 20, 45, 120])
@threadless
async def test_the_budget_covers_unreported_traffic_and_a_late_bill_even_if_the_renter_dies(dies_after_minutes):
    world = World(billed_s=300)
    owner = await Owner(world, budget=4.5).run(dies_after_minutes - 4)
    world.gb_per_hour += UNREPORTED_GB_PER_HOUR
    await owner.run(4)
    world.pass_time(HOUR)
    assert 2 < world.market.dollars() <= 4.5
    owner = Owner(world, owner.ledger)
    await owner.end()
    assert_books_are_true(owner)


@threadless
async def test_a_host_that_bills_far_more_than_it_reports_is_replaced_and_avoided():
    world = World()
    owner = await Owner(world).run(5)
    cheat, honest = world.market.existing()
    world.market.transfer_unreported(cheat.machine_id, 20 * GB)
    await owner.run(1)
    assert owner.ledger.spent_dollars >= world.market.dollars() - 0.05
    await owner.run(5)
    assert honest in world.market.existing()
    assert [machine.host is cheat.host for machine in world.market.existing()] == [False, False]


@threadless
async def test_a_small_excess_is_counted_and_shortens_the_runway():
    world = World()
    owner = await Owner(world).run(5)
    rate = owner.ledger.budgeted_hourly_cost
    world.market.transfer_unreported(world.market.existing()[0].machine_id, 3 * GB)
    await owner.run(1)
    assert len(world.market.every) == 2
    assert owner.ledger.budgeted_hourly_cost > rate + 0.5
    assert budget_runway_s(owner.ledger) < expected_runway_s(owner.ledger) / 2


@pytest.mark.parametrize("has_lost_the_orders", [False, True])
@threadless
async def test_machines_that_no_listing_has_shown_are_counted_at_what_their_host_has_billed(has_lost_the_orders):
    world = World(dearer=3.0)
    owner = Owner(world)
    await owner.renter.manage_machines()
    copy = owner.ledger
    await owner.renter.scale_up()
    world.pass_time(HOUR)
    owner = Owner(world, copy if has_lost_the_orders else owner.ledger)
    await owner.end()
    assert_books_are_true(owner)
    world.now += 5 * DAY
    await owner.run(6)
    assert_books_are_true(owner)
    assert owner.ledger.past_machines == {}


@threadless
async def test_the_first_bill_does_not_count_again_what_a_migrated_ledger_has_in_its_totals():
    owner = await Owner(World()).run(10)
    await owner.end()
    owner = Owner(owner.world, replace(owner.ledger, past_machines={}, accounts={}))
    await owner.run(15)
    assert_books_are_true(owner)


@threadless
async def test_an_estimate_is_refunded_but_never_into_a_later_allowance():
    world = World()
    owner = await Owner(world).run(5)
    for machine in world.market.existing():
        world.market.destroy(machine.machine_id)
    world.pass_time(HOUR)
    stored = accrue_running_costs(owner.ledger, world.now)
    renewed = Owner(world, grant_allowance(stored, 5, ["vast"], world.now))
    await renewed.end()
    assert renewed.ledger.unspent_dollars == pytest.approx(5)

    owner = Owner(world, stored)
    await owner.end()
    assert_books_are_true(owner)
    history = SpendingHistory().record(stored.cluster, stored.spent_dollars, world.now)
    assert history.without_refunds(owner.ledger).total_dollars == pytest.approx(world.market.dollars())


@threadless
async def test_nothing_is_ordered_while_the_bill_cannot_be_read():
    world = World()
    world.market.script("bill", *[CallFault.CLOSED] * 8)
    owner = await Owner(world).run(2)
    assert not world.market.every
    assert "cannot read the bill" in owner.renter.waits
    assert ["cannot read the bill" in condition.detail for condition in owner.renter.conditions()] == [True]
    await owner.run(2)
    assert (len(world.market.every), list(owner.renter.conditions())) == (2, [])


@threadless
async def test_the_disks_of_containers_that_never_start_are_reported_and_ended_at_the_next_start():
    world = World(start=StartBehavior.HANGS)
    owner = await Owner(world, budget=5).run(2)
    world.now += 10 * DAY
    costs = build_stored_cost_report(owner.ledger, world.now)
    assert 9 < world.market.dollars() <= costs.dollars < world.market.dollars() + 2
    assert costs.dollars_per_hour == pytest.approx(0.04)
    owner = await Owner(world, owner.ledger).run(15)
    assert not world.market.existing()
    assert_books_are_true(owner)


@pytest.mark.parametrize("is_offline_at_first", [False, True])
@pytest.mark.parametrize("step_s", [8 * HOUR, 600, -600, -8 * HOUR])
@threadless
async def test_a_restart_with_a_wrong_clock_changes_neither_costs_nor_machines(step_s, is_offline_at_first):
    world = World()
    owner = await Owner(world).run(5)
    machines = world.market.existing()
    owner = Owner(world, owner.ledger, ahead_s=step_s)
    if is_offline_at_first:
        world.market.script("machines", CallFault.CUT, CallFault.CUT)
    await owner.run(2)
    assert owner.ledger.spent_dollars == pytest.approx(world.market.dollars(), abs=0.05)
    await owner.run(40)
    assert world.market.existing() == machines


@pytest.mark.parametrize("has_baseline", [False, True])
@pytest.mark.parametrize("step_s", [8 * HOUR, 600, 120])
@threadless
async def test_counters_that_are_read_before_a_listing_reveals_a_wrong_clock_are_charged_truly(step_s, has_baseline):
    world = World()
    owner = await Owner(world).run(2)
    if has_baseline:
        owner.read_counters()
    await owner.run(2)
    owner = Owner(world, owner.ledger, ahead_s=step_s)
    world.market.script("machines", CallFault.CUT, CallFault.CUT)
    owner.read_counters()
    await owner.run(3)
    assert len(owner.ledger.rentals) == 2
    for rental in owner.ledger.rentals.values():
        true_dollars = world.market.every[rental.machine_id].traffic_dollars
        assert rental.traffic.reading is not None
        assert rental.traffic_dollars == pytest.approx(true_dollars, abs=0.005)
        assert rental.traffic.dollars_until(owner.clock()) == pytest.approx(true_dollars, abs=0.005)


@threadless
async def test_an_outage_that_the_clock_has_missed_is_charged_without_a_bill():
    world = World()
    owner = await Owner(world, ahead_s=8 * HOUR).run(5)
    world.pass_time(1200)
    world.market.script("bill", CallFault.BROKEN)
    owner = await Owner(world, owner.ledger, ahead_s=8 * HOUR - 1200).run(0.5)
    assert owner.ledger.spent_dollars == pytest.approx(world.market.dollars(), abs=0.05)


@threadless
async def test_the_stop_time_at_a_provider_is_on_its_own_clock():
    world = World()
    owner = Owner(world, ahead_s=8 * HOUR)
    owner.account._ends = True
    await owner.run(5)
    assert [machine.stop_at - world.now for machine in world.market.existing()] == pytest.approx([1800] * 2, abs=200)


def restore(owner, backup):
    return build_restored_ledger(backup, SpendingHistory(), "f" * 32, owner.world.now)


@threadless
async def test_a_restored_copy_and_its_original_leave_each_other_alone():
    world = World()
    original = await Owner(world).run(5)
    machines = world.market.existing()
    copy = await Owner(world, restore(original, original.ledger)).run(1)
    assert [condition.reason for condition in copy.renter.conditions()] == ["EarlierMachines"]
    copy.renter.ledger = apply_budget_request(copy.ledger, BudgetChangeRequest(), world.now)
    for _ in range(30):
        await copy.run(0.5)
        await original.run(0.5)
    assert (len(original.ledger.rentals), len(copy.ledger.rentals), len(world.market.every)) == (2, 2, 4)
    await copy.end()
    assert world.market.existing() == machines


@pytest.mark.parametrize("ends_all", [False, True])
@threadless
async def test_the_machines_of_a_lost_cluster_are_counted_and_end_at_their_deadline_or_on_request(ends_all):
    world = World()
    original = await Owner(world).run(5)
    backup = original.ledger
    world.market.destroy(world.market.existing()[0].machine_id)
    await original.run(15)  # orders a machine that the backup lacks
    copy = await Owner(world, restore(original, backup)).run(2)
    assert len(world.market.existing()) == 2
    if ends_all:
        copy.renter.ledger = apply_budget_request(copy.ledger, BudgetChangeRequest(end_all=True), world.now)
    await copy.run(1 if ends_all else 30)
    assert not world.market.existing()
    await copy.run(15)
    assert_books_are_true(copy)
    assert list(copy.renter.conditions()) == []


@threadless
async def test_earlier_machines_that_are_being_ended_count_once_if_a_budget_is_confirmed_meanwhile():
    world = World()
    original = await Owner(world).run(5)
    copy = await Owner(world, restore(original, original.ledger)).run(2)
    world.market.script("destroy", CallFault.BROKEN, CallFault.BROKEN)
    copy.renter.ledger = apply_budget_request(copy.ledger, BudgetChangeRequest(end_all=True), world.now)
    await copy.renter.manage_machines()
    assert len(copy.ledger.rentals) == len(world.market.existing()) == 2

    copy.renter.ledger = apply_budget_request(copy.ledger, BudgetChangeRequest(max_nodes=0), world.now)
    await copy.run(15)
    assert not world.market.existing()
    assert len(copy.ledger.past_machines) == 2
    assert_books_are_true(copy)
