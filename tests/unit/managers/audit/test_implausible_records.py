"""Which members have left values in the state that cannot be true."""

from managers.audit.implausible_records import find_implausible_outcomes, find_implausible_records
from managers.state.records.learners import SelfplayCount
from managers.state.records.tasks import SelfplayOutcome
from tests.support.builders.cluster_state import selfplay, selfplay_outcome
from tests.unit.managers.deciders.snapshots import (
    IMPLAUSIBLE_BYTES,
    make_ended_job,
    make_learner,
    make_member,
    make_state,
)


def test_only_present_members_are_blamed_for_their_hardware_and_counts():
    absurd = SelfplayCount(games=1 << 60, rows=1)
    learner = make_learner(data={"b": absurd, "gone": absurd})
    state = make_state(make_member(memory_bytes=IMPLAUSIBLE_BYTES), make_member("b"), make_member("c"), learner)
    assert find_implausible_records(state).keys() == {"a", "b"}


def test_only_present_members_are_blamed_for_their_outcomes():
    absurd = SelfplayOutcome(games=1 << 60, rows=1)
    outcomes = [("a", absurd), ("gone", absurd), ("b", selfplay_outcome()), ("b", None)]
    jobs = [make_ended_job(selfplay(), node, outcome=outcome) for node, outcome in outcomes]
    assert find_implausible_outcomes(make_state(make_member(), make_member("b"), *jobs)).keys() == {"a"}
