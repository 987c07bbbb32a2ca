"""A restored cluster assumes that its machines kept running, and leaves them alone."""

import pytest

from managers.rental.restored_ledger import build_restored_ledger
from managers.rental.spending_history import SpendingHistory
from tests.unit.managers.rental.ledger_records import NOW, build_ledger, build_rental, list_phases


@pytest.mark.parametrize(
    ("spent", "hours", "recorded", "total"), [(2, 4, 0, 4), (2, 100, 0, 10), (10, 100, 0, 10.5), (2, 4, 7, 7)]
)
def test_machines_are_charged_until_the_restore_or_until_they_must_have_ended(spent, hours, recorded, total):
    now = NOW + 3600 * hours
    spending = SpendingHistory(ledgers={"0123abcd": recorded})
    restored = build_restored_ledger(build_ledger(build_rental(), past_dollars=spent), spending, "f" * 32, now)
    assert restored.spent_dollars == pytest.approx(total)
    assert (list_phases(restored), restored.charged_at, restored.end_all_at) == ([], now, now)


def test_without_a_ledger_the_largest_recorded_spending_continues():
    spending = SpendingHistory(ledgers={"aaaaaaaa": 1, "bbbbbbbb": 6})
    restored = build_restored_ledger(None, spending, "f" * 32, NOW)
    assert (restored.cluster, restored.spent_dollars) == ("bbbbbbbb", 6)
