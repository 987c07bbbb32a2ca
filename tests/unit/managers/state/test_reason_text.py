"""Reasons are reworded on their way out of the state, never in it."""

import pytest

from managers.state.reason_text import reason_text


@pytest.mark.parametrize(
    ("stored", "shown"),
    [
        ("the node began anew", "the node was restarted"),
        ("gpu-1 is no member", "gpu-1 is not a member of the cluster"),
        ("there is no job training-7", "unknown job training-7"),
        ("training-7 was assigned anew: fence 9, not 8", "training-7 was reassigned: fence 9, not 8"),
        ("a rollback leads to another net", "cannot roll back to the current champion"),
        ("b cannot be a voter: it listens to no other voter", "b cannot be a voter: it has no Raft address"),
        (r"halted already by a \1 b", r"already halted by a \1 b"),
    ],
)
def test_a_stored_reason_is_reworded(stored, shown):
    assert reason_text(stored) == shown


@pytest.mark.parametrize("reason", ["", "out of memory: the node began anew", "the node began anew, they said"])
def test_other_reasons_stay_as_they_are(reason):
    assert reason_text(reason) == reason
