"""PeerRateLimiter: limits the rate of requests, for each peer and for all together."""

from dataclasses import dataclass
from functools import lru_cache

from managers.runtime.token_bucket import TokenBucket
from p2p.transport.request_source import rate_limit_key

SITES_MAX = 1024  # most peers that are remembered; the least recent caller is forgotten first


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A limit: `burst` requests at once, then `per_s` per second."""

    burst: float
    per_s: float


class PeerRateLimiter:
    """Counts requests by the peer's address or network (`rate_limit_key`); `now` is monotonic seconds."""

    def __init__(self, site: RateLimit, total: RateLimit) -> None:
        self._total = TokenBucket(total.per_s, total.burst)
        self._get_site_bucket = lru_cache(SITES_MAX)(lambda _site: TokenBucket(site.per_s, site.burst))

    def try_acquire(self, address: str, now: float) -> bool:
        """Count a request, and return whether the peer may send it now."""
        return self._get_site_bucket(rate_limit_key(address)).try_acquire(now) and self._total.try_acquire(now)
