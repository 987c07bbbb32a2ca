"""MemberExpiryPolicy: forgets members that have been silent for days; one that returns later joins as a new member.

Voters are never forgotten: VoterPolicy first gives their place to another node. If none can take it, they may yet be
needed for a majority.
"""

from collections.abc import Mapping

from managers.deciders.decision import Decision
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.commands import RemoveMember
from ringrift_core.config.schema import Settings
from ringrift_core.units import HOUR_S


class MemberExpiryPolicy:
    """Decides which members are forgotten; only the leader uses it."""

    def __init__(self, settings: Settings) -> None:
        self._after_s = forget_after_s(settings, spot=False)
        self._spot_after_s = forget_after_s(settings, spot=True)

    def decide(self, state: ClusterState, now: float, silent_s: Mapping[str, float]) -> Decision:
        """Remove members that have long been silent, and invitations and view tokens that have expired.

        `silent_s` maps each member without heartbeats to the length of its silence (SilenceAccumulator).
        """
        tokens = state.invitations | state.view_tokens
        removals = [RemoveMember(node=name) for name, token in tokens.items() if token.expires_at <= now]
        for node, silence_s in silent_s.items():
            member = state.members.get(node)
            if member is None or node in state.voters:
                continue
            limit_s = self._spot_after_s if member.spot else self._after_s
            if 0 < limit_s <= silence_s:
                removals.append(RemoveMember(node=node))
        return Decision(tuple(removals))


def forget_after_s(settings: Settings, *, spot: bool) -> float:
    """Return the seconds of silence after which a member is forgotten, or 0 if it never is."""
    node = settings.node
    return HOUR_S * (node.forget_spot_after_hours if spot else node.forget_after_hours)


class SilenceAccumulator:
    """Adds up for how long each member has been silent, over changes of the leader and restarts of this node.

    Every node counts, so that the next leader need not begin at zero. Only the time in which this node ran counts: a
    cluster that was switched off for a month forgets no members.
    """

    def __init__(self, settings: LiveSettings, at: float, silent_s: Mapping[str, float]) -> None:
        """`silent_s` is what an earlier run of this node had counted; `at` is monotonic seconds."""
        self._settings = settings
        self._at = self._epoch_at = at
        self._epoch = -1
        self.silent_s = dict(silent_s)

    def update(self, silent_s: Mapping[str, float], epoch: int, at: float) -> None:
        """Keep counting for members that are silent now, as the leader of this `epoch` sees them; others start over."""
        passed_s = at - self._at
        self._at = at
        if epoch != self._epoch:
            self._epoch = epoch
            self._epoch_at = at
        totals_s = {
            node: max(silence_s, self.silent_s.get(node, 0.0) + passed_s) for node, silence_s in silent_s.items()
        }
        settle_s = 2 * self._settings.current.jobs.lease_seconds  # a new leader needs this long to learn who is silent
        self.silent_s = totals_s if at - self._epoch_at >= settle_s else {**self.silent_s, **totals_s}
