"""Decides which notification is due, by comparing the open incidents with what a receiver already knows; pure.

As in Alertmanager, the nodes share a notification log outside the replicated state, so a new sender neither repeats a
message nor forgets to resolve it, with or without a quorum.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Annotated, Literal, NamedTuple

from pydantic import Field

from managers.report.diagnostics.incident_debouncing import IncidentChange, IncidentTracker, summarize_changes
from managers.runtime.condition import Condition, Severity, sort_by_severity
from managers.state.printable_line import one_line
from managers.state.records.base import Name, StateRecord, Time

NOTIFY_AFTER_S = 45.0  # a condition must hold this long to be sent; the sender's group wait makes it about a minute
BURST = 4  # after this many messages about one type within WINDOW_S, further ones are THROTTLED_S apart
WINDOW_S = 6 * 3600.0
THROTTLED_S = 1800.0
TEXT_MAX = 2000  # characters; chat services refuse long messages
TOPICS_MAX = 500
# The log leaves these fields empty, because the message about a resolution does not repeat them.
UNLOGGED = {"detail": "", "remedy": ""}

NotificationKind = Literal["trouble", "champion", "experiment", "rental", "test"]
# Returns how long a condition must hold before it is sent, or None to never send it.
Delay = Callable[[Condition], float | None]


class NotificationLogEntry(StateRecord):
    """What a receiver knows about one topic: a type of condition, or the champion of a game."""

    at: Time = 0.0  # when two logs are merged, the entry with the later time is kept
    firing: tuple[Condition, ...] = ()  # the conditions that the receiver was told about and still considers open
    sent_at: tuple[Time, ...] = ()  # the times of the latest BURST messages


NotificationLog = Annotated[dict[Name, NotificationLogEntry], Field(max_length=TOPICS_MAX)]  # by topic


class Notification(NamedTuple):
    """A message, and the log entries that record its delivery."""

    kind: NotificationKind
    text: str
    entries: NotificationLog


def merge_notification_logs(own: NotificationLog, other: NotificationLog) -> NotificationLog:
    """Merge two logs, keeping the later entry of each topic."""
    return own | {topic: entry for topic, entry in other.items() if topic not in own or entry.at > own[topic].at}


def plan_notifications(now: float, tracker: IncidentTracker, log: NotificationLog, delay: Delay) -> list[Notification]:
    """Return the messages that are due, in order: one for all new incidents, then one for all resolved ones."""
    notifications = []
    raised = _find_unsent_incidents(now, tracker, log, delay)
    resolved = list(_find_resolved_incidents(now, tracker, log))
    for changes in (raised, resolved):
        if changes:
            unique_summaries = dict.fromkeys(summary for _, summary in summarize_changes(changes))
            text = one_line(" ".join(unique_summaries), TEXT_MAX)
            entries = _build_log_entries(now, log, changes)
            notifications.append(Notification("trouble", text, entries))
            log = log | entries
    return notifications


def _find_unsent_incidents(
    now: float, tracker: IncidentTracker, log: NotificationLog, delay: Delay
) -> list[IncidentChange]:
    """Return the incidents that the receiver does not know of, provided that at least one is due.

    Younger incidents join the message of a due one, because they often have the same cause.
    """
    sent_severities = {condition.key: condition.severity for entry in log.values() for condition in entry.firing}
    unsent = []
    is_due = False
    for key, condition in tracker.open.items():
        if condition.severity is Severity.INFO or sent_severities.get(key) in {condition.severity, Severity.CRITICAL}:
            continue
        delay_s = delay(condition)
        active_s = tracker.active_duration_s(key)
        if delay_s is not None and active_s and not _is_throttled(now, log.get(condition.type)):
            unsent.append(condition)
            is_due |= active_s >= delay_s
    return [IncidentChange("raised", condition) for condition in sort_by_severity(unsent)] if is_due else []


def _find_resolved_incidents(now: float, tracker: IncidentTracker, log: NotificationLog) -> Iterator[IncidentChange]:
    for entry in log.values():
        closed = []
        for condition in entry.firing:
            outcome = tracker.resolution(condition.key)
            if outcome is not None and outcome != "handed_over":
                closed.append(IncidentChange(outcome, condition))
        # The message that resolves the last incidents of a topic is never throttled.
        if len(closed) == len(entry.firing) or not _is_throttled(now, entry):
            yield from closed


def _is_throttled(now: float, entry: NotificationLogEntry | None) -> bool:
    if entry is None or len(entry.sent_at) < BURST:
        return False
    return now - entry.sent_at[0] < WINDOW_S and abs(now - entry.sent_at[-1]) < THROTTLED_S


def _build_log_entries(now: float, log: NotificationLog, changes: Iterable[IncidentChange]) -> NotificationLog:
    by_topic: dict[str, list[IncidentChange]] = {}
    for change in changes:
        by_topic.setdefault(change.condition.type.value, []).append(change)

    entries = {}
    for topic, group in by_topic.items():
        previous = log.get(topic, NotificationLogEntry())
        changed_keys = {condition.key for _, condition in group}
        firing = [condition for condition in previous.firing if condition.key not in changed_keys]
        firing += [condition.model_copy(update=UNLOGGED) for change, condition in group if change == "raised"]
        sent_at = (*previous.sent_at, now)[-BURST:] if firing else previous.sent_at
        # The new entry must be later than the previous one, even if the previous sender's clock is ahead.
        entries[topic] = NotificationLogEntry(at=max(now, previous.at + 0.001), firing=tuple(firing), sent_at=sent_at)
    return entries
