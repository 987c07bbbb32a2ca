"""The Renter with many machines and a provider's rate limits, in virtual time."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from unittest.mock import patch

import pytest

from managers.rental.auto_scaling import CLOSED_S, NO_OFFERS
from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.gain_tracking import begin_tracking
from managers.rental.ledger import (
    LISTING_S,
    AccountStatus,
    Ledger,
    RentalEnd,
    RentalEndCause,
    RentalPhase,
    machine_node_name,
)
from managers.rental.limits import expected_runway_s
from managers.rental.plan_edits import grant_allowance
from managers.rental.provider import (
    AccountBlockedError,
    MachineLaunchSpec,
    OfferGoneError,
    OfferRefusedError,
    ProviderError,
)
from managers.rental.traffic_costs import EXPECTED_GB_PER_HOUR, INSTALL_GB, READING_S, TrafficPrice
from managers.runtime.every import every
from p2p.rental.cost_forecast import build_forecast
from p2p.rental.offers import fetch_offers
from p2p.rental.renter import INVITED_S, ORDERING_S, POLL_S, REFUSALS_MAX, SWEEP_S, Renter
from p2p.rental.service import STEP_S
from p2p.rental.stopped_node import OfflineClusterStub
from p2p.rental.traffic_poller import TrafficPoller
from p2p.transport.client.signed_calls import CallError
from ringrift_core.config.rental_section import MachineRequest, RentalSettings
from ringrift_core.errors import StorageError
from ringrift_core.units import GB
from tests.clouds.account import RateLimitedAccount
from tests.clouds.market import HOUR, Host, Market, StartBehavior
from tests.support.system.threadless_loop import threadless
from tests.support.system.virtual_time import run_virtual
from tests.unit.managers.rental.ledger_records import (
    NOW,
    build_ledger,
    build_offer,
    build_proof,
    build_rental,
    list_phases,
    plan_with,
)
from tests.unit.p2p.rental.scripted_renting import ScriptedCluster, ScriptedPeers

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

    async def create_join_token(self, for_s, **_):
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
        async with Fleet(100, budget=85).running() as fleet:
            forecast = build_forecast(
                fleet.settings, 1, 2 * await fetch_offers(fleet.account, fleet.settings.machines[0])
            )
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


@threadless
async def test_each_order_is_stored_before_it_is_sent_and_again_with_its_machine():
    cluster = ScriptedCluster(build_ledger(plan=plan_with(max_nodes=1)), start_minutes=20)
    await cluster.renter.scale_up()
    await cluster.renter.save_ledger()  # nothing has changed
    assert [list_phases(ledger) for ledger in cluster.saved] == [["planned"], ["starting"]]
    assert cluster.invitations_s == [INVITED_S + 1200]


@threadless
async def test_a_full_fleet_is_not_a_fault():
    cluster = ScriptedCluster(build_ledger(build_rental(), plan=plan_with(max_nodes=1)))
    assert (cluster.renter.useful, cluster.renter.waits, cluster.renter.would_rent) == (None, "", ())
    await cluster.renter.scale_up()
    await cluster.renter.scale_up()
    assert cluster.renter.useful == 1
    assert not list(cluster.renter.conditions())


@pytest.mark.parametrize(("is_pool", "orders"), [(True, 3), (False, 1)])
@threadless
async def test_only_a_pool_is_ordered_repeatedly_up_to_the_limit_of_a_check(is_pool, orders):
    cluster = ScriptedCluster(nodes_per_check=3)
    cluster.provider.offers = [build_offer(is_pool=is_pool)]
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == orders


@threadless
async def test_a_refused_pool_is_not_ordered_again_and_its_invitation_is_withdrawn():
    cluster = ScriptedCluster()
    cluster.provider.offers = [build_offer(is_pool=True)]
    cluster.provider.errors["rent"] = OfferRefusedError("not for you")
    await cluster.renter.scale_up()
    await cluster.renter.scale_up()
    assert cluster.removed == ["guest.1"]
    assert cluster.renter.waits == "no order has succeeded; the latest was refused: not for you"
    assert [condition.detail for condition in cluster.renter.conditions()] == [cluster.renter.waits]


@threadless
async def test_each_check_gives_up_after_many_refusals_which_are_no_fault_while_machines_run():
    cluster = ScriptedCluster(build_ledger(build_rental()))
    cluster.provider.offers = [build_offer(f"h{number}") for number in range(REFUSALS_MAX + 2)]
    cluster.provider.errors["rent"] = OfferGoneError("taken")
    for _ in range(3):  # the first check only notes that there is work
        await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == 2 * REFUSALS_MAX
    assert cluster.renter.waits == "taken"
    assert not list(cluster.renter.conditions())


@threadless
async def test_a_blocked_account_gets_one_order_and_is_reported_until_after_the_next_attempt():
    cluster = ScriptedCluster()
    cluster.provider.errors["rent"] = AccountBlockedError("no credit")
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == 1
    cluster.now += CLOSED_S + 1
    assert [condition.detail for condition in cluster.renter.conditions()] == ["no credit"]
    cluster.now += CLOSED_S
    assert not list(cluster.renter.conditions())


@threadless
async def test_orders_without_a_response_count_against_the_plan():
    cluster = ScriptedCluster()
    cluster.provider.errors["rent"] = ProviderError("timeout")
    await cluster.renter.scale_up()
    assert list_phases(cluster.saved[-1]) == ["requested"] * 4


@pytest.mark.parametrize(
    "interrupt",
    [
        lambda cluster: setattr(cluster, "has_role", False),
        lambda cluster: cluster.change_ledger(end_all_at=NOW),
        lambda cluster: cluster.change_ledger(end=RentalEnd(cause=RentalEndCause.NO_GAINS, reason="", at=NOW)),
    ],
    ids=["role lost", "end all", "renting ended"],
)
@threadless
async def test_an_order_is_dropped_if_renting_stops_while_its_intent_is_stored(interrupt):
    cluster = ScriptedCluster()
    cluster.on_save = partial(interrupt, cluster)
    await cluster.renter.scale_up()
    assert (cluster.provider.orders, cluster.renter.ledger.rentals) == ([], {})
    assert cluster.removed == ["guest.1"]


@threadless
async def test_offers_for_a_replaced_plan_are_not_ordered():
    cluster = ScriptedCluster()
    plan = plan_with(machines=(MachineRequest(provider="vast", gpu="H100"),))
    cluster.on_save = partial(cluster.change_ledger, plan=plan)
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == 1
    assert cluster.renter.waits.endswith("vast has no suitable 'H100' now; it offers RTX 4090")


@threadless
async def test_a_dry_run_names_its_offers_while_the_node_has_the_role():
    cluster = ScriptedCluster(build_ledger(plan=plan_with(budget_dollars=0.0)))
    await cluster.renter.scale_up()
    assert (len(cluster.renter.would_rent), cluster.provider.orders) == (4, [])
    assert "dry run" in cluster.renter.waits
    cluster.has_role = False
    await cluster.renter.scale_up()
    assert cluster.renter.would_rent == ()


@threadless
async def test_orders_stop_after_two_unproven_machines_and_say_why():
    cluster = ScriptedCluster(follow_gains=True)
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == 2
    assert cluster.renter.waits == "waiting for the first 2 machines to join the cluster"


@threadless
async def test_a_planned_provider_without_a_key_is_reported():
    cluster = ScriptedCluster(build_ledger(plan=plan_with(machines=(MachineRequest(provider="runpod"),))))
    await cluster.renter.scale_up()
    [condition] = cluster.renter.conditions()
    assert (condition.subject, condition.detail) == ("runpod", "this node has no API key for this provider")
    assert cluster.renter.waits == NO_OFFERS


@pytest.mark.parametrize(("offers", "reason"), [([], "no available machine"), ([build_offer()], "taken")])
@threadless
async def test_a_trial_that_gets_no_machine_ends_with_the_cause(offers, reason):
    cluster = ScriptedCluster(grant_allowance(build_ledger(), 10, ["vast"], NOW - HOUR))
    cluster.change_ledger(is_trial=True)
    cluster.provider.offers = offers
    cluster.provider.errors["rent"] = OfferGoneError("taken")
    await cluster.renter.scale_up()
    assert cluster.renter.ledger.end.reason.startswith(f"no machine could be rented: {reason}")


@threadless
async def test_an_idle_machine_is_put_back_to_work():
    cluster = ScriptedCluster(build_ledger(build_rental(phase="draining", may_return=True)))
    await cluster.renter.scale_up()
    assert (cluster.resumed, list_phases(cluster.renter.ledger)) == (["guest.aa"], ["joined"])


@pytest.mark.parametrize(
    ("has_role", "is_done", "phase"), [(True, True, "ending"), (True, False, "draining"), (False, True, "draining")]
)
@threadless
async def test_a_draining_machine_ends_once_its_files_are_handed_over(has_role, is_done, phase):
    cluster = ScriptedCluster(build_ledger(build_rental(phase="draining"), build_rental("bb")))
    cluster.has_role = has_role
    cluster.is_handover_done = is_done
    await cluster.renter.drain()
    assert list_phases(cluster.renter.ledger) == [phase, "joined"]


@threadless
async def test_polls_destroy_ending_machines_remove_their_nodes_and_set_an_expiry_for_the_others(caplog):
    caplog.set_level("INFO", "p2p.rental")
    cluster = ScriptedCluster(build_ledger(build_rental(phase="ending"), build_rental("bb")))
    for _ in range(4):
        assert cluster.removed == []
        await cluster.renter.manage_machines()
        cluster.now += 30
    assert cluster.removed == ["guest.aa"]
    assert list(cluster.provider.machines) == ["bb"]
    assert cluster.provider.shutdown_times == {"bb": NOW + HOUR / 2}
    assert list_phases(cluster.saved[-1]) == ["joined"]
    assert caplog.messages == ["rr-0123abcd-aa is gone"]


@threadless
async def test_machines_are_destroyed_even_if_the_ledger_cannot_be_stored(caplog):
    def fail():
        raise StorageError("disk full")

    caplog.set_level("INFO", "p2p.rental")
    cluster = ScriptedCluster(build_ledger(build_rental(), end_all_at=NOW))
    cluster.on_save = fail
    await cluster.renter.manage_machines()
    assert cluster.provider.machines == {}
    assert "rr-0123abcd-aa is ending: all machines are being shut down" in caplog.messages


@threadless
async def test_a_failed_destruction_is_repeated_after_a_pause():
    cluster = ScriptedCluster(build_ledger(build_rental(phase="ending")))
    cluster.provider.errors["destroy"] = ProviderError("busy")
    remaining = []
    for _ in range(3):
        await cluster.renter.manage_machines()
        remaining.append(len(cluster.provider.machines))
        cluster.provider.errors.clear()
        cluster.now += 30
    assert remaining == [1, 1, 0]


@threadless
async def test_machines_are_destroyed_singly_only_after_surviving_a_bulk_request():
    cluster = ScriptedCluster(
        build_ledger(build_rental("aa", "ending", games=1), build_rental("bb", "ending", games=1))
    )

    async def destroy_only_the_first(machine_ids):
        cluster.provider.machines.pop(min(machine_ids), None)

    cluster.provider.destroy_many = destroy_only_the_first
    await cluster.renter.manage_machines()
    assert list(cluster.provider.machines) == ["bb"]
    cluster.now += 60
    await cluster.renter.manage_machines()
    assert not cluster.provider.machines


@threadless
async def test_a_pause_that_the_ledger_lacks_is_lifted():
    cluster = ScriptedCluster()
    cluster.paused_games = ("hex8_2p",)
    await cluster.renter.manage_machines()
    assert cluster.paused_games == ()


@pytest.mark.parametrize(("spent_dollars", "requested_at"), [(10, 0), (48, NOW)])
@threadless
async def test_the_final_tests_are_requested_when_little_money_is_left(spent_dollars, requested_at):
    cluster = ScriptedCluster(
        build_ledger(build_rental(), plan=plan_with(budget_dollars=50), past_dollars=spent_dollars)
    )
    cluster.final_tests_at = 0
    await cluster.renter.manage_machines()
    assert cluster.final_tests_at == requested_at


@threadless
async def test_the_end_of_the_budget_is_announced_when_it_is_near_and_again_when_it_moves():
    cluster = ScriptedCluster(build_ledger(build_rental(), plan=plan_with(budget_dollars=50), past_dollars=48))
    await cluster.renter.manage_machines()
    ends_at = cluster.rental_ends_at
    assert ends_at == pytest.approx(NOW + expected_runway_s(cluster.renter.ledger), abs=60)

    for error_s, kept_error_s in ((60, 60), (3600, 0)):
        cluster.rental_ends_at = ends_at + error_s
        await cluster.renter.manage_machines()
        assert cluster.rental_ends_at == ends_at + kept_error_s

    cluster.renter.ledger = build_ledger(build_rental(), plan=plan_with(budget_dollars=5000))
    await cluster.renter.manage_machines()
    assert cluster.rental_ends_at == 0


@pytest.mark.parametrize(
    ("ledger", "listed_ago_s", "clean_s", "listings"),
    [
        (build_ledger(), 30, HOUR, 1),
        (build_ledger(plan=plan_with(machines=())), 30, HOUR, 0),
        (build_ledger(end_all_at=NOW), 30, HOUR, 0),
        (build_ledger(end_all_at=NOW), SWEEP_S, HOUR, 1),
        (build_ledger(end_all_at=NOW), 30, 100, 1),
        (build_ledger(end_all_at=NOW, trusted_from=NOW - 100), 30, HOUR, 1),
        (build_ledger(build_rental(), end_all_at=NOW), 30, HOUR, 1),
    ],
)
@threadless
async def test_only_an_account_that_is_known_to_be_unused_is_listed_rarely(ledger, listed_ago_s, clean_s, listings):
    cluster = ScriptedCluster(ledger)
    cluster.change_ledger(accounts={"vast": AccountStatus(listed_at=NOW - listed_ago_s, clean_since=NOW - clean_s)})
    await cluster.renter.manage_machines()
    assert cluster.provider.listing_count == listings


@threadless
async def test_the_time_in_which_the_renter_was_stopped_extends_deadlines_once():
    rental = build_rental(since=NOW - 1000)
    cluster = ScriptedCluster(build_ledger(rental, charged_at=NOW - 1000), proof_seconds=20)
    await cluster.renter.manage_machines()
    cluster.now += 10
    await cluster.renter.manage_machines()
    counted_s = NOW - cluster.renter.ledger.rentals[rental.name].since
    assert counted_s == pytest.approx(20 + LISTING_S)  # two polls and a listing are a normal gap


@threadless
async def test_the_proof_remembers_why_a_machine_did_not_respond():
    cluster = ScriptedCluster(build_ledger(build_rental(gpus=1), proofs={"vast": build_proof(1)}))
    await cluster.renter.check_machines(ScriptedPeers().request)
    assert "no response" in cluster.renter.ledger.proofs["vast"].call_error


@threadless
async def test_a_check_stops_ordering_when_its_time_is_up():
    cluster = ScriptedCluster()
    cluster.on_save = lambda: setattr(cluster, "now", NOW + ORDERING_S)
    cluster.change_ledger(accounts={"vast": AccountStatus(listed_at=NOW + ORDERING_S)})
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == 1


@threadless
async def test_an_accepted_order_ends_a_streak_of_refusals(monkeypatch):
    monkeypatch.setattr("p2p.rental.renter.REFUSALS_MAX", 2)
    cluster = ScriptedCluster(build_ledger(plan=plan_with(max_nodes=3)))

    def refuse_every_other_order():
        cluster.provider.errors = {} if len(cluster.provider.orders) % 2 else {"rent": OfferGoneError("taken")}

    cluster.on_save = refuse_every_other_order
    await cluster.renter.scale_up()
    assert list(cluster.provider.machines) == ["h1", "h3", "h5"]


@pytest.mark.parametrize(("polled_ago_s", "orders"), [(60, 4), (2 * HOUR, 2)])
@threadless
async def test_an_expired_proof_does_not_let_a_whole_fleet_be_ordered(polled_ago_s, orders):
    cluster = ScriptedCluster(
        build_ledger(proofs={"vast": build_proof(5, polled_at=NOW - polled_ago_s)}), follow_gains=True
    )
    await cluster.renter.scale_up()
    assert len(cluster.provider.orders) == orders


@threadless
async def test_regular_polls_do_not_extend_the_time_for_a_start():
    cluster = ScriptedCluster(build_ledger(build_rental(phase="starting")), start_minutes=2)
    cluster.nodes.clear()
    for _ in range(4):
        cluster.now += 30
        await cluster.renter.manage_machines()
    assert not cluster.provider.machines


@threadless
async def test_a_machine_is_granted_time_only_after_a_poll_and_no_more_once_the_key_fails():
    cluster = ScriptedCluster(build_ledger(build_rental(deadline=NOW + 5000)))
    renter = cluster.renter
    assert renter.grant_deadline("guest.aa") is None
    await renter.manage_machines()
    assert cluster.saved[-1].rentals["rr-0123abcd-aa"].deadline == NOW + 5000, "the machine may still have that one"
    assert (renter.grant_deadline("guest.aa"), renter.grant_deadline("guest.zz")) == (1800, None)

    cluster.provider.errors["list"] = ProviderError("status 401")
    cluster.now += 600
    await renter.manage_machines()
    assert renter.grant_deadline("guest.aa") == 1200


@pytest.mark.parametrize(("error", "remaining_s"), [(None, 1800), (ProviderError("status 401"), 480)])
@threadless
async def test_a_machine_is_renewed_at_its_first_request_if_the_key_works(error, remaining_s):
    cluster = ScriptedCluster(build_ledger(build_rental(phase="starting", deadline=NOW + 600)))
    cluster.nodes.clear()
    assert cluster.renter.grant_deadline("guest.aa") is None
    await cluster.renter.manage_machines()
    cluster.provider.errors = {"list": error} if error else {}
    await cluster.renter.manage_machines()
    assert cluster.renter.grant_deadline("guest.aa") == remaining_s


@threadless
async def test_machines_that_have_expired_during_an_outage_do_not_fail_the_proof():
    starting = [build_rental(token, "starting", listed_at=NOW, deadline=NOW + 1920) for token in "abcd"]
    cluster = ScriptedCluster(build_ledger(*starting), follow_gains=True)
    cluster.nodes.clear()
    cluster.provider.machines.clear()
    cluster.now += 10 * HOUR
    await cluster.renter.manage_machines()
    ledger = cluster.renter.ledger
    assert (list_phases(ledger), ledger.end, ledger.failed_starts) == (["ending"] * 4, None, 0)
    assert ledger.failure_reports == ()


@threadless
async def test_a_starting_machine_that_expires_while_it_is_watched_is_a_failed_start():
    cluster = ScriptedCluster(build_ledger(build_rental(phase="starting", listed_at=NOW, deadline=NOW + 10)))
    cluster.nodes.clear()
    cluster.provider.machines.clear()
    for _ in range(3):
        cluster.now += 30
        await cluster.renter.manage_machines()
    assert cluster.renter.ledger.failed_starts == 1


@pytest.mark.parametrize("error", [None, ProviderError("status 502")])
@threadless
async def test_the_output_of_a_machine_that_did_not_join_is_read_before_it_is_destroyed(error):
    cluster = ScriptedCluster(build_ledger(build_rental(phase="starting")), start_minutes=0.5)
    cluster.nodes.clear()
    cluster.provider.output = "no space left"
    cluster.provider.errors = {"output": error} if error else {}
    cluster.now += 30
    await cluster.renter.manage_machines()
    (report,) = cluster.renter.ledger.failure_reports
    assert (report.output, report.output_error) == (((), "status 502") if error else (("no space left",), ""))
    assert cluster.provider.machines == {}


@threadless
async def test_a_rental_begins_once_although_its_fleet_is_empty_for_a_moment():
    cluster = ScriptedCluster()
    await cluster.renter.scale_up()
    cluster.provider.machines.clear()
    cluster.change_ledger(rentals={}, gains=begin_tracking(cluster.renter.ledger, 0, NOW))
    await cluster.renter.scale_up()
    assert (len(cluster.provider.orders), cluster.rental_beginnings) == (6, 1)
