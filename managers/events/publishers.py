"""Publishes the events of one node: state changes, job progress, its services, its machine and its files.

An event that cannot be built is logged and skipped, since nothing that must happen depends on events.
"""

import logging
from collections.abc import Callable, Mapping

from pydantic import ValidationError

from managers.events.base import DataEventType
from managers.events.catalog import DaemonStarted, DaemonStatusChanged, DaemonStopped
from managers.events.event_router import EventRouter
from managers.events.transition_events import derive_events
from managers.machine.resource_monitor import ResourceSnapshot
from managers.runtime.condition import Condition
from managers.runtime.service import ServiceState, ServiceStatus
from managers.state.cluster_state import ClusterState, CommandResult
from managers.state.ports import JobMessage
from managers.state.records.jobs import Job
from managers.state.records.tasks import GauntletTask, TrainingTask
from ringrift_core.errors import RulesError

PROGRESS_S = 5.0  # the least time between two progress events of a job
TRANSIENT_STATES = {ServiceState.WAITING, ServiceState.STOPPING}  # not published: another state follows soon

logger = logging.getLogger(__name__)


class NodeEventPublisher:
    """Publishes a node's events; the clock `monotonic` limits the rate of progress events."""

    def __init__(self, router: EventRouter, node: str, monotonic: Callable[[], float]) -> None:
        self._router = router
        self._node = node
        self._monotonic = monotonic
        self._progress_at: dict[str, float] = {}  # when progress of a job was last published, by job id

    def publish_transitions(self, before: ClusterState, after: ClusterState, result: CommandResult) -> None:
        """Publish the events of a command that was applied."""
        try:
            for event in derive_events(before, after, result):
                self._router.publish_here(event)
        except RulesError, ValidationError, LookupError:
            logger.exception("cannot publish the events of state transition %s", result.seq)

    def publish_progress(self, job: Job, report: JobMessage) -> None:
        """Publish a job's progress report, at most one every PROGRESS_S."""
        now = self._monotonic()
        if report.get("event") != "progress" or now - self._progress_at.get(job.id, -PROGRESS_S) < PROGRESS_S:
            return
        self._progress_at = {name: at for name, at in self._progress_at.items() if now - at < PROGRESS_S}
        self._progress_at[job.id] = now

        job_fields = {"config_key": job.game, "job_id": job.id}
        match job.task:
            case TrainingTask():
                payload = {"step": report.get("step"), "steps": report.get("steps"), "loss": report.get("total")}
                self._publish(DataEventType.TRAINING_PROGRESS, {**job_fields, "node_id": self._node, **payload})
            case GauntletTask(candidate=candidate):
                games_played = report.get("games")
                win_rate = _win_rate(report)
                payload = {"opponent": report.get("opponent"), "games_played": games_played, "win_rate": win_rate}
                self._publish(DataEventType.EVALUATION_PROGRESS, {**job_fields, "model_sha256": candidate, **payload})
            case _:
                pass

    def publish_low_resources(self, resources: ResourceSnapshot, root: str) -> None:
        """Publish that the node has too little free disk space or memory for work."""
        if resources.is_disk_low:
            payload = {
                "path": root,
                "free_bytes": resources.disk_free_bytes,
                "threshold_bytes": resources.disk_floor_bytes,
            }
            self._publish(DataEventType.DISK_SPACE_LOW, {"node_id": self._node, **payload})
        else:
            payload = {"available_bytes": resources.memory_free_bytes, "threshold_bytes": resources.memory_floor_bytes}
            self._publish(DataEventType.MEMORY_PRESSURE, {"node_id": self._node, **payload})

    def publish_damaged_champion(self, condition: Condition, expected: str) -> None:
        """Publish that a canonical file does not contain the `expected` net."""
        payload = {"expected_sha256": expected, "found_sha256": condition.subject or None}
        file_fields = {
            "config_key": condition.game,
            "node_id": self._node,
            "path": f"models/canonical_{condition.game}.pth",
        }
        self._publish(DataEventType.CANONICAL_DAMAGED, {**file_fields, **payload})

    def publish_games_copied(self, game: str, games: int) -> None:
        """Publish that this node has copied games from other nodes."""
        payload = {"config_key": game, "node_id": self._node, "games_copied": games}
        self._publish(DataEventType.DATA_SYNC_COMPLETED, payload)

    def publish_events_missed(self, before: int, after: int) -> None:
        """Publish that a snapshot replaced the state, so the events after seq `before`, up to `after`, are missing."""
        payload = {"node_id": self._node, "first_seq": before + 1, "last_seq": after}
        self._publish(DataEventType.EVENTS_MISSED, payload)

    def publish_state_replaced(self, node: str, reason: str) -> None:
        """Publish that the replicated state of a voter was not that of the cluster."""
        self._publish(DataEventType.STATE_REPLACED, {"node_id": node, "reason": reason})

    def publish_curriculum(self, weights: Mapping[str, float], before: Mapping[str, float]) -> None:
        """Publish new curriculum weights of the configurations."""
        self._publish(DataEventType.CURRICULUM_REBALANCED, {"weights": weights, "previous_weights": before or None})

    def _publish(self, name: DataEventType, payload: Mapping[str, object]) -> None:
        known_fields = {key: value for key, value in payload.items() if value is not None}
        try:
            self._router.publish_here(name.value, known_fields, self._node)
        except RulesError:
            logger.exception("%s cannot be published", name)


class ServiceEventPublisher:
    """A Supervisor's `on_change` that publishes DAEMON_STARTED, DAEMON_STOPPED and DAEMON_STATUS_CHANGED."""

    def __init__(self, router: EventRouter, node_id: str) -> None:
        self._router = router
        self._node_id = node_id
        self._last_states: dict[str, ServiceState] = {}  # one entry per service

    def __call__(self, status: ServiceStatus) -> None:
        """Publish the new state of a service."""
        previous_state = self._last_states.get(status.name)
        self._last_states[status.name] = status.state
        if status.state in TRANSIENT_STATES:
            return
        payload: dict[str, object] = {"daemon": status.name, "node_id": self._node_id}
        if status.state is ServiceState.RUNNING and previous_state is not ServiceState.RUNNING:
            self._router.publish_here(DaemonStarted, {**payload, "restarts": status.restarts})
        elif status.state in {ServiceState.STOPPED, ServiceState.DONE}:
            self._router.publish_here(DaemonStopped, {**payload, "reason": status.state.value})
        else:
            reason = None if status.state is ServiceState.RUNNING else status.last_error
            details = {"status": status.state.value, "stalled": status.stalled, "reason": reason}
            self._router.publish_here(DaemonStatusChanged, {**payload, **details})


def _win_rate(report: JobMessage) -> float | None:
    games = report.get("games")
    wins = report.get("wins")
    if not isinstance(games, int) or not isinstance(wins, int):
        return None
    return wins / games if games > 0 and 0 <= wins <= games else None
