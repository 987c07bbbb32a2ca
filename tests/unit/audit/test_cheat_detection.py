"""Verdicts and early warnings from the counts of audits."""

import pytest

from ringrift_core.audit.cheat_detection import (
    FIRST_SAMPLES,
    AuditCounts,
    CheatingTest,
    CusumChart,
    LowCoverageDetector,
)


def test_counts_add_up_field_by_field():
    total = AuditCounts(targets=(1, 2), values=(3, 4), rows=7) + AuditCounts(targets=(10, 20), choices=(5, 6), rows=1)
    assert total == AuditCounts(targets=(11, 22), values=(3, 4), choices=(5, 6), rows=8)


def test_a_new_player_is_audited_more_often():
    assert AuditCounts(rows=FIRST_SAMPLES - 1).next_audit_share > AuditCounts(rows=FIRST_SAMPLES).next_audit_share


@pytest.mark.parametrize(("field", "text"), [("choices", "moves"), ("targets", "policy"), ("values", "probabilities")])
def test_the_three_tests_share_the_error_rate(field, text):
    """Each position doubles or halves the odds here, and a verdict needs 99 to 1."""
    test = CheatingTest(honest_share=1 / 3, cheating_share=2 / 3, alpha=0.03)
    assert not test.find_violation(AuditCounts(**{field: (0, 6)}))
    assert text in test.find_violation(AuditCounts(**{field: (0, 7)}))
    undecided = AuditCounts(**{field: (6, 0)})
    assert test.reset_if_proved_honest(undecided) == undecided
    assert test.reset_if_proved_honest(AuditCounts(**{field: (7, 0)}, rows=7)) == AuditCounts(rows=7)


def test_an_honest_past_does_not_delay_the_alarm():
    chart = CusumChart().with_sample(AuditCounts(values=(1000, 0)))
    chart = chart.with_sample(AuditCounts(values=(2, 17)))
    assert not chart.is_alarming
    assert chart.with_sample(AuditCounts(values=(0, 1))).is_alarming


def test_low_coverage_shows_after_many_games_and_ends_soon():
    detector = LowCoverageDetector().with_games(1000, 6000).with_games(99, 0)
    assert not detector.is_low
    assert detector.with_games(1, 0).is_low
    detector = detector.with_games(10_000, 0)
    assert detector.with_games(1, 6).is_low
    assert not detector.with_games(2, 12).is_low
