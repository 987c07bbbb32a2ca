"""Exponential backoff for retry delays and penalties. Callers add their own jitter."""

from math import inf

DOUBLINGS_MAX = 64  # reaches any limit; far more would overflow a float


def backoff_s(first_s: float, doublings: int, max_s: float = inf) -> float:
    """`first_s` doubled `doublings` times, up to `max_s`."""
    return min(first_s * 2.0 ** min(doublings, DOUBLINGS_MAX), max_s)
