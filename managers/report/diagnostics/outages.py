"""Detects nodes that are down, a quorum that is at risk or lost, and a cluster in which nobody computes; pure.

An expected absence has the severity INFO: it is recorded, but alerts nobody (docs/guide/notifications.md).
"""

import math
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache

from managers.report.text_format import join_names
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.cluster_state import ClusterState
from managers.state.records.members import MEMBERS_MAX, Member, NodeTrustOrigin

DOWN_AFTER_S = 10.0  # without contact; a live node refutes a suspicion sooner
RESTART_S = 300.0  # for a node that was stopped cleanly, or that starts together with this one, to come back
STARTUP_S = 30.0  # for the nodes of a starting cluster to find each other
SUSPENDED_S = 30.0  # a longer pause between two updates means that this machine was asleep
MASS_FAILURE_MIN = 3  # fewer lost spot machines are normal, even in a small cluster


class AbsenceReason(StrEnum):
    """Why a node is down; the `reason` of its condition."""

    UNREACHABLE = "Unreachable"
    RESTARTING = "Restarting"
    PLANNED = "Planned"
    PREEMPTED = "Preempted"


@dataclass(frozen=True, slots=True)
class MemberReachability:
    """What one node knows about the members at one moment."""

    state: ClusterState
    reachable: Collection[str] = ()
    unreachable: Collection[str] = ()  # just after a start, a member may be in neither
    stopped: Collection[str] = ()  # announced their shutdown
    paused: Collection[str] = ()  # by their owners, or because the provider is reclaiming the machine
    unschedulable: Mapping[str, str] = field(default_factory=dict)  # why, by node
    disconnected_voters: Collection[str] = ()  # without a Raft connection to this node


class OutageDetector:
    """Call `update` about once a second."""

    def __init__(self) -> None:
        self._updated_at = self._awake_since = self._restarting_at = -math.inf
        self._contacts_valid_at = -math.inf  # after a sleep, gossip needs time to notice who is gone
        self._lost_at: dict[str, float] = {}
        self._contacted: set[str] = set()

    @property
    def is_any_node_restarting(self) -> bool:
        """Whether a node is expected back soon or has only just returned, so other conditions may be side effects."""
        return self._updated_at - self._restarting_at < STARTUP_S

    def update(self, now: float, view: MemberReachability) -> list[Condition]:
        """The conditions that hold now."""
        if now - self._updated_at > SUSPENDED_S:
            self._contacts_valid_at = now if self._updated_at == -math.inf else now + STARTUP_S
            self._awake_since, self._lost_at, self._contacted = now, {}, set()
        self._updated_at = now
        members = view.state.members
        if now >= self._contacts_valid_at:
            self._contacted = {*self._contacted, *view.reachable} & members.keys()
        lost = {*view.unreachable, *view.disconnected_voters} & members.keys()
        self._lost_at = {node: self._lost_at.get(node, now) for node in sorted(lost)}
        absent = {
            node: self._classify_absence(members[node], view, now - lost_at)
            for node, lost_at in self._lost_at.items()
            if now - lost_at >= DOWN_AFTER_S
        }
        absent = _escalate_mass_failure(view.state, absent)
        if AbsenceReason.RESTARTING in absent.values():
            self._restarting_at = now
        down = {node: absence for node, absence in absent.items() if node in view.unreachable}
        conditions = [*_check_quorum(view.state, absent)]
        if now - self._awake_since >= STARTUP_S:
            conditions += _detect_no_workers(view, down)
        return conditions + [
            _node_down_condition(node, absence)
            for node, absence in down.items()
            if not (absence is AbsenceReason.PLANNED and members[node].is_rented)
        ]

    def _classify_absence(self, member: Member, view: MemberReachability, absent_s: float) -> AbsenceReason:
        node = member.node
        if member.draining or (node in view.paused and node not in view.state.acting_voters):
            return AbsenceReason.PLANNED
        if _is_ephemeral(member) and node in view.stopped:
            return AbsenceReason.PLANNED
        if absent_s < RESTART_S and (node in view.stopped or node not in self._contacted):
            return AbsenceReason.RESTARTING
        return AbsenceReason.PREEMPTED if _is_ephemeral(member) else AbsenceReason.UNREACHABLE


def _is_ephemeral(member: Member) -> bool:
    return member.spot or member.is_guest


def _escalate_mass_failure(state: ClusterState, absent: dict[str, AbsenceReason]) -> dict[str, AbsenceReason]:
    """Spot machines come and go, but not half of them at once."""
    preempted = [node for node, absence in absent.items() if absence is AbsenceReason.PREEMPTED]
    if len(preempted) < MASS_FAILURE_MIN or 2 * len(preempted) < sum(map(_is_ephemeral, state.members.values())):
        return absent
    return absent | dict.fromkeys(preempted, AbsenceReason.UNREACHABLE)


@lru_cache(maxsize=MEMBERS_MAX)
def _node_down_condition(node: str, absence: AbsenceReason) -> Condition:
    remedy = {
        AbsenceReason.UNREACHABLE: "Check the machine and its network and restart the node, or remove the node with "
        "`ringrift-p2p nodes remove`.",
        AbsenceReason.RESTARTING: "It was stopped or has not started yet. Start it, unless it is already restarting.",
        AbsenceReason.PLANNED: "It was taken out of service, so no action is needed.",
        AbsenceReason.PREEMPTED: "It is a spot or guest machine, and its jobs move to other machines.",
    }[absence]
    return Condition(
        type=ConditionType.NODE_DOWN,
        reason=absence.value,
        severity=Severity.WARNING if absence is AbsenceReason.UNREACHABLE else Severity.INFO,
        message=f"{node} is down.",
        remedy=remedy,
        node=node,
    )


def _check_quorum(state: ClusterState, absent: Mapping[str, AbsenceReason]) -> Iterator[Condition]:
    voters = state.acting_voters
    missing = [node for node in voters if node in absent]
    responding = len(voters) - len(missing)
    majority = len(voters) // 2 + 1
    if not missing or responding > majority:
        return
    count = f"{responding} of {len(voters)} voters responding"
    remedy = f"Restart {join_names(missing)}"
    if responding < majority:
        yield Condition(
            type=ConditionType.QUORUM_LOST,
            reason="VotersDown",
            severity=Severity.CRITICAL,
            message=f"No majority: {count}." if len(voters) > 1 else "No majority: the only voter is not responding.",
            detail="Selfplay continues, but no net can be promoted.",
            remedy=f"{remedy}, or fix the connection to this node.",
        )
        return
    is_expected = all(absent[node] in {AbsenceReason.PLANNED, AbsenceReason.RESTARTING} for node in missing)
    yield Condition(
        type=ConditionType.QUORUM_AT_RISK,
        reason="VotersDown",
        severity=Severity.INFO if is_expected else Severity.WARNING,
        message=f"The quorum is at risk: {count}.",
        detail="One more failure will stop training and promotions.",
        remedy=f"{remedy} before you stop any other voter.",
    )


def _detect_no_workers(view: MemberReachability, down: Mapping[str, AbsenceReason]) -> Iterator[Condition]:
    state = view.state
    failed = {}
    workers = [member for member in state.members.values() if member.cores]
    for member in workers:
        node = member.node
        if member.draining or node in view.paused or down.get(node) is AbsenceReason.PLANNED:
            continue
        if node not in down and node not in view.unschedulable:
            return
        failed[node] = "down" if node in down else view.unschedulable[node]
    if failed:
        reason = "WorkersFailed"
        severity = Severity.CRITICAL
        remedy = f"Check {join_names([f'{node} ({cause})' for node, cause in failed.items()])}."
    elif workers:
        reason = "Drained"
        severity = Severity.INFO
        remedy = "All workers are drained or paused. Run `ringrift-p2p nodes resume NODE`, or add a machine."
    elif state.invitations or NodeTrustOrigin.RENTED in state.former_members.values():
        reason = "NoGuests"
        severity = Severity.INFO
        remedy = "No rented or invited machine is connected. Wait for one to start, or add a machine."
    else:
        reason = "NoWorkers"
        severity = Severity.WARNING
        remedy = "All nodes only coordinate. Add a machine, or restart a node without node.disable_local_tasks."
    message = "No machine is accepting jobs."
    yield Condition(type=ConditionType.NO_COMPUTE, reason=reason, severity=severity, message=message, remedy=remedy)
