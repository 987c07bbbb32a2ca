"""Reports nodes whose replicated state had diverged, for a while after they were brought up to date."""

import logging
import time
from collections.abc import Iterator

from managers.runtime.condition import Condition, ConditionType
from p2p.consensus.raft.effects import DivergenceKind

REPORTED_S = 60.0  # how long a divergence is reported
REASONS = {
    DivergenceKind.FORGOT: (
        "its data folder was restored from an old backup, or has lost its log; the other voters are sending it "
        "the missing data"
    ),
    DivergenceKind.OVERRULED: (
        "its state diverged from the other voters' and was replaced with theirs; either a voter's data folder "
        "was restored from an old backup, or this machine has faulty memory"
    ),
    DivergenceKind.REFUSED_TRUNCATION: "its leader told it to delete log entries that it had applied, and it refused",
}

logger = logging.getLogger(__name__)


class RecentDivergences:
    """The diverged nodes that one node knows of, possibly including itself."""

    def __init__(self) -> None:
        self._noticed: dict[str, tuple[float, DivergenceKind]] = {}  # when it was noticed last, by node

    def record(self, node: str, kind: DivergenceKind) -> None:
        """Record that a node has diverged, and log it unless it is already being reported."""
        if self._recent_kinds().get(node) is not kind:
            logger.warning("%s: %s", node, REASONS[kind])
        self._noticed[node] = time.monotonic(), kind

    @property
    def reasons(self) -> dict[str, str]:
        """What was wrong with each node that was brought up to date, and is still reported."""
        kinds = self._recent_kinds().items()
        return {node: REASONS[kind] for node, kind in kinds if kind is not DivergenceKind.REFUSED_TRUNCATION}

    def conditions(self, node: str) -> Iterator[Condition]:
        """Yield a condition if `node` and its leader have recently disagreed about commands that it had applied."""
        kind = self._recent_kinds().get(node)
        if kind is DivergenceKind.REFUSED_TRUNCATION:
            reason = "TruncationRefused"
            remedy = "restart the leader, and check its disk and memory"
        elif kind is DivergenceKind.OVERRULED:
            reason = "Replaced"
            remedy = "check that your latest settings and promotions are still in effect"
        else:
            return
        yield Condition(
            type=ConditionType.STATE_DIVERGED, reason=reason, message=REASONS[kind], remedy=remedy, node=node
        )

    def _recent_kinds(self) -> dict[str, DivergenceKind]:
        since = time.monotonic() - REPORTED_S
        return {node: kind for node, (noticed_at, kind) in self._noticed.items() if noticed_at >= since}
