"""The events, one class each, and the table from public names to classes (docs/reference/events.md, generated).

Each class docstring says when the event is published. Field names are the documented ones; unknown values are None and
are left out of the payload. Ratios are shares from 0 to 1.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Literal

from pydantic import ValidationError

from managers.events.base import (
    Count,
    CustomEvent,
    CustomEventType,
    DataEventType,
    Event,
    GameConfigEvent,
    Numbers,
    Positive,
    Rate,
    Reason,
    Seconds,
    Share,
    Text,
    encode_custom_payload,
    invalid_event_error,
    parse_event_type,
)
from managers.runtime.condition import Condition
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.ratings.estimates import EloBound
from ringrift_core.records.result_files import Digest, GameName, Label


class WorkEvent(Event):
    """An event about one job."""

    work_id: Label
    work_type: Label
    config_key: GameName | None = None
    node_id: Label | None = None


class WorkQueued(WorkEvent):
    """A job was put into the queue, or back into it."""

    type = DataEventType.WORK_QUEUED


class WorkClaimed(WorkEvent):
    """A job was assigned to a node."""

    type = DataEventType.WORK_CLAIMED
    node_id: Label
    fence: Positive
    attempt: Positive = 1


class WorkStarted(WorkEvent):
    """The node has started the job's process."""

    type = DataEventType.WORK_STARTED
    node_id: Label
    fence: Positive | None = None


class WorkCompleted(WorkEvent):
    """A job succeeded and its result was committed."""

    type = DataEventType.WORK_COMPLETED
    duration_seconds: Seconds | None = None


class WorkFailed(WorkEvent):
    """A job's attempt failed."""

    type = DataEventType.WORK_FAILED
    reason: Reason
    attempts_left: Count = 0


class WorkLost(WorkEvent):
    """A job was taken from its node, which was lost, restarted or left the cluster."""

    type = DataEventType.WORK_LOST
    reason: Reason
    attempts_left: Count = 0


class WorkCancelled(WorkEvent):
    """A job was cancelled because it is no longer wanted."""

    type = DataEventType.WORK_CANCELLED
    reason: Reason


class SelfplayComplete(GameConfigEvent):
    """New selfplay games can be used for training: their shard was verified and counted."""

    type = DataEventType.SELFPLAY_COMPLETE
    games_completed: Positive
    total_games: Count | None = None
    samples: Count | None = None
    node_id: Label | None = None
    model_id: Label | None = None
    shard_sha256: Digest | None = None
    duration_seconds: Seconds | None = None
    games_per_second: Rate | None = None


class TrainingThresholdReached(GameConfigEvent):
    """There are enough new samples for a training run."""

    type = DataEventType.TRAINING_THRESHOLD_REACHED
    sample_count: Count
    threshold: Count
    quality_score: Share | None = None


class TrainingEvent(GameConfigEvent):
    """An event about one training run."""

    job_id: Label | None = None
    node_id: Label | None = None


class TrainingStarted(TrainingEvent):
    """A training run began."""

    type = DataEventType.TRAINING_STARTED
    steps: Count | None = None
    samples: Count | None = None
    parent_sha256: Digest | None = None


class TrainingProgress(TrainingEvent):
    """A training run made progress; published at most every 5 s."""

    type = DataEventType.TRAINING_PROGRESS
    step: Count | None = None
    steps: Count | None = None
    epoch: Count | None = None
    loss: float | None = None


class TrainingCompleted(TrainingEvent):
    """A training run finished and its candidate was committed."""

    type = DataEventType.TRAINING_COMPLETED
    model_sha256: Digest | None = None
    model_path: Label | None = None
    epochs: Count | None = None
    steps: Count | None = None
    final_loss: float | None = None
    samples_trained: Count | None = None
    duration_seconds: Seconds | None = None
    early_stopped: bool | None = None
    trained_by: Label | None = None


class TrainingFailed(TrainingEvent):
    """A training run ended without a candidate."""

    type = DataEventType.TRAINING_FAILED
    reason: Reason


class ModelEvent(GameConfigEvent):
    """An event about one net."""

    model_sha256: Digest | None = None
    model_path: Label | None = None


class EvaluationStarted(ModelEvent):
    """A candidate's gauntlet began."""

    type = DataEventType.EVALUATION_STARTED
    job_id: Label | None = None


class EvaluationProgress(ModelEvent):
    """A gauntlet made progress; published at most every 5 s."""

    type = DataEventType.EVALUATION_PROGRESS
    job_id: Label | None = None
    opponent: Label | None = None
    games_played: Count | None = None
    win_rate: Share | None = None


class EvaluationCompleted(ModelEvent):
    """A gauntlet finished; it played at least one game."""

    type = DataEventType.EVALUATION_COMPLETED
    games_played: Positive
    passed: bool
    job_id: Label | None = None
    elo: float | None = None
    win_rate: Share | None = None
    opponent_results: Numbers | None = None
    vs_random_rate: Share | None = None
    vs_heuristic_rate: Share | None = None
    vs_previous_rate: Share | None = None


class SelfplayNetChanged(GameConfigEvent):
    """Selfplay uses another net."""

    type = DataEventType.CURRENT_NET_CHANGED
    model_sha256: Digest
    previous_sha256: Digest | None = None


class ModelPromoted(GameConfigEvent):
    """A candidate became champion."""

    type = DataEventType.MODEL_PROMOTED
    model_sha256: Digest
    model_path: Label | None = None
    version: Positive | None = None
    model_name: Label | None = None
    new_elo: float | None = None
    previous_elo: float | None = None
    elo_delta: float | None = None
    promoted_at: Seconds | None = None
    supersedes: Digest | None = None
    forced: bool = False


class ModelPromotionFailed(ModelEvent):
    """A candidate was evaluated and did not become champion."""

    type = DataEventType.MODEL_PROMOTION_FAILED
    reason: Reason
    vs_random_rate: Share | None = None
    vs_heuristic_rate: Share | None = None
    vs_previous_rate: Share | None = None
    thresholds: Numbers | None = None


class ModelRolledBack(GameConfigEvent):
    """The champion was replaced by an earlier one."""

    type = DataEventType.MODEL_ROLLED_BACK
    from_sha256: Digest
    to_sha256: Digest
    reason: Reason
    trigger: Literal["manual", "auto_elo", "auto_error"]


class RegressionDetected(GameConfigEvent):
    """The champion proved weaker than its earlier results had shown."""

    type = DataEventType.REGRESSION_DETECTED
    severity: Literal["minor", "moderate", "severe", "critical"]
    elo_drop: float
    baseline_elo: float | None = None
    current_elo: float | None = None
    consecutive_regressions: Count | None = None
    recommendation: Text | None = None


class EloUpdated(GameConfigEvent):
    """A net got a new rating."""

    type = DataEventType.ELO_UPDATED
    model_id: Label
    new_elo: float
    previous_elo: float | None = None
    games_played: Count | None = None


class ChampionRated(GameConfigEvent):
    """A champion has played the bundled net `opponent` and was rated on the ladder; it may have been replaced since."""

    type = DataEventType.CHAMPION_RATED
    model_sha256: Digest
    opponent: Label
    games_played: Positive
    win_rate: Share
    elo: float
    summary: Text
    version: Positive | None = None
    win_rate_low: Share | None = None
    win_rate_high: Share | None = None
    elo_margin: float | None = None
    elo_bound: EloBound | None = None
    fails_no_net_baseline: bool = False


class ExperimentEnded(GameConfigEvent):
    """An experiment has finished, failed or been cancelled; `summary` has its verdict."""

    type = DataEventType.EXPERIMENT_ENDED
    experiment_id: Positive
    outcome: Label
    summary: Text
    winner: Positive | None = None


class CurriculumRebalanced(Event):
    """The configurations' shares of selfplay changed."""

    type = DataEventType.CURRICULUM_REBALANCED
    weights: Numbers
    previous_weights: Numbers | None = None
    trigger: Label | None = None


class SettingsChanged(Event):
    """Cluster-wide settings were changed; `trigger` is set, undo or restart. A long list takes several events."""

    type = DataEventType.SETTINGS_CHANGED
    revision: Positive
    by: Label
    trigger: Label
    changes: Text


class LoopHalted(Event):
    """No new work starts until the loop is resumed."""

    type = DataEventType.LOOP_HALTED
    reason: Reason
    by: Label | None = None


class LoopResumed(Event):
    """The loop was resumed: new work starts again."""

    type = DataEventType.LOOP_RESUMED
    by: Label | None = None


class UpgradeFinalized(Event):
    """The cluster's state was migrated to the format of this release."""

    type = DataEventType.UPGRADE_FINALIZED
    schema_version: Count


class DaemonEvent(Event):
    """An event about one service of a node."""

    daemon: Label
    node_id: Label | None = None


class DaemonStarted(DaemonEvent):
    """A service is running and ready."""

    type = DataEventType.DAEMON_STARTED
    restarts: Count = 0


class DaemonStopped(DaemonEvent):
    """A service was stopped, or is done."""

    type = DataEventType.DAEMON_STOPPED
    reason: Reason | None = None


class DaemonStatusChanged(DaemonEvent):
    """A service failed, was given up, stalled or recovered."""

    type = DataEventType.DAEMON_STATUS_CHANGED
    status: Label
    stalled: bool = False
    reason: Reason | None = None


class DiskSpaceLow(Event):
    """A node's free disk space is below its minimum."""

    type = DataEventType.DISK_SPACE_LOW
    node_id: Label
    path: Label
    free_bytes: Count
    threshold_bytes: Count


class MemoryPressure(Event):
    """A node's free memory is below its minimum."""

    type = DataEventType.MEMORY_PRESSURE
    node_id: Label
    available_bytes: Count
    threshold_bytes: Count


class ChampionFileDamaged(GameConfigEvent):
    """A node's canonical file unexpectedly does not contain the champion."""

    type = DataEventType.CANONICAL_DAMAGED
    node_id: Label
    path: Label
    expected_sha256: Digest
    found_sha256: Digest | None = None


class DataSyncCompleted(GameConfigEvent):
    """A node has copied new games from other nodes."""

    type = DataEventType.DATA_SYNC_COMPLETED
    node_id: Label
    games_copied: Positive


class EventsSkippedBySnapshot(Event):
    """A node installed a snapshot, so it published no events for the transitions that the snapshot skipped."""

    type = DataEventType.EVENTS_MISSED
    node_id: Label
    first_seq: Positive
    last_seq: Positive


class DivergedStateReplaced(Event):
    """A voter's copy of the replicated state was incomplete or had diverged, and was replaced by the cluster's."""

    type = DataEventType.STATE_REPLACED
    node_id: Label
    reason: Reason


class ConditionEvent(Event):
    """A change of one condition; `condition` is its type, and `summary` describes the change."""

    condition: Label
    severity: Label
    summary: Text
    reason: Reason | None = None
    message: Text | None = None
    detail: Text | None = None
    remedy: Text | None = None
    node_id: Text | None = None
    config_key: Text | None = None
    subject: Text | None = None
    since: Seconds | None = None

    @staticmethod
    def build_payload(condition: Condition) -> dict[str, object]:
        """Convert a condition to the fields of an event."""
        values = condition.model_dump(mode="json")
        return {field: values[name] or None for field, name in _CONDITION_FIELDS.items()}

    def to_condition(self) -> Condition:
        """Rebuild the condition that the event is about."""
        values = {name: getattr(self, field) for field, name in _CONDITION_FIELDS.items() if getattr(self, field)}
        return Condition.model_validate({"message": "", **values})


# Maps each field of a ConditionEvent to the field of the Condition.
_CONDITION_FIELDS = {"condition": "type", "node_id": "node", "config_key": "game"} | {
    name: name for name in ("severity", "reason", "message", "detail", "remedy", "subject", "since")
}


class ConditionRaised(ConditionEvent):
    """A condition, such as NodeDown, began or changed its severity."""

    type = DataEventType.CONDITION_RAISED


class ConditionCleared(ConditionEvent):
    """A condition ended; `outcome` is resolved, removed (its node left the cluster) or handed_over (to the leader)."""

    type = DataEventType.CONDITION_CLEARED
    outcome: Label = "resolved"


class LeaderChanged(Event):
    """Another node became the leader."""

    type = DataEventType.LEADER_CHANGED
    node_id: Label
    previous: Label


class NodeRestartedAfterCrash(Event):
    """A node started after a crash, a kill or a power cut; `down_seconds` may be up to a minute too high."""

    type = DataEventType.NODE_RESTARTED
    node_id: Label
    down_seconds: Seconds | None = None


class RentalStarted(Event):
    """The node `node_id` has ordered machines while none was rented."""

    type = DataEventType.RENTAL_STARTED
    node_id: Label


class BudgetThresholdReached(Event):
    """50 or 80 % of the budget is spent. Guests can read events, so the amounts are only in `/summary` and `/costs`."""

    type = DataEventType.BUDGET_THRESHOLD_REACHED
    share: Share


class RentalEnded(Event):
    """All rented machines are being released; `cause` is budget_used_up, shutdown_requested or a RentalEndCause."""

    type = DataEventType.RENTAL_ENDED
    cause: Label
    summary: Text


INCIDENT_TYPES = frozenset(
    kind.type for kind in (ConditionRaised, ConditionCleared, LeaderChanged, NodeRestartedAfterCrash)
)
EVENTS: Mapping[DataEventType, type[Event]] = MappingProxyType(
    {
        kind.type: kind
        for kind in (
            WorkQueued,
            WorkClaimed,
            WorkStarted,
            WorkCompleted,
            WorkFailed,
            WorkLost,
            WorkCancelled,
            SelfplayComplete,
            TrainingThresholdReached,
            TrainingStarted,
            TrainingProgress,
            TrainingCompleted,
            TrainingFailed,
            EvaluationStarted,
            EvaluationProgress,
            EvaluationCompleted,
            SelfplayNetChanged,
            ModelPromoted,
            ModelPromotionFailed,
            ModelRolledBack,
            RegressionDetected,
            EloUpdated,
            ChampionRated,
            ExperimentEnded,
            SettingsChanged,
            CurriculumRebalanced,
            LoopHalted,
            LoopResumed,
            DaemonStarted,
            DaemonStopped,
            DaemonStatusChanged,
            DiskSpaceLow,
            MemoryPressure,
            ChampionFileDamaged,
            DataSyncCompleted,
            EventsSkippedBySnapshot,
            DivergedStateReplaced,
            UpgradeFinalized,
            ConditionRaised,
            ConditionCleared,
            LeaderChanged,
            NodeRestartedAfterCrash,
            RentalStarted,
            BudgetThresholdReached,
            RentalEnded,
        )
    }
)


def make_event_by_name(name: str, payload: Mapping[str, object], source: str, at: float) -> Event:
    """Make an event from a public name, alias or dotted topic. An InvalidArgumentError names any invalid field."""
    event_type = parse_event_type(name)
    if isinstance(event_type, CustomEventType):
        event_class: type[Event] = CustomEvent
        payload = {"type_name": event_type.value, "payload_json": encode_custom_payload(event_type, payload)}
    else:
        event_class = EVENTS[event_type]

    if reserved := set(payload) & set(Event.model_fields):
        raise InvalidArgumentError(
            f"{event_class.type}: {min(reserved)}: this name is reserved for a field of the event itself; "
            "remove it from the payload"
        )
    try:
        return event_class.model_validate({**payload, "source": source, "at": at})
    except ValidationError as error:
        raise invalid_event_error(event_type, error) from None
