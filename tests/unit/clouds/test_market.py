"""The model of a provider that tests of rented machines trust."""

import pytest

from managers.rental.provider import MachineLaunchSpec
from tests.clouds.market import HOUR, CallFault, Host, Market, MarketError, MarketTimings, StartBehavior, State

PROMPT = MarketTimings(making_s=(10, 10), loading_s=(50, 50), listed_s=(30, 30), late_s=(100, 100), disk=0.1)


class Clock:
    def __init__(self):
        self.now = 0.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock():
    return Clock()


def order(name="m1"):
    return MachineLaunchSpec(name=name, image="debian", start="true")


def market(clock, *hosts, **habits):
    return Market(hosts or (Host("h1", 1.0, 0.5), Host("h2", 2.0)), clock, habits.get("habits", PROMPT))


def test_a_machine_is_made_loads_runs_and_costs_its_disk_until_it_runs(clock):
    it = market(clock)
    machine = it.rent("h1", order())
    states = []
    for clock.now in (0, 10, 59, 60):
        it.existing()
        states.append(machine.state)
    assert states == [State.MAKING, State.LOADING, State.LOADING, State.RUNNING]
    clock.now = 60 + HOUR
    assert it.dollars() == pytest.approx(60 / HOUR * 0.1 + 1.0)


def test_the_list_lags_behind_both_ends_and_a_destroyed_machine_costs_nothing(clock):
    it = market(clock)
    machine = it.rent("h1", order())
    assert it.machines() == []
    clock.now = 30
    assert it.machines() == [machine]
    it.destroy(machine.machine_id)
    bill = it.dollars()
    assert it.existing() == []
    assert it.machines() == [machine]
    clock.now = 60
    assert it.machines() == []
    assert it.dollars() == bill
    with pytest.raises(MarketError, match="unknown"):
        it.destroy(machine.machine_id)


def test_an_order_whose_answer_is_lost_takes_effect_later(clock):
    it = market(clock)
    it.script("rent", CallFault.LOST)
    with pytest.raises(MarketError, match="lost"):
        it.rent("h1", order())
    clock.now = 100
    assert it.machines() == []
    assert it.dollars() == 0
    clock.now = 130
    assert [listed.order.name for listed in it.machines()] == ["m1"]


def test_a_refused_order_may_leave_a_stopped_machine(clock):
    it = market(clock)
    it.script("rent", CallFault.HALF_MADE)
    with pytest.raises(MarketError) as caught:
        it.rent("h1", order(), spot=True)
    [left] = it.existing()
    assert (left.machine_id, left.state) == (caught.value.machine_id, State.STOPPED)
    clock.now = HOUR
    assert it.dollars() == pytest.approx(0.05)


def test_faults_come_in_the_order_of_the_script(clock):
    it = market(clock)
    it.script("machines", CallFault.RETIRED, None, CallFault.BUSY)
    with pytest.raises(MarketError, match="retired"):
        it.machines()
    assert it.machines() == []
    with pytest.raises(MarketError, match="busy"):
        it.machines()


def test_a_deletion_may_be_reported_and_not_done(clock):
    it = market(clock)
    machine = it.rent("h1", order())
    it.script("destroy", CallFault.IGNORED)
    it.destroy(machine.machine_id)
    assert it.existing() == [machine]


def test_a_host_is_offered_once(clock):
    it = market(clock)
    it.rent("h1", order())
    assert [host.host for host in it.offers()] == ["h2"]
    with pytest.raises(MarketError, match="taken"):
        it.rent("h1", order("m2"))


def test_starts_may_hang_or_fail(clock):
    it = market(clock, Host("h1", start=StartBehavior.HANGS), Host("h2", start=StartBehavior.FAILS))
    machines = [it.rent(host, order(host)) for host in ("h1", "h2")]
    clock.now = HOUR
    it.existing()
    assert [machine.state for machine in machines] == [State.LOADING, State.FAILED]


def test_an_outbid_machine_comes_back_by_itself(clock):
    it = market(clock)
    machine = it.rent("h1", order(), spot=True)
    clock.now = 60
    assert it.computing() == [machine]
    it.outbid(machine.machine_id, back_s=100)
    assert it.computing() == []
    clock.now = 160
    assert it.computing() == [machine]


def test_a_machine_stops_at_its_date_unless_that_is_put_off(clock):
    it = market(clock)
    machine = it.rent("h1", order())
    it.schedule_shutdown(machine.machine_id, 100)
    it.schedule_shutdown(machine.machine_id, 200)
    clock.now = 150
    assert it.computing() == [machine]
    clock.now = 300
    assert it.computing() == []
    assert machine.state is State.STOPPED
