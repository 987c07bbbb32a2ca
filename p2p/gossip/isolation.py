"""Detects that this node itself is cut off, so that it does not declare all others dead.

A node counts as isolated if it loses more than a third of all members during one suspicion timeout, or more than a
third of its neighbours and itself. Then it declares no member dead for `GossipProfile.isolation_s`, but accepts such verdicts
from members that still reach it. After that it declares members dead again, because a cluster may really lose that many
at once. Back in contact, it first waits for one suspicion timeout, to receive the refutations that it has missed.
"""

from collections import deque

from p2p.gossip.links import GossipLinks


class IsolationDetector:
    """Decides whether this node is isolated, and whether it may declare members dead."""

    def __init__(self, links: GossipLinks) -> None:
        self._links, self._view, self._timers = links, links.view, links.timers
        self._deaths: deque[float] = deque()  # when members died; only the latest matter
        self._since: float | None = None
        self._grace_until = 0.0
        self.heard_at = self._timers.now  # when the latest frame came from anybody
        self.presumed_dead: dict[str, None] = {}  # members that this node declared dead while isolated

    @property
    def is_isolated(self) -> bool:
        """Whether this node is isolated, as of the latest `check`."""
        return self._since is not None

    def update_status(self) -> bool:
        """Decide again whether this node is isolated; return whether that has changed."""
        now, present, near = self._timers.now, len(self._view.rings), self._links.neighbours
        suspicion_s = self._links.profile.suspicion_timeout_s(present)
        while self._deaths and self._deaths[0] < now - suspicion_s:
            self._deaths.popleft()
        lost = len(self._view.suspicions) + len(self._deaths)
        lost_near = sum(it in self._view.suspicions for it in near)
        alone = bool(self.presumed_dead) or (present > 1 and not near)
        isolated = alone or 3 * lost > present + len(self._deaths) or 3 * lost_near > len(near) + 1
        if isolated is self.is_isolated:
            return False
        if self._since is not None and now - self._since > suspicion_s:
            self._grace_until = now + suspicion_s
        self._since = now if isolated else None
        return True

    @property
    def can_declare_dead(self) -> bool:
        """Whether this node may declare members dead because of its own probes."""
        if self._since is None:
            return self._timers.now >= self._grace_until
        return self._timers.now - self._since >= self._links.profile.isolation_s

    def record_death(self, node: str, suspected_at: float) -> bool:
        """Record that a suspicion has run out; return whether the member counts as dead.

        False if this node has received no frame since the suspicion began: then the member is only presumed dead.
        """
        self._deaths.append(self._timers.now)
        if self.heard_at >= suspected_at:
            return True
        self.presumed_dead[node] = None
        return False
