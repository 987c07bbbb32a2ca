"""A budget that refills up to its size, and may go into debt."""

from managers.runtime.token_bucket import TokenBucket


def test_a_debt_is_repaid_before_the_bucket_fills_again():
    bucket = TokenBucket(per_s=2, burst=20)
    bucket.spend(30, now=100)
    assert [bucket.fill_fraction(now) for now in (100, 105, 110, 110, 900)] == [0, 0, 0.5, 0.5, 1]


def test_single_tokens_are_granted_at_the_rate_after_a_burst():
    bucket = TokenBucket(per_s=0.25, burst=2)
    assert [second for second in range(100, 110) if bucket.try_acquire(second)] == [100, 101, 104, 108]
