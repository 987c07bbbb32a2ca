"""The node that `rent --budget` starts: restarts, signals and the end of its rental."""

import shutil
import signal
import time
from functools import partial

import pytest

from managers.rental.cost_report import BudgetChangeRequest
from managers.rental.ledger import RentalEndCause, RentalPhase
from managers.state.printable_line import one_line
from p2p.cli.rental.foreground_rental import accompany_rental, accompany_trial
from p2p.node.display import NullDisplay
from tests.support.virtual.rental import API_KEY, open_market

SETTINGS = ("rental.proof_seconds=4", "rental.lag_seconds=4", "rental.check_seconds=2")


class Owner(NullDisplay):
    def __init__(self, cluster):
        self.cluster = cluster
        self.market = open_market(cluster)
        self.output = ""

    def show_message(self, text):
        self.output += f"{one_line(text)}\n"  # as the real displays do

    @property
    def ledger(self):
        return self.cluster.nodes["a"].renting.ledger

    def rent(self):
        self.output = ""
        companion = partial(accompany_rental, dollars=50.0)
        self.cluster.start("a", (), *SETTINGS, environment=API_KEY, companion=companion, display=self)
        self.cluster.wait(lambda: self.cluster.request("a"))
        time.sleep(3)

    def leave(self, number=signal.SIGINT):
        self.cluster.send_signal("a", number)
        assert self.cluster.wait_for_exit("a") is None

    def join_machine(self):
        (machine,) = self.market.existing()
        guest = self.cluster.start_guest("a", token=machine.order.environment["RENTAL_TOKEN"])
        self.cluster.wait(lambda: self.ledger.rentals[machine.order.name].phase is RentalPhase.JOINED)
        return guest


@pytest.fixture
def owner(cluster):
    owner = Owner(cluster)
    owner.rent()
    cluster.wait(owner.market.existing)
    return owner


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_a_service_that_restarts_keeps_its_machines_and_its_budget(cluster, owner, how):
    machines = owner.market.existing()
    getattr(cluster, how)("a")
    owner.rent()
    assert owner.market.existing() == machines
    assert owner.ledger.unspent_dollars < owner.ledger.plan.budget_dollars == 50


def test_a_copy_of_the_data_folder_leaves_the_machines_of_the_original_alone(cluster, owner):
    machines = owner.market.existing()
    cluster.kill("a")
    shutil.copytree(cluster.folder / "a", cluster.folder / "copy" / "a")
    cluster.folder /= "copy"
    owner.rent()
    time.sleep(10)
    assert "EarlierMachines" in [condition["reason"] for condition in cluster.request("a")["conditions"]]
    owner.leave()
    assert owner.market.existing() == machines


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGHUP])
def test_a_person_who_leaves_ends_the_rental_and_can_begin_another(cluster, owner, number):
    owner.leave(number)
    assert owner.market.existing() == []
    assert "renting has ended: the rent command was interrupted; no machines are left" in owner.output
    spent = owner.ledger.spent_dollars
    owner.rent()
    assert owner.ledger.plan.budget_dollars == spent + 50 > 50
    cluster.wait(owner.market.existing)


def test_ctrl_c_waits_for_the_handover_unless_it_is_pressed_again(cluster, owner):
    drained_nodes = set()

    async def drain_forever(_adapter, node):
        drained_nodes.add(node)
        return False

    cluster.patch.setattr("p2p.rental.network.cluster_access.LiveClusterAdapter.drain", drain_forever)
    guest = owner.join_machine()
    cluster.send_signal("a", signal.SIGINT)
    time.sleep(10)
    assert (drained_nodes, len(owner.market.existing())) == ({guest}, 1)
    owner.leave()
    assert owner.market.existing() == []


def test_an_end_is_reported_once_and_outlasts_a_restart(cluster, owner):
    reason = "no gains" + 100 * " at all"
    cluster.nodes["a"].renting.renter.ledger = owner.ledger.with_end(RentalEndCause.NO_GAINS, reason, time.time())
    cluster.wait(lambda: "are unspent" in owner.output)
    cluster.stop("a")
    owner.rent()
    time.sleep(10)
    assert owner.output.count("renting has ended: no gains") == 1
    assert owner.market.existing() == []


def test_a_budget_is_announced_from_start_to_end_and_is_never_an_outage(cluster, webhook):
    owner = Owner(cluster)
    cluster.settings += (f"notify.url={webhook.url}", "node.disable_local_tasks=true")
    owner.rent()
    cluster.wait(lambda: cluster.request("a", path="/advice")["headline"]["id"] == "rental")
    assert cluster.request("a", path="/summary")["recommendation"]["action"] == "wait"

    for dollars in (30.0, 49.99):
        cluster.nodes["a"].renting.renter.ledger = owner.ledger.model_copy(update={"past_dollars": dollars})
        time.sleep(2)
    cluster.wait(lambda: webhook.payloads)
    cluster.stop("a")
    owner.rent()
    time.sleep(5)
    (payload,) = webhook.payloads
    assert payload["kind"] == "rental"
    assert "of $50.00 spent. Renting has ended because the budget is used up." in payload["text"]
    events = cluster.request("a", path="/events?types=RENTAL_STARTED,BUDGET_THRESHOLD_REACHED,RENTAL_ENDED")["events"]
    assert [event["type"] for event in events if event["payload"].get("share") != 0.8] == [
        "RENTAL_STARTED",
        "BUDGET_THRESHOLD_REACHED",
        "RENTAL_ENDED",
    ]


def test_a_node_that_does_not_rent_shows_the_cost_and_a_guest_does_not(cluster, owner):
    guest = owner.join_machine()
    cluster.start("b", ("a",))
    cluster.wait(lambda: cluster.request("b", path="/summary").get("cost", {}).get("stage") == "running")
    assert cluster.request(guest, path="/summary")["cost"]["dollars"] is None
    assert "unknown period" in str(cluster.request("b", path="/summary?period=soon"))


def test_a_damaged_ledger_does_not_renew_the_budget(cluster, owner):
    cluster.stop("a")
    cluster.nodes["a"].local.folder.rental.write_text("{")
    for _ in range(2):
        owner.rent()
        assert owner.ledger.plan.budget_dollars == 0
        cluster.stop("a")


def test_a_response_says_whether_its_request_has_cancelled_end_all(cluster, owner):
    bodies = ({"end_all": True}, {"end_all": True}, {"max_nodes": 3}, {"max_nodes": 4})
    lifted = [cluster.request("a", "POST", "/admin/budget", body)["end_all_lifted"] for body in bodies]
    assert lifted == [False, False, True, False]


def test_a_trial_is_refused_while_machines_are_rented(cluster, owner):
    response = cluster.request("a", "POST", "/admin/budget", {"allow_dollars": 3, "request_id": "1", "trial": True})
    assert "a trial cannot begin" in str(response)
    assert (owner.ledger.is_trial, owner.ledger.plan.budget_dollars) == (False, 50)


def test_a_trial_without_machines_fails_with_the_refusal_and_stops_its_node(cluster):
    owner = Owner(cluster)
    owner.market.closed = True
    companion = partial(accompany_trial, request=BudgetChangeRequest(allow_dollars=3, request_id="1", trial=True))
    settings = (*SETTINGS, "rental.start_minutes=0.1")
    cluster.start("a", (), *settings, environment=API_KEY, companion=companion, display=owner)
    assert cluster.wait_for_exit("a") is None
    assert "renting has ended: no machine could be rented: closed" in owner.output
