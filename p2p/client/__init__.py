"""The Python client, under the names of the original RingRift service. It calls a node over HTTP.

    from p2p.client import PromotionController, get_router

In a process that runs a node, the client calls that node through its Unix socket. Elsewhere it calls the node at
RINGRIFT_P2P_URL (default http://localhost:8770) with the token in RINGRIFT_ADMIN_TOKEN, and raises NodeUnreachable if
none responds. Names of the original service that this version lacks raise NotYetAvailable when they are used. Each name
is imported on first access. Only accessors belong here: managers and nodes get their collaborators as arguments.
Open first: documented.py.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from p2p.client.documented import EXPORTS, MEANWHILE
from p2p.client.not_yet import NotYet

if TYPE_CHECKING:
    from managers.deciders.scheduling.node_selector import NodeSelector
    from managers.deciders.signal_computer import UnifiedSignalComputer
    from managers.events.base import DataEventType
    from managers.events.event_router import CoordinatorStats, EventRouter
    from p2p.client.attached import attach, detach
    from p2p.client.bandwidth import (
        BandwidthCoordinatedRsync,
        BandwidthManager,
        TransferPriority,
        get_bandwidth_manager,
    )
    from p2p.client.cluster_status import check_model_availability, status, wait_for_model_distribution
    from p2p.client.daemon_adapters import (
        AutoEvaluationDaemon,
        CurriculumIntegration,
        DistillationDaemonAdapter,
        ExternalDriveSyncAdapter,
        PromotionDaemonAdapter,
        UnifiedDistributionDaemon,
        UnifiedIdleShutdownDaemon,
        UnifiedQueuePopulator,
        UnifiedReplicationDaemon,
        VastCpuPipelineAdapter,
        get_daemon_adapter,
    )
    from p2p.client.daemon_adapters import AutoEvaluationDaemon as FeedbackLoopController
    from p2p.client.daemons import DaemonManager, DaemonType, LoopManager, get_daemon_manager, get_loop_manager
    from p2p.client.events import (
        UnifiedEventCoordinator,
        emit_training_completed,
        emit_training_started,
        get_data_event_bus,
        get_event_bus,
        get_event_coordinator,
        get_event_router,
        get_router,
        publish,
    )
    from p2p.client.events import UnifiedEventCoordinator as CrossProcessEventQueue
    from p2p.client.events import UnifiedEventCoordinator as DataEventBus
    from p2p.client.events import UnifiedEventCoordinator as EventBus
    from p2p.client.events import UnifiedEventCoordinator as StageEventBus
    from p2p.client.events import UnifiedEventCoordinator as UnifiedEventRouter
    from p2p.client.health import HealthCheckOrchestrator, get_health_check_orchestrator
    from p2p.client.not_yet import NotYetAvailable
    from p2p.client.orchestrator import (
        JobManager,
        P2POrchestrator,
        SelfplayScheduler,
        StateManager,
        TrainingCoordinator,
        unretire,
    )
    from p2p.client.pipeline_actions import (
        trigger_data_sync,
        trigger_evaluation,
        trigger_npz_export,
        trigger_promotion,
        trigger_training,
    )
    from p2p.client.promotion import PromotionController
    from p2p.client.rollback import RollbackManager
    from p2p.client.sync_facade import AutoSyncDaemon, SyncFacade, SyncPlanner, SyncStrategy, sync
    from p2p.client.sync_facade import SyncFacade as DistributedSyncCoordinator
    from p2p.client.sync_facade import SyncFacade as SyncCoordinator
    from p2p.transport.client.errors import NodeRefusal, NodeUnreachable
    from ringrift_core.evaluation.gate.gauntlet import GameGauntlet
    from ringrift_core.registry import ModelRegistry, RollbackThresholds, create_rollback_alert_rules

__all__ = [
    "AutoEvaluationDaemon",
    "AutoSyncDaemon",
    "BandwidthCoordinatedRsync",
    "BandwidthManager",
    "CoordinatorStats",
    "CrossProcessEventQueue",
    "CurriculumIntegration",
    "DaemonManager",
    "DaemonType",
    "DataEventBus",
    "DataEventType",
    "DistillationDaemonAdapter",
    "DistributedSyncCoordinator",
    "EventBus",
    "EventRouter",
    "ExternalDriveSyncAdapter",
    "FeedbackLoopController",
    "GameGauntlet",
    "HealthCheckOrchestrator",
    "JobManager",
    "LoopManager",
    "ModelRegistry",
    "NodeRefusal",
    "NodeSelector",
    "NodeUnreachable",
    "NotYetAvailable",
    "P2POrchestrator",
    "PromotionController",
    "PromotionDaemonAdapter",
    "RollbackManager",
    "RollbackThresholds",
    "SelfplayScheduler",
    "StageEventBus",
    "StateManager",
    "SyncCoordinator",
    "SyncFacade",
    "SyncPlanner",
    "SyncStrategy",
    "TrainingCoordinator",
    "TransferPriority",
    "UnifiedDistributionDaemon",
    "UnifiedEventCoordinator",
    "UnifiedEventRouter",
    "UnifiedIdleShutdownDaemon",
    "UnifiedQueuePopulator",
    "UnifiedReplicationDaemon",
    "UnifiedSignalComputer",
    "VastCpuPipelineAdapter",
    "attach",
    "check_model_availability",
    "create_rollback_alert_rules",
    "detach",
    "emit_training_completed",
    "emit_training_started",
    "get_bandwidth_manager",
    "get_daemon_adapter",
    "get_daemon_manager",
    "get_data_event_bus",
    "get_event_bus",
    "get_event_coordinator",
    "get_event_router",
    "get_health_check_orchestrator",
    "get_loop_manager",
    "get_router",
    "publish",
    "status",
    "sync",
    "trigger_data_sync",
    "trigger_evaluation",
    "trigger_npz_export",
    "trigger_promotion",
    "trigger_training",
    "unretire",
    "wait_for_model_distribution",
]  # fmt: skip


def __getattr__(name: str) -> object:
    """Import a documented name on first access. Returns a NotYet for one that this version does not have."""
    if name in EXPORTS:
        module, _, attribute = EXPORTS[name].partition(":")
        value: object = getattr(import_module(module), attribute)
        globals()[name] = value
        return value
    if name in MEANWHILE:
        return NotYet(name, MEANWHILE[name])
    raise AttributeError(f"p2p.client has no {name!r}; docs/guide/migration.md lists its names")


def __dir__() -> list[str]:
    return sorted({*globals(), *EXPORTS, *MEANWHILE})
