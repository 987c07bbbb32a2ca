"""Each peer has a limit, and all share another."""

from p2p.transport.server import rate_limiter
from p2p.transport.server.rate_limiter import PeerRateLimiter, RateLimit


def test_the_least_recent_peer_is_forgotten_but_the_total_still_holds(monkeypatch):
    monkeypatch.setattr(rate_limiter, "SITES_MAX", 2)
    limiter = PeerRateLimiter(RateLimit(1, 1), RateLimit(4, 1))
    assert [peer for peer in "abacabd" if limiter.try_acquire(peer, 0)] == list("abcb")
