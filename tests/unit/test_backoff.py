"""The one formula of all backoffs."""

from ringrift_core.backoff import backoff_s


def test_the_delay_doubles_up_to_its_limit():
    assert [backoff_s(0.5, doublings, 3.0) for doublings in range(5)] == [0.5, 1.0, 2.0, 3.0, 3.0]


def test_a_peer_that_fails_for_days_does_not_overflow_the_delay():
    assert backoff_s(1.0, 100_000, 60.0) == 60.0
