"""The upgrade soak finds lost and changed events."""

from tests.soak.upgrade import faults

BEFORE = {"7.0": {"type": "MODEL_PROMOTED", "payload": {"reason": "by hand"}}}
HALTED = {"9.0": {"type": "LOOP_HALTED", "payload": {"reason": "halt 1"}}}


def test_an_acknowledged_halt_must_be_there():
    assert list(faults("a", ["halt 1"], BEFORE, {**BEFORE, **HALTED})) == []
    assert list(faults("a", ["halt 1", "halt 2"], BEFORE, {**BEFORE, **HALTED})) == ["a has lost halt 2"]


def test_an_earlier_event_must_be_unchanged():
    changed = {"7.0": {"type": "MODEL_PROMOTED", "payload": {"reason": "by the gate"}}}
    assert len(list(faults("a", [], BEFORE, changed))) == 1
    assert len(list(faults("a", [], BEFORE, {}))) == 1


def test_a_newer_node_may_tell_more_of_an_event():
    more = {"7.0": {**BEFORE["7.0"], "text": "a new champion"}}
    assert list(faults("a", [], BEFORE, more)) == list(faults("a", [], more, BEFORE)) == []
