"""The registry of conditions: transitions, their times, and records from later releases."""

from managers.runtime.condition import Condition, ConditionRegistry, ConditionType, Severity

DOWN = Condition(type=ConditionType.NODE_DOWN, message="b is down", remedy="restart it", node="b")


def replay(*polls):
    """Refresh a registry at 1, 2, ... s with the conditions of each poll; the registry and its transitions."""
    times, remaining, transitions = iter(range(1, 100)), iter(polls), []
    registry = ConditionRegistry(lambda: float(next(times)))
    registry.add_source(lambda: next(remaining))
    registry.add_listener(transitions.append)
    for _ in polls:
        registry.refresh()
    return registry, [(change.at, change.is_active, change.condition.since) for change in transitions]


def test_a_condition_begins_and_ends_once_however_its_wording_changes():
    reworded = DOWN.model_copy(update={"message": "b is still down", "reason": "Refused"})
    assert replay([], [DOWN], [reworded], [], [DOWN])[1] == [(2, True, 2), (4, False, 2), (5, True, 5)]


def test_a_change_of_severity_is_a_transition_that_keeps_the_start_time():
    critical = DOWN.model_copy(update={"severity": Severity.CRITICAL})
    registry, transitions = replay([DOWN], [DOWN, critical])
    assert transitions == [(1, True, 1), (2, True, 1)]
    assert [condition.severity for condition in registry.active] == [Severity.CRITICAL]


def test_a_condition_of_a_later_release_is_readable():
    condition = Condition.model_validate_json('{"type": "Novel", "message": "a\\nb", "more": 1}')
    assert (condition.type, condition.message) == (ConditionType.UNKNOWN, "a b")


def test_a_derived_condition_is_active_but_is_no_input_of_the_next_status():
    registry = ConditionRegistry(lambda: 1.0)
    registry.set_derived([Condition(type=ConditionType.HALTED, message="halted")])
    assert [condition.since for condition in registry.active] == [1.0]
    assert registry.observed == ()
    registry.set_derived([])
    assert registry.active == ()
