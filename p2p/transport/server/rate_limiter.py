"""PeerRateLimiter: limits the rate of requests, for each peer and for all together."""

from collections import OrderedDict
from dataclasses import dataclass

from p2p.transport.request_source import rate_limit_key
from p2p.transport.server.refusal_log import RateLimitBucket

SITES_MAX = 1024  # most peers that are remembered; the least recent caller is forgotten first


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A limit: `burst` requests at once, then `per_s` per second."""

    burst: float
    per_s: float

    def create_bucket(self, now: float) -> RateLimitBucket:
        """Return a full token bucket with this rate."""
        return RateLimitBucket(self.burst, self.per_s, left=self.burst, at_s=now)


class PeerRateLimiter:
    """Counts requests by the peer's address or network (`rate_limit_key`); `now` is monotonic seconds."""

    def __init__(self, site: RateLimit, total: RateLimit, now: float) -> None:
        self._site = site
        self._total = total.create_bucket(now)
        self._sites: OrderedDict[str, RateLimitBucket] = OrderedDict()

    def try_acquire(self, address: str, now: float) -> bool:
        """Count a request, and return whether the peer may send it now."""
        site = rate_limit_key(address)
        if site not in self._sites:
            while len(self._sites) >= SITES_MAX:
                self._sites.popitem(last=False)
            self._sites[site] = self._site.create_bucket(now)
        self._sites.move_to_end(site)
        return self._sites[site].try_acquire(now) and self._total.try_acquire(now)
