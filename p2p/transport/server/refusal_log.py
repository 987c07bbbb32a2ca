"""Logs refused requests, one line each, with a rate limit so that they cannot fill the disk.

There is one token bucket for each peer and one for all of them. Refusals that get no line are counted, and a later line
reports the count. Beyond PEERS_MAX peers, the one with the oldest refusal loses its bucket; its count is kept.
"""

import logging
from collections import Counter, OrderedDict
from collections.abc import Callable
from dataclasses import dataclass

from managers.runtime.token_bucket import TokenBucket
from p2p.auth.refusal import Refusal
from p2p.transport.request_source import rate_limit_key

PEER_BURST = 20.0  # lines at once
PEER_PER_S = 0.1
ALL_BURST = 200.0
ALL_PER_S = 1.0  # some 20 MB a day; the log files are rotated
PEERS_MAX = 1024
PATH_CHARS_MAX = 100
METHOD_CHARS_MAX = 16

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _PeerLogBudget:
    bucket: TokenBucket
    suppressed: int = 0


class RefusalLog:
    """Logs and counts refusals; `monotonic` gives seconds."""

    def __init__(self, monotonic: Callable[[], float], *, peers_max: int = PEERS_MAX) -> None:
        self._monotonic = monotonic
        self._peers_max = peers_max
        self._all = TokenBucket(ALL_PER_S, ALL_BURST)
        self._peers: OrderedDict[str, _PeerLogBudget] = OrderedDict()  # by peer, the latest at the end
        self._suppressed = 0  # unlogged refusals of peers that have lost their bucket
        self.counts: Counter[str] = Counter()  # all refusals, by code
        self.expected_codes = frozenset[str]()  # these refusals are logged as information instead of warnings

    def record(self, refusal: Refusal, method: str, target: str, address: str) -> None:
        """Log a refusal, or only count it if the rate limit is reached."""
        self.counts[refusal.code] += 1
        now = self._monotonic()
        site = rate_limit_key(address)
        peer = self._get_peer_budget(site)
        if not (peer.bucket.try_acquire(now) and self._all.try_acquire(now)):
            peer.suppressed += 1
            return

        path_text = ascii(target[:PATH_CHARS_MAX])
        ellipsis = "..." if len(target) > PATH_CHARS_MAX else ""
        request = f"{ascii(method[:METHOD_CHARS_MAX])[1:-1]} {path_text}{ellipsis}"
        suppressed_note = f" ({peer.suppressed} earlier ones were not logged)" if peer.suppressed else ""
        level = logging.INFO if refusal.code in self.expected_codes else logging.WARNING
        logger.log(level, "refused %d %s: %s from %s%s", refusal.status, refusal.code, request, site, suppressed_note)
        peer.suppressed = 0

    def flush(self) -> None:
        """Log the number of refusals that got no line. Call this periodically and at shutdown."""
        count = self.suppressed_count
        if count:
            self._suppressed = 0
            for peer in self._peers.values():
                peer.suppressed = 0
            logger.warning("refused %d more requests that were not logged individually", count)

    @property
    def suppressed_count(self) -> int:
        """The number of refusals that are in no log line yet."""
        return self._suppressed + sum(peer.suppressed for peer in self._peers.values())

    def _get_peer_budget(self, site: str) -> _PeerLogBudget:
        peer = self._peers.get(site)
        if peer is None:
            while len(self._peers) >= self._peers_max:
                _, oldest = self._peers.popitem(last=False)
                self._suppressed += oldest.suppressed
            peer = _PeerLogBudget(TokenBucket(PEER_PER_S, PEER_BURST))
            self._peers[site] = peer
        self._peers.move_to_end(site)
        return peer
