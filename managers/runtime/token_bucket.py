"""TokenBucket: a budget that refills at a constant rate. Pure."""


class TokenBucket:
    """A bucket that starts full and may go into debt, because some costs are only known afterwards."""

    def __init__(self, per_s: float, burst: float) -> None:
        self.per_s = per_s
        self._burst = burst
        self._tokens = burst
        self._refilled_at = 0.0

    def fill_fraction(self, now: float) -> float:
        """Return how full the bucket is, from 0 to 1."""
        self.spend(0.0, now)
        return max(0.0, self._tokens / self._burst)

    def try_acquire(self, now: float) -> bool:
        """Take one token. Return False if none is left."""
        self.spend(0.0, now)
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True

    def spend(self, tokens: float, now: float) -> None:
        """Take tokens, whether or not there are enough."""
        refill = self.per_s * max(0.0, now - self._refilled_at)
        self._tokens = min(self._burst, self._tokens + refill) - tokens
        self._refilled_at = now
