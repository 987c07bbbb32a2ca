"""The budget holds, and the books are true, whatever happens to the node that rents."""

import time
from math import inf

import pytest

from managers.rental import deadlines
from managers.rental.ledger import RentalPhase
from p2p.rental.own_machine import self_destruct
from tests.support.virtual.clock import rebind
from tests.support.virtual.rental import API_KEY, open_market

BUDGET = 0.05  # lasts for seven minutes
TIMES = ("rental.proof_seconds=4", "rental.lag_seconds=20", "rental.start_minutes=0.5", "rental.drain_minutes=0.1")


class Rental:
    """A node with the key has rented one machine, which has joined. It is `a`, or `b` in a cluster that `a` leads."""

    def __init__(self, cluster, budget, lost_minutes, first_environment=None):
        self.cluster = cluster
        self.market = open_market(cluster, has_stop_times=False)
        rebind(cluster.patch, {self_destruct: self._destroy})
        cluster.settings += (*TIMES, f"rental.lost_minutes={lost_minutes}", "node.disable_local_tasks=true")
        self.plan = ("rental.machines=[{provider: vast}]", f"rental.budget_dollars={budget}")
        self.renter = "a" if first_environment is None else "b"
        if first_environment is not None:
            cluster.start("a", (), environment=first_environment)
            cluster.wait(lambda: cluster.request("a"))
        self.start_renter(API_KEY)

        (self.machine,) = cluster.wait(self.market.existing)
        order = self.machine.order
        self.guest = cluster.start_guest("a", token=order.environment["RENTAL_TOKEN"], environment=order.environment)
        renting = cluster.nodes[self.renter].renting
        cluster.wait(lambda: renting.ledger.rentals[order.name].phase is RentalPhase.JOINED)
        cluster.scheduler.timer_slack_s = 2.0

    def _destroy(self, _environment):
        for machine in self.market.existing():
            self.market.destroy(machine.machine_id)

    def start_renter(self, environment):
        self.cluster.start(self.renter, () if self.renter == "a" else ("a",), *self.plan, environment=environment)

    def has_alarm(self, node):
        conditions = self.cluster.request(node).get("conditions", ())
        return any((found["reason"], found["severity"]) == ("NoRenter", "critical") for found in conditions)


def kill(rental):
    rental.cluster.kill(rental.renter)


def hang(rental):
    rental.cluster.freeze(rental.renter)


def cut_off(rental):
    rental.cluster.partition([rental.renter], [name for name in rental.cluster.nodes if name != rental.renter])
    rental.market.account.is_key_revoked = True


def revoke_key(rental):
    rental.market.account.is_key_revoked = True


def restart_without_key(rental):
    kill(rental)
    rental.start_renter({})


@pytest.mark.parametrize("has_second_node", [False, True])
@pytest.mark.parametrize("fault", [kill, hang, cut_off, revoke_key, restart_without_key])
def test_a_machine_ends_at_its_deadline_and_is_charged_until_then(cluster, fault, has_second_node):
    rental = Rental(cluster, BUDGET, 1, {} if has_second_node else None)
    time.sleep(95)
    assert rental.market.existing(), "renewals keep the machine beyond its first deadline"
    fault(rental)
    cluster.wait(lambda: not rental.market.existing(), 62)
    cluster.kill(rental.guest)

    if not has_second_node and fault in {kill, hang}:
        if fault is hang:
            kill(rental)
        time.sleep(600)
        rental.start_renter({})
    cluster.wait(lambda: rental.has_alarm("a"), 100)
    time.sleep(20)
    cost = cluster.request("a", path="/summary")["cost"]
    bill = rental.market.dollars()
    traffic = cluster.nodes["a"].renting.ledger.traffic_dollars  # an estimate; this provider bills none
    assert bill <= cost["dollars"] - traffic <= min(BUDGET, bill + 0.4 / 60)
    assert cost["is_estimate"]


@pytest.mark.parametrize("is_bug_planted", [False, True])
def test_a_deadline_ends_with_the_budget_however_long_a_machine_may_be_lost(cluster, is_bug_planted):
    if is_bug_planted:
        cluster.patch.setattr(deadlines, "budget_runway_s", lambda _: inf)
        cluster.patch.setattr(deadlines, "limit_renewal", lambda _, deadline: deadline)
    rental = Rental(cluster, 0.04, 600)
    time.sleep(10)
    kill(rental)
    cluster.wait(lambda: not rental.market.existing() or rental.market.dollars() > 0.04, 420)
    assert rental.market.dollars() > 0.005
    assert (rental.market.dollars() > 0.04) is is_bug_planted


def test_renewals_continue_when_another_node_takes_over(cluster):
    rental = Rental(cluster, 10, 9, API_KEY)
    cluster.wait(lambda: cluster.nodes["a"].renting.ledger.rentals)
    time.sleep(5)
    kill(rental)
    time.sleep(560)
    assert rental.market.existing() == [rental.machine]
    assert not rental.has_alarm("a")
