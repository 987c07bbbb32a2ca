"""Short nights on rented GPUs meet their targets, and miss them with rules that do not scale."""

from dataclasses import replace

import pytest

from managers.audit import trust
from managers.deciders.decision import Decision
from managers.deciders.learning.recipe import current_plan
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.rental import view_builder
from managers.rental.useful_machines import UsefulMachineLimit
from tests.sim.cluster.night_figures import NET_WAIT, OWNER_CORES, REACHED, RENTED, list_figures
from tests.sim.night import NightResult, Scenario, simulate

SHORT = Scenario(machines=10, hours=3)


def missed(night: NightResult) -> list[str]:
    """The owner's cores are left out, because they depend on the machine that runs the test."""
    return [figure.name for figure in list_figures(night) if not figure.is_met and figure.name != OWNER_CORES]


@pytest.mark.parametrize(("size", "hours"), [("auto", 3), ("huge", 10)])
def test_a_night_meets_its_targets(size, hours):
    """A huge net's games take so long that a tenth of a short night goes into those that the end cuts off."""
    night = simulate(replace(SHORT, size=size, hours=hours))
    assert missed(night) == []


def test_games_are_wasted_if_the_owner_must_verify_them_all(monkeypatch):
    monkeypatch.setattr(trust, "is_guest_audited_later", lambda _state, _node, _least: False)
    assert REACHED in missed(simulate(SHORT))


def test_a_night_without_training_reports_that_duty(monkeypatch):
    monkeypatch.setattr(TrainingCoordinator, "decide", lambda *_: Decision())
    assert [name for name, _game in simulate(Scenario(2), stop_s=3600).duties.reported] == ["training"]


def limit_to_missing_games(state, settings, _efficiency) -> UsefulMachineLimit | None:
    """Rent two more machines only while the next training run is waiting for games."""
    wanted = current_plan(state, settings, settings.games[0]).run_games.value
    new = state.learner(settings.games[0]).untrained_data.games
    return UsefulMachineLimit(len(state.members) + 1 if new < wanted else 0, "additional machines would be idle")


def test_a_plan_is_not_reached_if_machines_are_rented_only_for_missing_games(monkeypatch):
    monkeypatch.setattr(view_builder, "find_demand_limit", limit_to_missing_games)
    assert RENTED in missed(simulate(SHORT, stop_s=1500))


def test_a_hundred_machines_are_rented_within_twenty_minutes():
    assert max(rented for _, rented, _, _ in simulate(Scenario(100), stop_s=1200).polls) >= 90


def test_each_of_twelve_games_gets_a_net_every_fifteen_minutes():
    assert NET_WAIT not in missed(simulate(Scenario(24, games=12), stop_s=2400))


def test_faulty_machines_are_stopped_and_replaced_and_honest_ones_are_not():
    night = simulate(Scenario(10, hours=2.5, faults=True))
    sim = night.fleet.sim
    assert sim.verification.withdrawn.keys() == night.faulty.keys()
    assert not [name for name in missed(night) if name.startswith("faulty")]
    assert len(night.fleet.market.every) > 10
    assert {sim.nodes[name].fault for name in night.faulty} == {"random", "targets", "winners"}
