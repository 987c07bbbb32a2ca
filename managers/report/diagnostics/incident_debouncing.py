"""IncidentTracker: debounces conditions into incidents, which the history records and notifications report; pure.

A missing condition does not prove that a problem is over: this process may have just started, or the node that
reported the problem may be down. Such an incident stays open until its outcome is known.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Literal, NamedTuple

from managers.report.diagnostics.outages import RESTART_S, SUSPENDED_S
from managers.report.text_format import NAMES_MAX, add_period, as_sentence, join_names
from managers.runtime.condition import OUTAGE_TYPES, Condition, ConditionKey, ConditionType
from managers.runtime.duties import DutyStatus

DEBOUNCE_S = 5.0  # a condition must hold this long to open an incident, and be gone this long to close it
QUIET_START_S = 15.0  # no incident opens until this long after a starting or waking node has found its quorum
QUORUM_WAIT_S = 60.0  # this long after a start, a missing quorum is itself an incident
OUTAGES_KNOWN_S = 50.0  # an outage that persists is detected again within this time after a start
ALL_KNOWN_S = 150.0  # any other condition is detected again within this time after a start or a change of leader
STALE_S = 10.0  # for this long after a change of leader, conditions may still come from the previous status
CONFIRMED_MAX = 20_000

ChangeKind = Literal["raised", "resolved", "removed", "handed_over"]


@dataclass(frozen=True, slots=True)
class TrackerContext:
    """What the process that tracks incidents knows about its cluster. The defaults suit a process without one."""

    node: str = ""
    is_leader: bool = True
    has_quorum: bool = True
    members: Collection[str] | None = None
    unreachable: Collection[str] = ()
    duties: Collection[DutyStatus] = ()


class IncidentChange(NamedTuple):
    """An incident was opened, changed its severity, or was closed."""

    change: ChangeKind
    condition: Condition


class IncidentTracker:
    """The open incidents of one process. Call `update` about once a second."""

    def __init__(self) -> None:
        self.open: dict[ConditionKey, Condition] = {}
        self.observer = TrackerContext()
        self._now = -math.inf
        self._awake_since = -math.inf
        self._role_since = -math.inf  # when this process last woke up, or gained or lost the leadership
        self._quiet_until = math.inf
        self._first_seen: dict[ConditionKey, float] = {}
        self._last_seen: dict[ConditionKey, float] = {}
        # The conditions that were seen since `_role_since`, as an ordered set. This process is able to detect them,
        # so their absence proves that they have ended.
        self._confirmed: dict[ConditionKey, None] = {}

    def update(self, now: float, conditions: Iterable[Condition], observer: TrackerContext) -> list[IncidentChange]:
        """Take the conditions that hold now, and return what has changed."""
        self._advance_time(now, observer)

        # Open an incident for each condition that has lasted.
        changes = []
        for key, condition in {condition.key: condition for condition in conditions}.items():
            self._last_seen[key] = now
            if now - self._role_since >= STALE_S:
                self._confirmed[key] = None
            first_seen_at = self._first_seen.setdefault(key, now)
            if now - first_seen_at >= DEBOUNCE_S and not self._is_in_grace_period(condition):
                if key not in self.open or self.open[key].severity is not condition.severity:
                    changes.append(IncidentChange("raised", condition))
                self.open[key] = condition

        # Forget conditions that have stayed away, and close the incidents whose outcome is known.
        for key in [key for key, seen_at in self._last_seen.items() if now - seen_at >= DEBOUNCE_S]:
            del self._first_seen[key], self._last_seen[key]
        for key in list(self.open):
            outcome = self.resolution(key)
            if outcome is not None:
                changes.append(IncidentChange(outcome, self.open.pop(key)))
        return changes

    def active_duration_s(self, key: ConditionKey) -> float:
        """Return how long a condition has held while this process was awake, or 0 if it does not hold now."""
        return self._now - self._first_seen[key] if self._last_seen.get(key) == self._now else 0.0

    def resolution(self, key: ConditionKey) -> ChangeKind | None:
        """Return how an incident has ended, or None if it persists or this process cannot tell yet."""
        condition_type, node, _game, _subject = key
        observer = self.observer
        if key in self._last_seen or node in observer.unreachable:
            return None
        if node and observer.members is not None and node not in observer.members:
            return "removed"
        if condition_type in {ConditionType.QUORUM_AT_RISK, ConditionType.QUORUM_LOST} and not observer.has_quorum:
            return None
        return "resolved" if key in self._confirmed else self._inherited_resolution(key)

    def _inherited_resolution(self, key: ConditionKey) -> ChangeKind | None:
        """Decide the outcome of an incident that only an earlier run or another leader has seen."""
        condition_type, node, game, subject = key
        observer = self.observer
        own_duties = observer.duties if node in {"", observer.node} else ()
        for duty in own_duties:
            # The duty's deadline has restarted, so only a success proves that the problem is over.
            if (duty.name, duty.game) == (subject, game) and duty.state != "idle":
                return "resolved" if (duty.last_success_at or 0.0) >= self._role_since - STALE_S else None

        # Other problems are over if they were not detected again in time.
        if condition_type in OUTAGE_TYPES or node == observer.node:
            detection_s = OUTAGES_KNOWN_S if condition_type in OUTAGE_TYPES else ALL_KNOWN_S
            return "resolved" if self._now - self._awake_since >= detection_s else None
        if self._now - self._role_since < ALL_KNOWN_S or not observer.has_quorum:
            return None
        return "resolved" if observer.is_leader else "handed_over"

    def _is_in_grace_period(self, condition: Condition) -> bool:
        is_overdue = condition.type is ConditionType.QUORUM_LOST and self._now - self._awake_since >= QUORUM_WAIT_S
        return self._now < self._quiet_until and not is_overdue

    def _advance_time(self, now: float, observer: TrackerContext) -> None:
        """Advance the clock, and discard the observations that a sleep or a change of role has made invalid."""
        has_slept = abs(now - self._now) > SUSPENDED_S  # or the clock was corrected
        if has_slept:
            self._awake_since = now
            self._quiet_until = now + RESTART_S
            self._first_seen = {}
            self._last_seen = {}
        if has_slept or observer.is_leader != self.observer.is_leader:
            self._role_since = now
            self._confirmed = {}
        while len(self._confirmed) > CONFIRMED_MAX:
            del self._confirmed[next(iter(self._confirmed))]
        if observer.has_quorum and not has_slept:
            self._quiet_until = min(self._quiet_until, now + QUIET_START_S)
        self._now = now
        self.observer = observer


def _describe_condition(condition: Condition) -> str:
    """Turn the message of a condition into a sentence that names its node."""
    return add_period(condition.message_with_node) if condition.node else as_sentence(condition.message)


def describe_opened_incidents(conditions: Sequence[Condition]) -> str:
    """Describe new incidents of one type in one text, with the remedy of the first."""
    first = conditions[0]
    if first.type is ConditionType.NODE_DOWN and len(conditions) > 1:
        text = f"{len(conditions):,} machines are down: {join_names([condition.node for condition in conditions])}."
    else:
        text = _summarize_conditions(conditions, with_details=True)
    return f"{text} {as_sentence(first.remedy)}".strip()


def describe_closed_incidents(change: ChangeKind, conditions: Sequence[Condition]) -> str:
    """Describe in one text the incidents of one type that have ended in the same way."""
    nodes = list(dict.fromkeys(condition.node for condition in conditions))
    subject = f"{join_names(nodes)} {'is' if len(nodes) == 1 else 'are'}"
    if change == "handed_over":
        return f"Now tracked by the leader: {_summarize_conditions(conditions)}"
    if change == "removed":
        return f"Resolved: {subject} no longer in the cluster."
    if conditions[0].type is ConditionType.NODE_DOWN:
        return f"Resolved: {subject} back after being down."
    if conditions[0].type is ConditionType.GPU_TIME_WASTED:  # its last figure would read as the present one
        return "Resolved: Paid GPU time was being wasted."
    if conditions[0].type is ConditionType.DISK_FILLING:  # it may still be filling, but more slowly
        return f"Resolved: {subject} no longer about to run out of disk space."
    return f"Resolved: {_summarize_conditions(conditions)}"


def summarize_changes(changes: Iterable[IncidentChange]) -> list[tuple[ChangeKind, str]]:
    """Write one text for each combination of a kind of change and a type of condition."""
    groups: dict[tuple[ChangeKind, ConditionType], list[Condition]] = {}
    for change, condition in changes:
        groups.setdefault((change, condition.type), []).append(condition)
    return [
        (change, describe_opened_incidents(group) if change == "raised" else describe_closed_incidents(change, group))
        for (change, _), group in groups.items()
    ]


def _summarize_conditions(conditions: Sequence[Condition], *, with_details: bool = False) -> str:
    shown = conditions if len(conditions) <= NAMES_MAX else conditions[:1]
    texts = [
        f"{_describe_condition(condition)} {as_sentence(condition.detail) if with_details else ''}"
        for condition in shown
    ]
    if len(shown) < len(conditions):
        texts.append(f"There are {len(conditions) - 1:,} similar problems.")
    return " ".join(text.strip() for text in texts)
