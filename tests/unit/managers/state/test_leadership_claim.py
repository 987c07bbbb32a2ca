"""Office: who decides, and from when on."""

from dataclasses import dataclass

import pytest

from managers.state import commands as asked
from managers.state.cluster_state import ClusterState
from managers.state.leadership_claim import LEASE_S, Leadership
from tests.support.builders.cluster_state import StateBuilder


@dataclass
class Led:
    """The consensus, as far as an office sees it."""

    cluster: StateBuilder
    leader_term: int | None = 0

    @property
    def state(self) -> ClusterState:
        return self.cluster.state


@pytest.fixture
def led() -> Led:
    cluster = StateBuilder()
    cluster.join("n1")
    cluster.join("n2")
    return Led(cluster)


def office(led: Led, node: str = "n1", session: int = 1) -> Leadership:
    return Leadership(led, node, session)  # type: ignore[arg-type]


def take(led: Led, node: str = "n1") -> None:
    wanted = office(led, node).claim_or_renew_command(led.cluster.now)
    assert wanted is not None
    led.cluster.do(wanted)


def test_a_won_election_is_no_office_before_its_taking_has_been_applied(led: Led):
    assert not office(led).is_leader
    take(led)
    assert office(led).epoch == led.state.epoch > 0
    assert office(led).claim_or_renew_command(led.cluster.now) is None


def test_nobody_wants_an_office_without_an_election(led: Led):
    led.leader_term = None
    assert office(led).claim_or_renew_command(led.cluster.now) is None


def test_a_lost_election_ends_the_office_at_once(led: Led):
    take(led)
    led.leader_term = None
    assert office(led).epoch is None


def test_a_second_election_needs_a_second_taking_and_what_was_decided_before_is_refused(led: Led):
    take(led)
    before = led.state.epoch
    led.leader_term = 7
    assert not office(led).is_leader
    take(led)
    assert office(led).epoch == led.state.epoch > before
    assert "the current epoch is" in led.cluster.expect_refusal(asked.Drain(node="n2"), epoch=before)


def test_another_node_or_another_life_does_not_hold_it(led: Led):
    take(led)
    assert not office(led, "n2").is_leader
    assert not office(led, session=2).is_leader


def test_an_office_is_renewed_in_time(led: Led):
    take(led)
    later = led.cluster.now + 0.6 * LEASE_S
    renewal = office(led).claim_or_renew_command(later)
    assert renewal is not None
    led.cluster.now = later
    epoch = led.state.epoch
    led.cluster.do(renewal)
    assert (led.state.epoch, office(led).claim_or_renew_command(later)) == (epoch, None)
