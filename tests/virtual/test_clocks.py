"""Machines whose clocks are wrong: they do not move the cluster's time, and work as soon as the clock is corrected."""

import time

import pytest

from managers.rental.ledger import RentalPhase
from tests.support.nodes.process_cluster import is_converged
from tests.virtual.test_node_faults import can_write, is_healthy
from tests.virtual.test_rental_deadlines import API_KEY, Rental

HOURS_2 = 7200  # as when the hardware clock holds local time; too far off for signed calls
MINUTES_10 = 600  # callers still adapt their signatures to this


@pytest.fixture(autouse=True)
def coarse_timers(cluster):
    cluster.scheduler.timer_slack_s = 0.1


def boot(cluster, name, ahead_s):
    cluster.kill(name)
    cluster.set_clock(name, ahead_s)
    cluster.start(name)


def clock_warnings(cluster, name):
    return [found for found in cluster.request(name).get("conditions", ()) if found["type"] == "ClockSkew"]


def assert_recovers(cluster):
    """Every node is healthy, has joined in its present session, answers calls and has the true time."""
    nodes = {name: node.local for name, node in cluster.nodes.items()}
    cluster.wait(lambda: all(node.state.members[name].session == node.session for name, node in nodes.items()), 60)
    cluster.until(is_healthy, 60)
    assert not any(voter["trouble"] for voter in cluster.request("a", path="/cluster/voters")["voters"])
    assert can_write(cluster, "a")
    for name, node in nodes.items():
        assert node.state.now == pytest.approx(time.time(), abs=10)
        assert cluster.request(name)["at"] == pytest.approx(time.time(), abs=10)


@pytest.mark.parametrize(("name", "ahead_s"), [("b", HOURS_2), ("a", MINUTES_10)])
def test_a_voter_that_booted_ahead_says_so_and_works_once_its_clock_is_corrected(cluster, name, ahead_s):
    cluster.start_voters()
    boot(cluster, name, ahead_s)
    (warning,) = cluster.wait(lambda: clock_warnings(cluster, name), 20)
    assert "ahead of the voters'" in warning["message"]
    cluster.set_clock(name, 0)
    assert_recovers(cluster)


def test_a_voter_that_boots_ahead_before_the_others_neither_leads_nor_moves_the_time(cluster):
    cluster.start_voters()
    for name in "bc":
        cluster.kill(name)
    assert not can_write(cluster, "a")  # its log is now the longest, so it wins the election
    boot(cluster, "a", HOURS_2)
    time.sleep(40)
    cluster.start("b")
    cluster.wait(lambda: clock_warnings(cluster, "a"), 20)
    cluster.start("c")
    cluster.wait(lambda: can_write(cluster, "b"), 40)
    cluster.set_clock("a", 0)
    assert_recovers(cluster)


def test_a_voter_that_restarts_with_the_right_time_is_not_mistaken_for_a_copy_of_itself(cluster):
    cluster.start_voters()
    boot(cluster, "b", MINUTES_10)
    cluster.wait(lambda: clock_warnings(cluster, "b"), 20)
    gossiped_session = cluster.nodes["b"].local.session  # it is not in the state
    boot(cluster, "b", 0)
    assert cluster.wait(lambda: cluster.request("b").get("session")) > gossiped_session
    assert_recovers(cluster)


def test_a_voter_accepts_calls_again_after_callers_have_adapted_to_its_wrong_clock(cluster):
    cluster.start_voters()
    cluster.set_clock("b", MINUTES_10)
    time.sleep(150)  # it forgets nonces that are dated in the future
    cluster.set_clock("b", 0)
    assert_recovers(cluster)


def test_a_guest_with_the_same_wrong_clock_does_not_make_a_voter_move_the_time(cluster):
    cluster.start_voters()
    guest = cluster.start_guest("a")
    cluster.until(is_converged)
    cluster.set_clock("a", MINUTES_10)
    boot(cluster, guest, MINUTES_10)
    cluster.wait(lambda: clock_warnings(cluster, guest), 20)
    for name in ("a", guest):
        cluster.set_clock(name, 0)
    assert_recovers(cluster)


def test_the_only_voter_keeps_its_rented_machine_after_a_correction_and_names_the_remedy(cluster):
    cluster.set_clock("a", HOURS_2)
    cluster.on_node.append(lambda _: cluster.set_clock("a", 0) if cluster.current == "a" else None)
    rental = Rental(cluster, budget=1.0, lost_minutes=1)
    time.sleep(100)  # beyond the first deadline
    ledger = cluster.nodes["a"].renting.ledger
    assert [machine.phase for machine in ledger.rentals.values()] == [RentalPhase.JOINED]
    assert cluster.nodes["a"].local.state.members[rental.guest].session == cluster.nodes[rental.guest].local.session
    assert ledger.spent_dollars == pytest.approx(rental.market.dollars() + ledger.traffic_dollars, abs=0.002)

    (warning,) = clock_warnings(cluster, "a")
    assert "stop all nodes for 120 minutes" in warning["remedy"]
    for name in ("a", rental.guest):
        cluster.stop(name)
    time.sleep(HOURS_2)
    rental.start_renter(API_KEY)
    assert cluster.wait(lambda: cluster.request("a"))["at"] == pytest.approx(time.time(), abs=10)
    assert not clock_warnings(cluster, "a")
