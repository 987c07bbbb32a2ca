"""Reports nodes whose replicated state had diverged, for a while after they were brought up to date."""

import logging
import time

from p2p.consensus.effects import Outdated

NAMED_S = 60.0
REASONS = {
    Outdated.FORGOT: (
        "its data folder was restored from an old backup, or has lost its log; the other voters are sending it "
        "the missing data"
    ),
    Outdated.OVERRULED: (
        "its state diverged from the other voters' and was replaced with theirs; either a voter's data folder "
        "was restored from an old backup, or this machine has faulty memory"
    ),
}

logger = logging.getLogger(__name__)


class OutdatedNodes:
    """The nodes of which one node knows, itself among them."""

    def __init__(self) -> None:
        self._found: dict[str, tuple[float, Outdated]] = {}  # when it was noticed last, by node

    def note(self, node: str, how: Outdated) -> None:
        """Name a node from now on; logged once."""
        if node not in self.reasons:
            logger.warning("%s: %s", node, REASONS[how])
        self._found[node] = time.monotonic(), how

    @property
    def reasons(self) -> dict[str, str]:
        """What was wrong with each node that is still named."""
        since = time.monotonic() - NAMED_S
        return {node: REASONS[how] for node, (at, how) in self._found.items() if at >= since}
