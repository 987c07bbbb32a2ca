"""UnreliableMemberTracker: members that the leader cannot currently rely on, based on its own observations.

Such nodes do not start jobs (job_reaper.py), submit results that fail verification (gauntlet_verifier.py), have
trained nets that no node can fetch, or send games that do not match their net.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from time import monotonic

from managers.audit.trust import Quarantine, node_that_trained_net
from managers.deciders.decision import Decision
from managers.deciders.scheduling.job_reaper import UnstartedJobReaper
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.runtime.live_settings import LiveSettings
from managers.state.cluster_state import ClusterState
from managers.state.commands import Drain


class UnreliableMemberTracker:
    """What a node knows of unreliable members while it leads; times are monotonic seconds."""

    def __init__(self, settings: LiveSettings, clock: Callable[[], float] = monotonic) -> None:
        self.quarantine = Quarantine()
        self._unstarted = UnstartedJobReaper(settings)
        self._clock = clock
        self._lost: Mapping[str, str] = {}
        self._stopped = set[str]()  # suspects that were drained; each is drained only once, since an admin may undo it

    @property
    def quarantined(self) -> Mapping[str, str]:
        """Members that may neither train nor evaluate for now, and why."""
        return {node: entry.reason for node, entry in self.quarantine.active_entries(self._clock()).items()}

    @property
    def quarantine_conditions(self) -> Iterator[Condition]:
        """The members whose results failed verification."""
        for node, entry in self.quarantine.active_entries(self._clock()).items():
            removal_advice = f"remove it if you do not trust its owner (ringrift nodes remove {node})"
            remedy = f"{entry.reason}. The node will not get training or gauntlet jobs for now; {removal_advice}"
            yield Condition(
                type=ConditionType.RESULTS_REJECTED,
                severity=Severity.CRITICAL,
                message=f"results from {node} failed verification",
                remedy=remedy,
                node=node,
            )

    def unfit_nodes(self, at: float) -> Mapping[str, str]:
        """Return the members that get no jobs for now, each with the reason."""
        return self._unstarted.penalized_nodes(at)

    def reclaim_unstarted(self, state: ClusterState, named: Collection[str], at: float) -> Decision:
        """Take back the jobs that did not start in time. `named` are those that their nodes' heartbeats list."""
        return self._unstarted.decide(state, named, at)

    def drain_suspects(self, state: ClusterState, suspects: Mapping[str, str]) -> Decision:
        """Quarantine and drain the members whose games were not played by the player that they name."""
        new_suspects = [node for node in suspects if node in state.members and node not in self._stopped]
        self._stopped = set(suspects)
        for node in new_suspects:
            self.quarantine.record_fault(node, f"its games failed verification: {suspects[node]}", self._clock())
        return Decision(tuple(Drain(node=node) for node in new_suspects if not state.members[node].draining))

    def quarantine_for_lost_nets(self, state: ClusterState, lost: Mapping[str, str], silent: Collection[str]) -> None:
        """Quarantine the members that still respond although a net that they trained is lost.

        `lost` maps games to the digests of their lost nets. `silent` names the members that do not respond.
        """
        for game, sha256 in lost.items() - self._lost.items():
            trainer = node_that_trained_net(state, game, sha256)
            if trainer in state.members and trainer not in silent:
                reason = f"the net {sha256[:16]}, which it reported having trained, is not on any node"
                self.quarantine.record_fault(trainer, reason, self._clock())
        self._lost = lost
