"""Quarantine: members whose results failed verification. The leader remembers them for a while.

In the meantime they get no training or testing jobs (trust.py), and `/advice` names them. A new leader starts without
this list and rebuilds it through the same checks.
"""

import logging
from collections.abc import Mapping
from dataclasses import dataclass

from ringrift_core.backoff import backoff_s

QUARANTINE_S = 6 * 3600.0  # after the latest fault; each further one in this time doubles it
QUARANTINE_MAX_S = 32 * QUARANTINE_S

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class QuarantineEntry:
    """What a member has done, how often, and until when it is remembered."""

    reason: str
    count: int
    until: float


class Quarantine:
    """Doubted members by name; times are monotonic seconds."""

    def __init__(self) -> None:
        self._known: dict[str, QuarantineEntry] = {}

    def record_fault(self, node: str, reason: str, now: float) -> None:
        """Remember a fault of a member."""
        known = self.active_entries(now).get(node)
        count = 1 if known is None else known.count + 1
        self._known = {
            **self._known,
            node: QuarantineEntry(reason, count, now + backoff_s(QUARANTINE_S, count - 1, QUARANTINE_MAX_S)),
        }
        logger.error("%s is not trusted with training and gauntlets for now: %s", node, reason)

    def active_entries(self, now: float) -> Mapping[str, QuarantineEntry]:
        """The members that are doubted now."""
        return {node: it for node, it in self._known.items() if it.until > now}
