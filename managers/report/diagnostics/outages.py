"""Detects nodes that are down, a quorum that is at risk or lost, and a cluster in which nobody computes; pure.

An expected absence has the severity INFO: it is recorded, but alerts nobody (docs/guide/monitoring.md).
"""

import math
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from functools import lru_cache

from managers.rental.ledger import Ledger
from managers.report.diagnostics.problems import RENTAL_ENDED, RENTAL_STARTING
from managers.report.summary.costs import END_TEXTS, find_end_cause, find_rental_stage
from managers.report.summary.records import RentalStage
from managers.report.text_format import join_names
from managers.runtime.condition import Condition, ConditionType, Severity
from managers.state.cluster_state import ClusterState
from managers.state.records.members import LEADER, MEMBERS_MAX, Member, NodeTrustOrigin

DOWN_AFTER_S = 10.0  # a node is down after this long without contact; a live node refutes a suspicion sooner
RESTART_S = 300.0  # a node that was stopped cleanly, or starts together with this one, gets this long to come back
STARTUP_S = 30.0  # the nodes of a starting cluster get this long to find each other
SUSPENDED_S = 30.0  # a longer pause between two updates means that this machine was asleep
MASS_FAILURE_MIN = 3  # losing fewer spot machines than this at once is normal, even in a small cluster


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
    unreachable: Collection[str] = ()  # just after a start, a member may be neither reachable nor unreachable
    stopped: Collection[str] = ()  # members that announced their shutdown
    paused: Collection[str] = ()  # members that their owners paused, or whose machines are being reclaimed
    unschedulable: Mapping[str, str] = field(default_factory=dict)  # why each node gets no jobs
    disconnected_voters: Collection[str] = ()  # the voters that have no Raft connection to this node
    ledger: Ledger | None = None
    voters: Collection[str] = ()  # the nodes that vote now; if this is empty, those of the state count


class OutageDetector:
    """Turns the reachability of the members into outage conditions. Call `update` about once a second."""

    def __init__(self) -> None:
        self._updated_at = -math.inf
        self._awake_since = -math.inf
        self._restarting_at = -math.inf
        self._contacts_valid_at = -math.inf  # after a sleep, gossip needs time to notice who is gone
        self._lost_at: dict[str, float] = {}
        self._contacted: set[str] = set()

    @property
    def is_any_node_restarting(self) -> bool:
        """Whether a node is expected back soon or has only just returned, so other conditions may be side effects."""
        return self._updated_at - self._restarting_at < STARTUP_S

    def update(self, now: float, view: MemberReachability) -> list[Condition]:
        """Record who is reachable, and return the conditions that hold now."""
        # After a start, a sleep or a correction of the clock, nothing is known about the others.
        if abs(now - self._updated_at) > SUSPENDED_S:
            self._contacts_valid_at = now if self._updated_at == -math.inf else now + STARTUP_S
            self._awake_since = now
            self._restarting_at = min(self._restarting_at, now)
            self._lost_at = {}
            self._contacted = set()
        self._updated_at = now

        # Find the members that have been out of contact for a while, and the likely reason.
        members = view.state.members
        if now >= self._contacts_valid_at:
            self._contacted = {*self._contacted, *view.reachable} & members.keys()
        lost_nodes = {*view.unreachable, *view.disconnected_voters} & members.keys()
        self._lost_at = {node: self._lost_at.get(node, now) for node in sorted(lost_nodes)}
        absences = {
            node: self._classify_absence(members[node], view, now - lost_at)
            for node, lost_at in self._lost_at.items()
            if now - lost_at >= DOWN_AFTER_S
        }
        absences = _escalate_mass_failure(view.state, absences)
        if AbsenceReason.RESTARTING in absences.values():
            self._restarting_at = now

        # A voter that has lost only its Raft connection counts against the quorum, but is not down.
        down = {node: absence for node, absence in absences.items() if node in view.unreachable}
        conditions = [*_check_quorum(view, absences)]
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
    """Treat preempted machines as unreachable if at least half of the spot and guest machines are gone at once."""
    preempted = [node for node, absence in absent.items() if absence is AbsenceReason.PREEMPTED]
    ephemeral_count = sum(map(_is_ephemeral, state.members.values()))
    if len(preempted) < MASS_FAILURE_MIN or 2 * len(preempted) < ephemeral_count:
        return absent
    return absent | dict.fromkeys(preempted, AbsenceReason.UNREACHABLE)


@lru_cache(maxsize=MEMBERS_MAX)
def _node_down_condition(node: str, absence: AbsenceReason) -> Condition:
    remedy = {
        AbsenceReason.UNREACHABLE: "Check the machine and its network and restart the node, or remove the node with "
        "`ringrift nodes remove`.",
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


def _check_quorum(view: MemberReachability, absent: Mapping[str, AbsenceReason]) -> Iterator[Condition]:
    voters = view.voters or view.state.acting_voters
    missing = [node for node in voters if node in absent]
    responding_count = len(voters) - len(missing)
    majority = len(voters) // 2 + 1
    if not missing or responding_count > majority:
        return

    count_text = f"{responding_count} of {len(voters)} voters responding"
    remedy = f"Restart {join_names(missing)}"
    leadership = view.state.roles.get(LEADER)
    planned = [node for node in view.state.voters if node not in voters]
    if responding_count < majority and planned and leadership is not None and missing == [leadership.node]:
        yield Condition(
            type=ConditionType.QUORUM_LOST,
            reason="FounderDown",
            severity=Severity.CRITICAL,
            message=f"No majority: the founder {leadership.node} stopped while the cluster was forming.",
            detail=f"It had not yet added {join_names(planned)} to the voters, so no other leader can be elected.",
            remedy=f"{remedy}. If it is lost for good, stop another node and run `ringrift voters recover` there.",
        )
        return
    if responding_count < majority:
        yield Condition(
            type=ConditionType.QUORUM_LOST,
            reason="VotersDown",
            severity=Severity.CRITICAL,
            message=f"No majority: {count_text}."
            if len(voters) > 1
            else "No majority: the only voter is not responding.",
            detail="Selfplay continues, but no net can be promoted.",
            remedy=f"{remedy}, or fix the connection to this node.",
        )
        return

    is_expected = all(absent[node] in {AbsenceReason.PLANNED, AbsenceReason.RESTARTING} for node in missing)
    yield Condition(
        type=ConditionType.QUORUM_AT_RISK,
        reason="VotersDown",
        severity=Severity.INFO if is_expected else Severity.WARNING,
        message=f"The quorum is at risk: {count_text}.",
        detail="One more failure will stop training and promotions.",
        remedy=f"{remedy} before you stop any other voter.",
    )


def _explain_rental_idleness(ledger: Ledger | None) -> Condition | None:
    """Return an informational NoCompute if rented machines are starting or renting has ended."""
    if ledger is not None and (cause := find_end_cause(ledger)):
        reason = RENTAL_ENDED
        message = "Training is waiting for a new budget."
        detail = END_TEXTS[cause]
    elif find_rental_stage(ledger) is RentalStage.STARTING:
        reason = RENTAL_STARTING
        message = "The rented machines are starting."
        detail = "Jobs begin as soon as the first one has joined."
    else:
        return None
    return Condition(
        type=ConditionType.NO_COMPUTE, reason=reason, severity=Severity.INFO, message=message, detail=detail
    )


def _detect_no_workers(view: MemberReachability, down: Mapping[str, AbsenceReason]) -> Iterator[Condition]:
    """Yield NoCompute, with the likeliest cause, unless some member accepts jobs."""
    state = view.state
    failure_causes = {}
    workers = [member for member in state.members.values() if member.cores]
    for member in workers:
        node = member.node
        if member.draining or node in view.paused or down.get(node) is AbsenceReason.PLANNED:
            continue
        if node not in down and node not in view.unschedulable:
            return
        failure_causes[node] = "down" if node in down else view.unschedulable[node]

    has_own_failures = any(not state.members[node].is_rented for node in failure_causes)
    if not has_own_failures and (idleness := _explain_rental_idleness(view.ledger)):
        yield idleness
        return

    if failure_causes:
        reason = "WorkersFailed"
        severity = Severity.CRITICAL
        remedy = f"Check {join_names([f'{node} ({cause})' for node, cause in failure_causes.items()])}."
    elif workers:
        reason = "Drained"
        severity = Severity.INFO
        remedy = "All workers are drained or paused. Run `ringrift nodes resume NODE`, or add a machine."
    elif state.invitations or NodeTrustOrigin.RENTED in state.former_members.values():
        reason = "NoGuests"
        severity = Severity.INFO
        remedy = "No rented or invited machine is connected. Wait for one to start, or add a machine."
    elif find_rental_stage(view.ledger) is RentalStage.WAITING:
        reason = "NoWorkers"
        severity = Severity.WARNING
        remedy = "No machine has been rented. Run `ringrift rent` to see why."
    else:
        reason = "NoWorkers"
        severity = Severity.WARNING
        remedy = "All nodes only coordinate. Add a machine, or restart a node without node.disable_local_tasks."
    message = "No machine is accepting jobs."
    yield Condition(type=ConditionType.NO_COMPUTE, reason=reason, severity=severity, message=message, remedy=remedy)
