"""The settings in the state: compare-and-set, limits, exact values."""

import pytest

from managers.state.commands import ChangeSettings
from managers.state.records.settings import HISTORY_MAX, KEYS_MAX, VALUES_BYTES_MAX
from tests.support.builders.cluster_state import StateBuilder


def change(expected, **values):
    return ChangeSettings(expected=expected, values=values, by="admin", source="set")


def test_a_change_needs_the_current_revision_and_room():
    cluster = StateBuilder()
    cluster.do(change(0, seed=2))
    assert "at revision 1, not 0" in cluster.expect_refusal(change(0, seed=3))
    assert "exceed" in cluster.expect_refusal(change(1, text="x" * VALUES_BYTES_MAX))
    assert "exceed" in cluster.expect_refusal(change(1, **{f"k{number}": 1 for number in range(KEYS_MAX)}))


def test_values_keep_their_types_and_origins_beyond_the_history_and_a_snapshot():
    cluster, values = (
        StateBuilder(),
        {"a": True, "b": 1, "c": 1.0, "d": "1", "e": None, "f": ("x",), "g": (1 << 63) - 1},
    )
    cluster.do(change(0, **values))
    for revision in range(1, HISTORY_MAX + 1):
        cluster.do(change(revision, seed=revision))
    settings = cluster.machine.load(cluster.machine.dump(cluster.state)).settings
    assert repr(settings.select_values(values)) == repr(values)
    assert (len(settings.history), settings.find_revision(1), settings.origins["a"].revision) == (HISTORY_MAX, None, 1)


@pytest.mark.parametrize(
    ("values", "unset", "reverts"), [({"a": 1}, ("b",), True), ({"a": 1}, (), False), ({"a": 3}, ("b",), False)]
)
def test_a_revision_reverts_another_only_with_exactly_the_opposite_changes(values, unset, reverts):
    cluster = StateBuilder()
    cluster.do(change(0, a=1))
    cluster.do(change(1, a=2, b=5))
    cluster.do(change(2, **values).model_copy(update={"unset": unset}))
    _, second, third = cluster.state.settings.history
    assert third.reverts(second) is reverts
