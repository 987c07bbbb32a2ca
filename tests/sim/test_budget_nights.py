"""Short nights with one game: renting follows gains, and ends early without them."""

from managers.rental import auto_scaling
from managers.rental.ledger import RentalEndCause
from tests.sim.budget_nights import list_gain_figures, measure_samples_per_dollar, rank_by_price, run_night
from tests.sim.cluster.fake_node import FakeNode
from tests.sim.night import Scenario, simulate

FIRST_NODES = 4  # the owner, two machines, and the replacement of the one that shuts itself down


def test_a_night_without_gains_tries_a_larger_net_on_two_machines_and_ends():
    night = run_night("flat", 50, games=1)
    state = night.fleet.sim.state
    assert night.fleet.renter.ledger.end.cause is RentalEndCause.NO_GAINS
    assert len({net.arch for net in state.learner("hex8_2p").nets.values()}) > 1
    assert max(rented for _, rented, _, _ in night.polls) == 2
    assert all(figure.is_met for figure in list_gain_figures(night))


def test_hosts_that_are_chosen_by_their_gpus_play_more_samples_per_dollar_than_the_cheapest(monkeypatch):
    first_half_hour = Scenario(machines=0, hours=0.5, seed=2, budget=50, older_share=0.5)
    ranked = measure_samples_per_dollar(simulate(first_half_hour))
    monkeypatch.setattr(auto_scaling, "rank_offers", rank_by_price)
    assert ranked > 1.1 * measure_samples_per_dollar(simulate(first_half_hour))


def test_a_fleet_grows_with_gains_and_is_released_when_training_begins_to_crash(monkeypatch):
    finish = FakeNode._done

    def finish_or_crash(node, attempt):
        if attempt.job.kind == "training" and len(node.sim.nodes) > FIRST_NODES:
            node._failed(attempt, "it crashed")
        else:
            finish(node, attempt)

    monkeypatch.setattr(FakeNode, "_done", finish_or_crash)
    night = simulate(Scenario(machines=0, hours=3, budget=50))
    end = night.fleet.renter.ledger.end
    assert max(rented for _, rented, _, _ in night.polls) > 2, night.fleet.renter.waits
    assert end.cause is RentalEndCause.LEARNING_BROKEN
    assert "it crashed" in end.reason
    assert night.fleet.bill() < 10
