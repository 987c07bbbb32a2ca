"""Describes an event in one sentence, and rates how much it matters to people; pure."""

import math
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from managers.events import catalog as events
from managers.events.base import CustomEvent, Event
from managers.events.base import DataEventType as Type
from managers.events.records import Importance, short_digest
from managers.runtime.condition import Severity
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole

OUTCOMES = frozenset(
    {
        *(Type.MODEL_PROMOTED, Type.MODEL_PROMOTION_FAILED, Type.CHAMPION_RATED),
        *(Type.LOOP_HALTED, Type.LOOP_RESUMED, Type.SETTINGS_CHANGED, Type.UPGRADE_FINALIZED),
        *(Type.LEADER_CHANGED, Type.CONDITION_CLEARED),
    }
)
PROBLEM_TYPES = frozenset(
    {
        *(Type.WORK_FAILED, Type.WORK_LOST, Type.TRAINING_FAILED, Type.MODEL_ROLLED_BACK, Type.REGRESSION_DETECTED),
        *(Type.CANONICAL_DAMAGED, Type.DISK_SPACE_LOW, Type.MEMORY_PRESSURE, Type.STATE_REPLACED),
        *(Type.CONDITION_RAISED, Type.NODE_RESTARTED),
    }
)
NODE_EVENT_TYPES = frozenset(
    {
        *(Type.TRAINING_PROGRESS, Type.EVALUATION_PROGRESS, Type.CURRICULUM_REBALANCED, Type.DATA_SYNC_COMPLETED),
        *(Type.DAEMON_STARTED, Type.DAEMON_STOPPED, Type.DAEMON_STATUS_CHANGED, Type.EVENTS_MISSED),
        *(Type.CANONICAL_DAMAGED, Type.DISK_SPACE_LOW, Type.MEMORY_PRESSURE, Type.STATE_REPLACED),
        Type.NODE_RESTARTED,
    }
)  # what a node reports about itself; all others are facts of the replicated state, unless a program has published them
GB = 1e9


def event_importance(event: Event) -> Importance:
    """Whether an event is a result, a problem, or a step on the way."""
    if isinstance(event, events.ConditionEvent) and event.severity == Severity.INFO:
        return "outcome"
    if event.type in OUTCOMES or (isinstance(event, events.EvaluationCompleted) and event.passed):
        return "outcome"  # for a lost gauntlet, MODEL_PROMOTION_FAILED is the outcome
    if event.type in PROBLEM_TYPES or (isinstance(event, events.DaemonStatusChanged) and _is_service_down(event)):
        return "trouble"
    return "step"


def describe_event(event: Event) -> str:
    """The sentence about an event; it names the node of a program that claims what only others can know."""
    text = f"{event.type} was published." if isinstance(event, CustomEvent) else _TEXTS[event.type](event)
    publisher = event.event_id.rpartition("/")[0].partition("/")[0]
    of_itself = event.type in NODE_EVENT_TYPES and getattr(event, "node_id", None) in {None, publisher}
    if isinstance(event, events.ConditionEvent):
        of_itself |= text.removeprefix("Resolved: ").startswith(f"{publisher}: ")
    return text if event.seq is not None or not publisher or of_itself else f"{publisher} reports: {text}"


def _is_service_down(event: events.DaemonStatusChanged) -> bool:
    return event.stalled or event.status != "running"


def _format_node_suffix(event: events.DaemonEvent | events.TrainingEvent) -> str:
    return "" if event.node_id is None else f" on {event.node_id}"


def _retry_note(event: events.WorkFailed | events.WorkLost) -> str:
    return "It will be retried." if event.attempts_left else "It will not be retried."


def _describe_gauntlet_result(event: events.EvaluationCompleted) -> str:
    won = "" if event.win_rate is None else f": it won {_format_percent(event.win_rate)} of {event.games_played} games"
    passed = "passed" if event.passed else "did not pass"
    return f"{event.config_key}: candidate {short_digest(event.model_sha256)} {passed} its gauntlet{won}."


def _describe_promotion(event: events.ModelPromoted) -> str:
    name = short_digest(event.model_sha256) if event.version is None else f"v{event.version}"
    elo = "" if event.new_elo is None else f", Elo {event.new_elo:.0f}"
    gain = "" if event.elo_delta is None else f", {event.elo_delta:+.0f} over the previous champion"
    return f"{event.config_key} has a new champion: {name}{elo}{gain}."


def _describe_service(event: events.DaemonStatusChanged) -> str:
    if not _is_service_down(event):
        return f"{event.daemon}{_format_node_suffix(event)} is running again."
    reason = "" if event.reason is None else f": {event.reason}"
    return (
        f"{event.daemon}{_format_node_suffix(event)} {'is stalled' if event.stalled else f'is {event.status}'}{reason}."
    )


def _describe_training_progress(event: events.TrainingProgress) -> str:
    step = "" if event.step is None or event.steps is None else f", step {event.step} of {event.steps}"
    loss = "" if event.loss is None else f", loss {event.loss:.3f}"
    return f"{event.config_key}: training{step}{loss}."


def _describe_gauntlet_progress(event: events.EvaluationProgress) -> str:
    won = "" if event.win_rate is None else f", {_format_percent(event.win_rate)} won"
    opponent = event.opponent or "its opponents"
    if opponent in ABLATIONS:
        opponent = OpponentRole(opponent).label
    games = f"{event.games_played or 0} games against {opponent}"
    return f"{event.config_key}: testing a candidate, {games}{won}."


def _describe_restart(event: events.NodeRestartedAfterCrash) -> str:
    duration = "" if event.down_seconds is None else f" for up to {math.ceil(event.down_seconds / 60) or 1:,} min"
    return f"{event.node_id} is back after being down{duration}. It had not been shut down cleanly."


def _format_percent(share: float) -> str:
    return f"{100 * share:.0f} %"


_TEXTS: Mapping[Type, Callable[[Any], str]] = MappingProxyType(
    {  # each function gets events of its type only
        Type.WORK_QUEUED: lambda it: f"{it.work_id} was queued.",
        Type.WORK_CLAIMED: lambda it: f"{it.work_id} was assigned to {it.node_id}.",
        Type.WORK_STARTED: lambda it: f"{it.work_id} started on {it.node_id}.",
        Type.WORK_COMPLETED: lambda it: f"{it.work_id} finished.",
        Type.WORK_FAILED: lambda it: f"{it.work_id} failed: {it.reason}. {_retry_note(it)}",
        Type.WORK_LOST: lambda it: f"{it.work_id} was interrupted: {it.reason}. {_retry_note(it)}",
        Type.WORK_CANCELLED: lambda it: f"{it.work_id} was cancelled: {it.reason}.",
        Type.SELFPLAY_COMPLETE: lambda it: f"{it.config_key}: {it.games_completed:,} new games.",
        Type.TRAINING_THRESHOLD_REACHED: lambda it: f"{it.config_key} has enough games for the next training run.",
        Type.TRAINING_STARTED: lambda it: f"{it.config_key}: training started{_format_node_suffix(it)}.",
        Type.TRAINING_PROGRESS: _describe_training_progress,
        Type.TRAINING_COMPLETED: lambda it: f"{it.config_key}: candidate {short_digest(it.model_sha256)} is ready.",
        Type.TRAINING_FAILED: lambda it: f"{it.config_key}: training ended without a candidate: {it.reason}.",
        Type.EVALUATION_STARTED: lambda it: (
            f"{it.config_key}: the gauntlet of {short_digest(it.model_sha256)} started."
        ),
        Type.EVALUATION_PROGRESS: _describe_gauntlet_progress,
        Type.EVALUATION_COMPLETED: _describe_gauntlet_result,
        Type.CURRENT_NET_CHANGED: lambda it: f"{it.config_key}: selfplay now uses {short_digest(it.model_sha256)}.",
        Type.MODEL_PROMOTED: _describe_promotion,
        Type.MODEL_PROMOTION_FAILED: lambda it: (
            f"{it.config_key}: candidate {short_digest(it.model_sha256)} was not promoted: {it.reason}."
        ),
        Type.MODEL_ROLLED_BACK: lambda it: (
            f"{it.config_key}: rolled back to {short_digest(it.to_sha256)}: {it.reason}."
        ),
        Type.REGRESSION_DETECTED: lambda it: f"{it.config_key}: the champion has lost {it.elo_drop:.0f} Elo.",
        Type.ELO_UPDATED: lambda it: f"{it.config_key}: {short_digest(it.model_id)} is rated {it.new_elo:.0f} Elo.",
        Type.CHAMPION_RATED: lambda event: f"{event.config_key}: {event.summary}.",
        Type.CURRICULUM_REBALANCED: lambda _: "Selfplay time was rebalanced among the configurations.",
        Type.SETTINGS_CHANGED: lambda event: f"{event.by} changed the settings: {event.changes}.",
        Type.LOOP_HALTED: lambda it: f"{it.by or 'Someone'} halted all jobs: {it.reason}.",
        Type.LOOP_RESUMED: lambda _: "All jobs were resumed.",
        Type.UPGRADE_FINALIZED: lambda it: f"The upgrade was finalized: the state schema is now {it.schema_version}.",
        Type.DAEMON_STARTED: lambda it: f"{it.daemon}{_format_node_suffix(it)} has started.",
        Type.DAEMON_STOPPED: lambda it: f"{it.daemon}{_format_node_suffix(it)} has stopped.",
        Type.DAEMON_STATUS_CHANGED: _describe_service,
        Type.DISK_SPACE_LOW: lambda it: (
            f"{it.node_id} is not getting jobs: only {it.free_bytes / GB:.1f} GB of disk space is left (minimum "
            f"{it.threshold_bytes / GB:.1f} GB)."
        ),
        Type.MEMORY_PRESSURE: lambda it: (
            f"{it.node_id} is not getting jobs: only {it.available_bytes / GB:.1f} GB of memory is free."
        ),
        Type.CANONICAL_DAMAGED: lambda it: f"{it.config_key}: the champion's file on {it.node_id} is damaged.",
        Type.DATA_SYNC_COMPLETED: lambda it: (
            f"{it.config_key}: {it.node_id} has copied {it.games_copied} games from other nodes."
        ),
        Type.EVENTS_MISSED: lambda it: f"{it.node_id} missed events {it.first_seq} to {it.last_seq}.",
        Type.CONDITION_RAISED: lambda event: event.summary,
        Type.CONDITION_CLEARED: lambda event: event.summary,
        Type.LEADER_CHANGED: lambda event: f"{event.node_id} is the new leader, replacing {event.previous}.",
        Type.NODE_RESTARTED: _describe_restart,
        Type.STATE_REPLACED: lambda it: f"{it.node_id}: {it.reason}.",
    }
)
