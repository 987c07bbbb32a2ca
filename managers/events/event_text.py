"""Describes an event in one sentence, and rates how much it matters to people; pure."""

import math
import re
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from managers.events import catalog
from managers.events.base import CustomEvent, DataEventType, Event
from managers.events.records import Importance, short_digest
from managers.runtime.condition import Severity
from managers.runtime.health import describe_service_state
from ringrift_core.evaluation.gate.roles import ABLATIONS, OpponentRole
from ringrift_core.units import GB

OUTCOMES = frozenset(
    {
        DataEventType.MODEL_PROMOTED,
        DataEventType.MODEL_PROMOTION_FAILED,
        DataEventType.CHAMPION_RATED,
        DataEventType.EXPERIMENT_ENDED,
        DataEventType.LOOP_HALTED,
        DataEventType.LOOP_RESUMED,
        DataEventType.SETTINGS_CHANGED,
        DataEventType.UPGRADE_FINALIZED,
        DataEventType.LEADER_CHANGED,
        DataEventType.CONDITION_CLEARED,
        DataEventType.RENTAL_STARTED,
        DataEventType.BUDGET_THRESHOLD_REACHED,
        DataEventType.RENTAL_ENDED,
    }
)
PROBLEM_TYPES = frozenset(
    {
        DataEventType.WORK_FAILED,
        DataEventType.WORK_LOST,
        DataEventType.TRAINING_FAILED,
        DataEventType.MODEL_ROLLED_BACK,
        DataEventType.REGRESSION_DETECTED,
        DataEventType.CANONICAL_DAMAGED,
        DataEventType.DISK_SPACE_LOW,
        DataEventType.MEMORY_PRESSURE,
        DataEventType.STATE_REPLACED,
        DataEventType.CONDITION_RAISED,
        DataEventType.NODE_RESTARTED,
    }
)
# The events in which a node reports about itself. All others describe the cluster, unless a program published them.
NODE_EVENT_TYPES = frozenset(
    {
        DataEventType.TRAINING_PROGRESS,
        DataEventType.EVALUATION_PROGRESS,
        DataEventType.CURRICULUM_REBALANCED,
        DataEventType.DATA_SYNC_COMPLETED,
        DataEventType.DAEMON_STARTED,
        DataEventType.DAEMON_STOPPED,
        DataEventType.DAEMON_STATUS_CHANGED,
        DataEventType.EVENTS_MISSED,
        DataEventType.CANONICAL_DAMAGED,
        DataEventType.DISK_SPACE_LOW,
        DataEventType.MEMORY_PRESSURE,
        DataEventType.STATE_REPLACED,
        DataEventType.NODE_RESTARTED,
    }
)
EXTRA_PERIOD = re.compile(r"(?<=[^.\s/][.!?…])\.(?=\s|$)")  # follows a quoted reason that already ends a sentence


def event_importance(event: Event) -> Importance:
    """Classify an event as an outcome, a problem, or a step on the way."""
    if isinstance(event, catalog.ConditionEvent) and event.severity == Severity.INFO:
        return "outcome"
    if isinstance(event, catalog.ExperimentEnded) and event.outcome == "failed":
        return "trouble"
    if event.type in OUTCOMES or (isinstance(event, catalog.EvaluationCompleted) and event.passed):
        return "outcome"  # for a lost gauntlet, MODEL_PROMOTION_FAILED is the outcome
    if event.type in PROBLEM_TYPES or (isinstance(event, catalog.DaemonStatusChanged) and _is_service_down(event)):
        return "trouble"
    return "step"


def describe_event(event: Event) -> str:
    """Describe an event in one sentence of plain text, which names its game if it has one.

    Any program can publish an event. So the sentence names the publishing node, unless the event comes from the
    replicated state or is about that node itself.
    """
    text = f"{event.type} was published." if isinstance(event, CustomEvent) else _TEXTS[event.type](event)
    # The id of a published event is node/boot id/number.
    publisher = event.event_id.rpartition("/")[0].partition("/")[0]
    is_about_publisher = event.type in NODE_EVENT_TYPES and getattr(event, "node_id", None) in {None, publisher}
    if isinstance(event, catalog.ConditionEvent):
        is_about_publisher = event.node_id == publisher  # its summary names that node

    text = EXTRA_PERIOD.sub("", text.replace("`", '"'))
    game = getattr(event, "config_key", None)
    if game is not None and game not in text:
        text = f"{text.removesuffix('.')} ({game})."
    return text if event.seq is not None or not publisher or is_about_publisher else f"{publisher} reports: {text}"


def describe_experiment_end(game: str, number: int, summary: str) -> str:
    """Put an experiment's game and number before the summary of its result."""
    return f"{game}, experiment {number}: {summary}"


def _format_games(count: int, noun: str = "game") -> str:
    return f"1 {noun}" if count == 1 else f"{count:,} {noun}s"


def _is_service_down(event: catalog.DaemonStatusChanged) -> bool:
    return event.stalled or event.status != "running"


def _format_node_suffix(event: catalog.DaemonEvent | catalog.TrainingEvent) -> str:
    return "" if event.node_id is None else f" on {event.node_id}"


def _retry_note(event: catalog.WorkFailed | catalog.WorkLost) -> str:
    return "It will be retried." if event.attempts_left else "It will not be retried."


def _describe_gauntlet_result(event: catalog.EvaluationCompleted) -> str:
    games = _format_games(event.games_played)
    wins_text = "" if event.win_rate is None else f": it won {_format_percent(event.win_rate)} of {games}"
    verdict = "passed" if event.passed else "did not pass"
    return f"{event.config_key}: candidate {short_digest(event.model_sha256)} {verdict} its gauntlet{wins_text}."


def _describe_promotion(event: catalog.ModelPromoted) -> str:
    name = short_digest(event.model_sha256) if event.version is None else f"v{event.version}"
    elo = "" if event.new_elo is None else f", Elo {event.new_elo:.0f}"
    gain = "" if event.elo_delta is None else f", {event.elo_delta:+.0f} over the previous champion"
    return f"{event.config_key} has a new champion: {event.model_name or name}{elo}{gain}."


def _describe_service(event: catalog.DaemonStatusChanged) -> str:
    if not _is_service_down(event):
        return f"{event.daemon}{_format_node_suffix(event)} is running again."
    reason = "" if event.reason is None else f": {event.reason}"
    state = describe_service_state(event.status, is_stalled=event.stalled)
    return f"{event.daemon}{_format_node_suffix(event)} {state}{reason}."


def _describe_training_progress(event: catalog.TrainingProgress) -> str:
    step = "" if event.step is None or event.steps is None else f", step {event.step} of {event.steps}"
    loss = "" if event.loss is None else f", loss {event.loss:.3f}"
    return f"{event.config_key}: training{step}{loss}."


def _describe_gauntlet_progress(event: catalog.EvaluationProgress) -> str:
    wins_text = "" if event.win_rate is None else f", {_format_percent(event.win_rate)} won"
    opponent = event.opponent or "its opponents"
    if opponent in ABLATIONS:
        opponent = OpponentRole(opponent).label
    games = f"{_format_games(event.games_played or 0)} against {opponent}"
    return f"{event.config_key}: testing a candidate, {games}{wins_text}."


def _describe_restart(event: catalog.NodeRestartedAfterCrash) -> str:
    duration = "" if event.down_seconds is None else f" for up to {math.ceil(event.down_seconds / 60) or 1:,} min"
    return f"{event.node_id} is back after being down{duration}. It had not been shut down cleanly."


def _format_percent(share: float) -> str:
    return f"{100 * share:.0f} %"


_TEXTS: Mapping[DataEventType, Callable[[Any], str]] = MappingProxyType(
    {  # each function gets events of its type only
        DataEventType.WORK_QUEUED: lambda event: f"{event.work_id} was queued.",
        DataEventType.WORK_CLAIMED: lambda event: f"{event.work_id} was assigned to {event.node_id}.",
        DataEventType.WORK_STARTED: lambda event: f"{event.work_id} started on {event.node_id}.",
        DataEventType.WORK_COMPLETED: lambda event: f"{event.work_id} finished.",
        DataEventType.WORK_FAILED: lambda event: f"{event.work_id} failed: {event.reason}. {_retry_note(event)}",
        DataEventType.WORK_LOST: lambda event: f"{event.work_id} was interrupted: {event.reason}. {_retry_note(event)}",
        DataEventType.WORK_CANCELLED: lambda event: f"{event.work_id} was cancelled: {event.reason}.",
        DataEventType.SELFPLAY_COMPLETE: lambda event: (
            f"{event.config_key}: {_format_games(event.games_completed, 'new game')}."
        ),
        DataEventType.TRAINING_THRESHOLD_REACHED: lambda event: (
            f"{event.config_key} has enough games for the next training run."
        ),
        DataEventType.TRAINING_STARTED: lambda event: (
            f"{event.config_key}: training started{_format_node_suffix(event)}."
        ),
        DataEventType.TRAINING_PROGRESS: _describe_training_progress,
        DataEventType.TRAINING_COMPLETED: lambda event: (
            f"{event.config_key}: candidate {short_digest(event.model_sha256)} is ready."
        ),
        DataEventType.TRAINING_FAILED: lambda event: (
            f"{event.config_key}: training ended without a candidate: {event.reason}."
        ),
        DataEventType.EVALUATION_STARTED: lambda event: (
            f"{event.config_key}: the gauntlet of {short_digest(event.model_sha256)} started."
        ),
        DataEventType.EVALUATION_PROGRESS: _describe_gauntlet_progress,
        DataEventType.EVALUATION_COMPLETED: _describe_gauntlet_result,
        DataEventType.CURRENT_NET_CHANGED: lambda event: (
            f"{event.config_key}: selfplay now uses {short_digest(event.model_sha256)}."
        ),
        DataEventType.MODEL_PROMOTED: _describe_promotion,
        DataEventType.MODEL_PROMOTION_FAILED: lambda event: (
            f"{event.config_key}: candidate {short_digest(event.model_sha256)} was not promoted: {event.reason}."
        ),
        DataEventType.MODEL_ROLLED_BACK: lambda event: (
            f"{event.config_key}: rolled back to {short_digest(event.to_sha256)}: {event.reason}."
        ),
        DataEventType.REGRESSION_DETECTED: lambda event: (
            f"{event.config_key}: the champion has lost {event.elo_drop:.0f} Elo."
        ),
        DataEventType.ELO_UPDATED: lambda event: (
            f"{event.config_key}: {short_digest(event.model_id)} is rated {event.new_elo:.0f} Elo."
        ),
        DataEventType.CHAMPION_RATED: lambda event: f"{event.config_key}: {event.summary}.",
        DataEventType.EXPERIMENT_ENDED: lambda event: describe_experiment_end(
            event.config_key, event.experiment_id, event.summary
        ),
        DataEventType.CURRICULUM_REBALANCED: lambda _: "Selfplay time was rebalanced among the configurations.",
        DataEventType.SETTINGS_CHANGED: lambda event: f"{event.by} changed the settings: {event.changes}.",
        DataEventType.LOOP_HALTED: lambda event: f"{event.by or 'Someone'} halted all jobs: {event.reason}.",
        DataEventType.LOOP_RESUMED: lambda _: "All jobs were resumed.",
        DataEventType.UPGRADE_FINALIZED: lambda event: (
            f"The cluster was upgraded: its state schema is now {event.schema_version}."
        ),
        DataEventType.DAEMON_STARTED: lambda event: f"{event.daemon}{_format_node_suffix(event)} has started.",
        DataEventType.DAEMON_STOPPED: lambda event: f"{event.daemon}{_format_node_suffix(event)} has stopped.",
        DataEventType.DAEMON_STATUS_CHANGED: _describe_service,
        DataEventType.DISK_SPACE_LOW: lambda event: (
            f"{event.node_id} is not getting jobs: only {event.free_bytes / GB:.1f} GB of disk space is left (minimum "
            f"{event.threshold_bytes / GB:.1f} GB)."
        ),
        DataEventType.MEMORY_PRESSURE: lambda event: (
            f"{event.node_id} is not getting jobs: only {event.available_bytes / GB:.1f} GB of memory is free."
        ),
        DataEventType.CANONICAL_DAMAGED: lambda event: (
            f"{event.config_key}: the champion's file on {event.node_id} is damaged."
        ),
        DataEventType.DATA_SYNC_COMPLETED: lambda event: (
            f"{event.config_key}: {event.node_id} has copied {_format_games(event.games_copied)} from other nodes."
        ),
        DataEventType.EVENTS_MISSED: lambda event: (
            f"{event.node_id} missed events {event.first_seq} to {event.last_seq}."
        ),
        DataEventType.CONDITION_RAISED: lambda event: event.summary,
        DataEventType.CONDITION_CLEARED: lambda event: event.summary,
        DataEventType.LEADER_CHANGED: lambda event: f"{event.node_id} is the new leader, replacing {event.previous}.",
        DataEventType.RENTAL_STARTED: lambda _: "Renting has started.",
        DataEventType.BUDGET_THRESHOLD_REACHED: lambda event: f"{_format_percent(event.share)} of the budget is spent.",
        DataEventType.RENTAL_ENDED: lambda event: event.summary,
        DataEventType.NODE_RESTARTED: _describe_restart,
        DataEventType.STATE_REPLACED: lambda event: f"{event.node_id}: {event.reason}.",
    }
)
