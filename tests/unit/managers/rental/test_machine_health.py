"""Machines that do not start, are lost, or do nothing."""

import pytest

from managers.rental.auto_scaling import AutoScaler
from managers.rental.cluster_view import ClusterView, RentedNodeActivity
from managers.rental.ledger import AccountStatus, RentalPhase, Tunnel
from managers.rental.machine_health import extend_deadlines_after_pause, update_rental_phases
from managers.rental.provider import MachineStatus
from managers.rental.traffic_costs import TrafficCostMeter, TrafficPrice
from ringrift_core.config.rental_section import RentalSettings
from tests.unit.managers.rental.ledger_harness import HOUR, WISH, LedgerHarness, offer_rejection_reason
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, list_phases


def test_a_machine_has_a_limited_time_to_start_and_its_host_is_blamed():
    it = LedgerHarness()
    name = it.rent("aa")
    it.later(20 * 60 - 1)
    it.look()
    assert it.phase(name) is RentalPhase.STARTING
    it.later(1)
    it.look()
    assert it.phase(name) is RentalPhase.ENDING
    assert it.ledger.bad_hosts["vast/h1"].failures == it.ledger.failed_starts == 1


@pytest.mark.parametrize(("tunnel_node", "failed_starts"), [("a", 1), ("b", 0)])
def test_a_host_is_not_blamed_for_a_tunnel_that_only_another_node_could_open(tunnel_node, failed_starts):
    it = LedgerHarness()
    name = it.rent("aa")
    it.ledger = it.ledger.with_tunnel(name, Tunnel(node=tunnel_node))
    it.list("aa")
    it.later(20 * 60)
    it.look()
    assert it.phase(name) is RentalPhase.ENDING
    assert len(it.ledger.bad_hosts) == it.ledger.failed_starts == failed_starts


@pytest.mark.parametrize("status", [MachineStatus.FAILED, MachineStatus.STOPPED])
def test_a_machine_that_stops_before_its_node_has_joined_ends(status):
    it = LedgerHarness()
    name = it.rent("aa")
    it.list(it.machine("aa", status))
    it.look()
    assert it.phase(name) is RentalPhase.ENDING


def test_finished_games_and_long_jobs_are_work():
    it = LedgerHarness()
    names = {token: it.join(token) for token in ("aa", "bb", "cc")}
    for minute in range(1, 31):
        it.later(60)
        it.list(*names)
        it.look(busy="bb", aa=minute, bb=0, cc=0)
    assert [it.phase(name) for name in names.values()] == [RentalPhase.JOINED, RentalPhase.JOINED, RentalPhase.ENDING]


def test_machines_that_do_nothing_although_there_is_work_are_counted_until_one_works():
    it = LedgerHarness()
    for token in ("aa", "bb", "cc"):
        it.join(token)
    it.later(15 * 60)
    it.look(aa=0, bb=0, cc=0)
    assert it.ledger.useless == 3
    decider, work = AutoScaler(it.settings), ClusterView(work="games")
    found = [decider.decide_scale_up(it.ledger, work, it.now)[1] for _ in range(2)]
    assert found[1] == "3 machines in a row stayed idle although there was work, or were faulty; pausing for 60 s"
    it.join("dd")
    it.look(aa=0, bb=0, cc=0, dd=1)
    assert it.ledger.useless == 0


def test_a_silent_node_may_come_back_unless_its_machine_has_failed():
    it = LedgerHarness()
    outbid, failed = it.join("aa"), it.join("bb")
    it.list(it.machine("aa", MachineStatus.STOPPED), it.machine("bb", MachineStatus.FAILED))
    it.later(90)
    it.look()
    assert (it.phase(outbid), it.phase(failed)) == (RentalPhase.JOINED, RentalPhase.ENDING)
    it.look(aa=0)
    it.later(599)
    it.look()
    assert it.phase(outbid) is RentalPhase.JOINED
    it.later(1)
    it.look()
    assert it.phase(outbid) is RentalPhase.ENDING


def test_a_node_that_is_heard_is_not_given_up_because_a_list_is_without_it():
    it = LedgerHarness()
    name = it.join("aa")
    for games in range(1, 10):
        it.later(60)
        it.list()
        it.look(aa=games)
    assert it.phase(name) is RentalPhase.JOINED


@pytest.mark.parametrize(
    ("gpus", "samples", "stays"),
    [
        (1, [False], False),
        (1, [False, None], False),
        (1, [False] * 9 + [True], True),
        (1, [None], True),
        (0, [False], True),
    ],
)
def test_a_machine_that_plays_without_its_gpu_is_released(gpus, samples, stays):
    it = LedgerHarness()
    name = it.join("aa")
    it.ledger = it.ledger.with_rentals(it.rental(name).model_copy(update={"gpus": gpus}))
    for minute in range(35):
        it.later(60)
        it.watch({"guest.aa": RentedNodeActivity(True, games=minute, gpu_computes=samples[minute % len(samples)])})
    assert (it.phase(name) is RentalPhase.JOINED) == (not it.ledger.bad_hosts) == stays


def test_a_machine_that_fails_verification_ends_at_once_and_its_host_is_avoided():
    it = LedgerHarness()
    name = it.join("aa")
    it.watch({"guest.aa": RentedNodeActivity(True, is_withdrawn=True)})
    assert it.phase(name) is RentalPhase.ENDING
    it.later(10 * HOUR)
    it.list()
    assert "were faulty" in offer_rejection_reason(AutoScaler(it.settings), it.ledger, WISH, it.offer(), it.now)


@pytest.mark.parametrize("timer", ["since", "heard_at", "worked_at", "gpu_idle_since"])
def test_the_sleep_of_the_owner_counts_toward_no_deadline(timer):
    harness = LedgerHarness()
    name = harness.join("aa")
    ledger = harness.ledger.with_rentals(harness.ledger.rentals[name].model_copy(update={timer: 1000.0}))
    now = 1060.0 + HOUR
    assert now - getattr(extend_deadlines_after_pause(ledger, HOUR, now).rentals[name], timer) == 60


def poll_once(ledger, node=None, **view):
    nodes = {} if node is None else {"guest.aa": node}
    return update_rental_phases(ledger, ClusterView(nodes, **view), RentalSettings(), NOW)


@pytest.mark.parametrize(
    ("fields", "node", "phase"),
    [
        ({"phase": "starting"}, RentedNodeActivity(is_heard=False), "starting"),
        ({"heard_at": NOW - 60, "absent_at": NOW - 60}, None, "ending"),
        ({"phase": "draining", "since": NOW - 599}, RentedNodeActivity(True), "draining"),
        (
            {"phase": "draining", "since": NOW - 600, "gpu_idle_since": 1, "gpus": 1},
            RentedNodeActivity(True, gpu_computes=False),
            "ending",
        ),
        ({"since": NOW - 999}, RentedNodeActivity(True), "joined"),
        ({"since": NOW - 1000}, RentedNodeActivity(True), "draining"),
        (
            {"traffic": TrafficCostMeter(price=TrafficPrice(upload=0.01), dollars_per_hour=1)},
            RentedNodeActivity(True),
            "joined",
        ),
    ],
)
def test_a_phase_ends_when_its_time_is_up_and_idling_without_work_is_no_fault(fields, node, phase):
    ledger = build_ledger(build_rental(**fields), accounts={"vast": AccountStatus(listed_at=NOW)})
    ledger = poll_once(ledger, node, count_delay_s=100)
    assert (list_phases(ledger), ledger.useless) == ([phase], 0)


def test_only_elo_that_is_gained_while_machines_are_rented_counts():
    ledger = build_ledger()
    for rentals, elo in [([build_rental()], 100), ([build_rental()], 130), ([], 500), ([build_rental()], 600)]:
        ledger = poll_once(ledger.model_copy(update={"rentals": {}}).with_rentals(*rentals), trained_elo=elo)
    assert ledger.rented_elo == 30


@pytest.mark.parametrize(
    ("phase", "ordered_at", "streak", "failed_at"),
    [("joined", 1, 3, NOW), ("joined", 9, 2, 0), ("starting", 1, 1, NOW)],
)
def test_a_failed_start_extends_the_streak_unless_a_later_order_has_joined(phase, ordered_at, streak, failed_at):
    broken = build_rental("bb", "starting", planned_at=5, status=MachineStatus.FAILED)
    ledger = build_ledger(
        build_rental("aa", phase, planned_at=ordered_at),
        broken,
        build_rental("cc", planned_at=0, heard_at=NOW),
        failed_starts=2,
    )
    ledger = poll_once(ledger, RentedNodeActivity(True))
    assert (ledger.failed_starts, ledger.failed_at) == (streak, failed_at)


def test_a_gpu_that_is_not_needed_neither_ages_as_idle_nor_ends_a_streak_of_faults():
    rental = build_rental(gpus=1, gpu_idle_since=NOW - 100, heard_at=NOW - 30)
    ledger = poll_once(build_ledger(rental, useless=2), RentedNodeActivity(True, games=5))
    assert (ledger.rentals[rental.name].gpu_idle_since, ledger.useless) == (NOW - 70, 2)


def test_a_pause_moves_no_time_into_the_future():
    ledger = build_ledger(build_rental(since=NOW - 5))
    assert extend_deadlines_after_pause(ledger, 600, NOW) == ledger
