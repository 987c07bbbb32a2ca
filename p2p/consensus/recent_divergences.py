"""Reports nodes whose replicated state had diverged, for a while after they were brought up to date."""

import logging
import time

from p2p.consensus.raft.effects import DivergenceKind

REPORTED_S = 60.0
REASONS = {
    DivergenceKind.FORGOT: (
        "its data folder was restored from an old backup, or has lost its log; the other voters are sending it "
        "the missing data"
    ),
    DivergenceKind.OVERRULED: (
        "its state diverged from the other voters' and was replaced with theirs; either a voter's data folder "
        "was restored from an old backup, or this machine has faulty memory"
    ),
}

logger = logging.getLogger(__name__)


class RecentDivergences:
    """The diverged nodes that one node knows of, possibly including itself."""

    def __init__(self) -> None:
        self._noticed: dict[str, tuple[float, DivergenceKind]] = {}  # when it was noticed last, by node

    def record(self, node: str, kind: DivergenceKind) -> None:
        """Report a node from now on; logged once."""
        if node not in self.reasons:
            logger.warning("%s: %s", node, REASONS[kind])
        self._noticed[node] = time.monotonic(), kind

    @property
    def reasons(self) -> dict[str, str]:
        """What was wrong with each node that is still reported."""
        since = time.monotonic() - REPORTED_S
        return {node: REASONS[kind] for node, (at, kind) in self._noticed.items() if at >= since}
