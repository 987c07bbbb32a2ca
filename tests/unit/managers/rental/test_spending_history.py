"""The total spending over time."""

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.spending_history import SpendingHistory, copy_spending_if_newer, read_spending, write_spending


@pytest.mark.parametrize(("at", "dollars"), [(99, None), (100, 2), (125, 3), (250, 6.5), (999, 7)])
def test_the_total_of_all_ledgers_is_interpolated_and_never_falls(at, dollars):
    history = SpendingHistory().record("a", 2, 100).record("a", 6, 200).record("a", 5, 220).record("b", 1, 300)
    assert history.dollars_at(at) == dollars


def test_a_record_that_begins_at_zero_covers_earlier_times_once_something_is_spent():
    history = SpendingHistory().record("a", 0, 100)
    assert history.dollars_at(100) is None
    assert history.record("a", 1, 200).dollars_at(50) == 0


def test_a_full_history_drops_the_point_that_lies_on_a_line(monkeypatch):
    monkeypatch.setattr("managers.rental.spending_history.POINTS_MAX", 4)
    history = SpendingHistory()
    for at, dollars in enumerate([0, 1, 5, 9, 10]):
        history = history.record("a", dollars, at)
    assert history.points == ((0, 0), (1, 1), (3, 9), (4, 10))


def test_a_copy_never_replaces_a_higher_spending(tmp_path):
    source = NodeFolder(tmp_path / "source")
    target = NodeFolder(tmp_path / "target")
    for dollars in (5, 3):
        write_spending(source, SpendingHistory().record("a", dollars, 100))
        copy_spending_if_newer(source, target)
        assert read_spending(target).total_dollars == 5
