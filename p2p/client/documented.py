"""Lists the imports, scripts, modules and classes that the RingRift documents name, and their replacements here.

The names of `p2p.client`, those that raise NotYetAvailable, the output of `ringrift old-names` and a section of
docs/guide/migration.md are generated from these tables. They are plain data, quick to import.
"""

from dataclasses import dataclass

CLIENT = "p2p.client"
LOOP = "`ringrift loop`"
PROMOTE = "`ringrift promote`"
EVENTS = "p2p.client.events"
ORCHESTRATOR = "p2p.client.orchestrator"
ADAPTERS = "p2p.client.daemon_adapters"
DAEMONS = "p2p.client.daemons"
ACTIONS = "p2p.client.pipeline_actions"
SYNC_FACADE = "p2p.client.sync_facade"
BANDWIDTH = "p2p.client.bandwidth"
SYNC = "`ringrift sync`"
ROUTER = "calling it gives the node's router, which carries all events"
SAME = "unchanged, in a RingRift checkout"
SERVICE = "the service with the same name, installed by `deploy/install-services.sh`"
IDLE_SHUTDOWN = "the daemon IDLE_SHUTDOWN, on a node that rents machines"
NO_SHUTDOWN = "stop a node with Ctrl-C or SIGTERM; its jobs go back into the queue"


@dataclass(frozen=True, slots=True)
class Documented:
    """A documented name and its replacement."""

    documented_name: str  # a dotted name, or the path of a script or module
    replacement: str  # its replacement, or what to use until this version has one
    target: str = ""  # module:attribute, if `p2p.client` exports the name
    available: bool = True  # whether this version has it

    @property
    def name(self) -> str:
        """The last part of a dotted name, which an import statement names."""
        return self.documented_name.rpartition(".")[2]


def unavailable(documented_name: str, replacement: str) -> Documented:
    """A documented name that this version does not have."""
    return Documented(documented_name, replacement, available=False)


def _exported(documented_name: str, replacement: str, module: str) -> Documented:
    """A documented name that `module` defines under the same name."""
    return Documented(documented_name, replacement, f"{module}:{documented_name.rpartition('.')[2]}")


IMPORTS = (
    _exported("app.coordination.event_router.get_router", "the node's router", EVENTS),
    _exported("app.coordination.event_router.get_event_router", "the same as `get_router`", EVENTS),
    _exported("app.core.event_bus.get_event_bus", "the same as `get_router`", EVENTS),
    _exported("app.distributed.data_events.get_data_event_bus", "the same as `get_router`", EVENTS),
    _exported("app.coordination.event_router.get_event_coordinator", "the same as `get_router`", EVENTS),
    _exported(
        "app.coordination.event_router.publish", "publishes an event on the node; awaiting it is optional", EVENTS
    ),
    _exported(
        "app.coordination.event_router.emit_training_started",
        "`(config, source=None, **fields)` publishes TRAINING_STARTED",
        EVENTS,
    ),
    _exported("app.coordination.event_router.emit_training_completed", "the same for TRAINING_COMPLETED", EVENTS),
    _exported(
        "app.coordination.event_router.EventRouter", "the class of a node's router", "managers.events.event_router"
    ),
    _exported(
        "app.coordination.event_router.UnifiedEventCoordinator",
        "`UnifiedEventCoordinator()` gives the node's router",
        EVENTS,
    ),
    _exported(
        "app.coordination.event_router.CoordinatorStats",
        "the result of `router.coordinator_stats()`",
        "managers.events.event_router",
    ),
    _exported(
        "app.distributed.data_events.DataEventType",
        "any new name is an event type of your own; names of [events](../reference/events.md)",
        "managers.events.event",
    ),
    _exported(
        "app.training.promotion_controller.PromotionController",
        "`PromotionController()` or `.get_instance()`: `await .evaluate_and_promote(...)`, `.last_evaluation`, "
        "`await .force(...)`",
        "p2p.client.promotion",
    ),
    _exported(
        "app.training.rollback_manager.RollbackManager",
        "`RollbackManager(registry, thresholds=...)`: `.should_rollback`, `.rollback_model`, "
        "`.get_rollback_history`, `.set_baseline`; `thresholds` apply to its `should_rollback`, and a baseline "
        "counts on every node",
        "p2p.client.rollback",
    ),
    _exported("app.training.rollback_manager.RollbackThresholds", "same fields and defaults", "ringrift_core.registry"),
    _exported(
        "app.training.rollback_manager.create_rollback_alert_rules",
        "rules for Prometheus, as text ([metrics](../reference/metrics.md))",
        "ringrift_core.registry",
    ),
    _exported(
        "app.training.model_registry.ModelRegistry",
        'the registry of a folder (`root="models"`)',
        "ringrift_core.registry",
    ),
    _exported(
        "app.training.game_gauntlet.GameGauntlet",
        "runs a gauntlet in this process, as `ringrift gauntlet` does",
        "ringrift_core.evaluation.gate.gauntlet",
    ),
    _exported(
        "app.training.unified_signals.UnifiedSignalComputer",
        "`(settings).compute_signals(state, game, now)`; `/status` has the signals of a node",
        "managers.deciders.learning.signal_computer",
    ),
    _exported(
        "app.coordination.daemon_manager.get_daemon_manager",
        "`await .start_all()`, `await .start(DaemonType.X)`, `await .stop(...)`, `.get_daemon_status(...)`",
        DAEMONS,
    ),
    _exported("app.coordination.daemon_manager.DaemonManager", "the class of `get_daemon_manager()`", DAEMONS),
    _exported("app.coordination.daemon_manager.DaemonType", "names of daemons", DAEMONS),
    _exported("app.coordination.loop_manager.LoopManager", '`.get_loop_status("JobReaperLoop")`', DAEMONS),
    _exported("app.coordination.loop_manager.get_loop_manager", "gives a `LoopManager`", DAEMONS),
    _exported(
        "app.coordination.health_check_orchestrator.get_health_check_orchestrator",
        "`await .check_node_health(node_id)`: `.status`, `.reasons`",
        "p2p.client.health",
    ),
    _exported(
        "app.coordination.data_pipeline_orchestrator.CircuitBreaker",
        "`.can_execute()`, `.record_success(name)`, `.record_failure(name, why)`",
        "managers.runtime.circuit_breaker",
    ),
    _exported(
        "app.coordination.pipeline_actions.trigger_promotion",
        "`await trigger_promotion(model_path, board_type, num_players)`: `.success`, `.duration_seconds`, `.error`",
        ACTIONS,
    ),
    _exported(
        "app.coordination.unified_distribution_daemon.check_model_availability",
        "which nodes have the champion's net: node id to bool",
        "p2p.client.cluster_status",
    ),
    _exported(
        "app.coordination.unified_distribution_daemon.wait_for_model_distribution",
        "`await ...(model, timeout=300)`; TimeoutError names the nodes that do not have it",
        "p2p.client.cluster_status",
    ),
    _exported(
        "app.coordination.sync_facade.SyncFacade",
        "`await .sync_games(config_key=...)`, `.sync_models(model_path=...)`, `.sync(what)`: the node fetches "
        "missing files now; `.success`, `.files`, `.problems`",
        SYNC_FACADE,
    ),
    _exported("app.coordination.sync_facade.sync", "fetches missing `games`, `models` or `all` now", SYNC_FACADE),
    _exported(
        "app.coordination.auto_sync_daemon.AutoSyncDaemon",
        "`await AutoSyncDaemon.get_instance().trigger_urgent_sync(config_key)`: the node fetches missing shards now",
        SYNC_FACADE,
    ),
    _exported(
        "app.coordination.auto_sync_daemon.SyncStrategy",
        "`HYBRID`, `BROADCAST`, `EPHEMERAL` and `AUTO`, for `AutoSyncDaemon.set_strategy` and `SyncFacade.sync_models`",
        SYNC_FACADE,
    ),
    _exported(
        "app.coordination.pipeline_actions.trigger_data_sync",
        "`await trigger_data_sync(board_type, num_players)`: `.success`, `.duration_seconds`, `.error`",
        ACTIONS,
    ),
    _exported(
        "app.coordination.pipeline_actions.trigger_npz_export",
        "`await trigger_npz_export(board_type, num_players)` collects the replay window from all nodes as NPZ shards "
        "in `.result.output_path`; training does not need it",
        ACTIONS,
    ),
    _exported(
        "app.coordination.pipeline_actions.trigger_training",
        "`await trigger_training(board_type, num_players)` trains a net now and waits for it",
        ACTIONS,
    ),
    _exported(
        "app.coordination.pipeline_actions.trigger_evaluation",
        "`await trigger_evaluation(model_path, board_type, num_players)`: the gauntlet that the net would have to pass "
        "now, played on this machine; nothing is promoted",
        ACTIONS,
    ),
    _exported(
        "app.coordination.sync_bandwidth.BandwidthCoordinatedRsync",
        "`await .sync(source, dest, host, priority)` runs rsync when capacity is available: `.success`, `.error`",
        BANDWIDTH,
    ),
    _exported("app.coordination.sync_bandwidth.TransferPriority", "LOW, NORMAL, HIGH, CRITICAL", BANDWIDTH),
    _exported(
        "app.coordination.sync_bandwidth.get_bandwidth_manager",
        "`.get_status()`: the transfers of `BandwidthCoordinatedRsync` in this process; nodes have the setting "
        "`exchange.bandwidth_mbit`",
        BANDWIDTH,
    ),
    _exported(
        "app.coordination.daemon_adapters.get_daemon_adapter",
        "`await get_daemon_adapter(DaemonType.X).run()` keeps a daemon running; `.role`: the role a node must "
        "hold to run it",
        ADAPTERS,
    ),
    _exported(
        "scripts.p2p.managers.NodeSelector",
        "`NodeSelector(state, unfit)`; `.rank_nodes(job)` with a breakdown of each score, `.select_best_node(job)`",
        "managers.deciders.scheduling.node_selector",
    ),
    _exported(
        "scripts.p2p.managers.SyncPlanner",
        "`.generate_sync_plan()`: what the node will fetch from others; `await .execute_sync_plan()` has it do so now",
        SYNC_FACADE,
    ),
    _exported(
        "scripts.p2p.managers.P2POrchestrator",
        "has `.job_manager`, `.selfplay_scheduler`, `.training_coordinator`, `.sync_planner`, `.node_selector` and"
        " `.state_manager`",
        ORCHESTRATOR,
    ),
    _exported(
        "scripts.p2p.managers.JobManager",
        "`.run_gpu_selfplay_job(node, config)`, `.run_training(node, config)`, `.cleanup_completed_jobs()`",
        ORCHESTRATOR,
    ),
    _exported(
        "scripts.p2p.managers.SelfplayScheduler",
        "`.pick_weighted_config(node)`, `.get_hybrid_job_targets(node)`",
        ORCHESTRATOR,
    ),
    _exported(
        "scripts.p2p.managers.TrainingCoordinator",
        "`.dispatch_training_job(config_key, node)`, `.handle_training_completion(job)`",
        ORCHESTRATOR,
    ),
    _exported(
        "scripts.p2p.managers.StateManager",
        "`.get_cluster_epoch()`, `.load_state()`; `.save_state(path)` writes a copy",
        ORCHESTRATOR,
    ),
    _exported(
        "scripts.p2p.managers.unretire",
        "`unretire(node)` or `ringrift-p2p nodes unretire` ends a drain or pause; a machine that was offline "
        "rejoins automatically",
        ORCHESTRATOR,
    ),
    _exported(
        "app.coordination.daemon_adapters.DistillationDaemonAdapter",
        "the adapter of DISTILLATION, with the setting `training.distilled_size`",
        ADAPTERS,
    ),
    _exported(
        "app.coordination.daemon_adapters.PromotionDaemonAdapter",
        "the adapter of AUTO_PROMOTION; PROMOTION_LEADER is the role LEADER",
        ADAPTERS,
    ),
    _exported(
        "app.coordination.daemon_adapters.ExternalDriveSyncAdapter",
        "the adapter of EXTERNAL_SYNC, on a node with `exchange.backup_folder`",
        ADAPTERS,
    ),
    _exported(
        "app.coordination.daemon_adapters.VastCpuPipelineAdapter",
        "the adapter of RENTER, on a node with a provider's API key; VAST_PIPELINE_LEADER is the role RENTER",
        ADAPTERS,
    ),
    _exported("app.coordination.daemon_adapters.UnifiedReplicationDaemon", "the adapter of SHARD_SYNC", ADAPTERS),
    _exported("app.coordination.daemon_adapters.UnifiedQueuePopulator", "the adapter of QUEUE_POPULATOR", ADAPTERS),
    _exported(
        "app.coordination.daemon_adapters.UnifiedIdleShutdownDaemon",
        "the adapter of IDLE_SHUTDOWN, on a node with a provider's API key",
        ADAPTERS,
    ),
    _exported("app.coordination.daemon_adapters.AutoEvaluationDaemon", "the adapter of FEEDBACK_LOOP", ADAPTERS),
    _exported("app.coordination.daemon_adapters.CurriculumIntegration", "the adapter of CURRICULUM", ADAPTERS),
    _exported(
        "app.coordination.unified_distribution_daemon.UnifiedDistributionDaemon",
        "the adapter of MODEL_DISTRIBUTION",
        ADAPTERS,
    ),
    Documented(
        "app.coordination.feedback_loop_controller.FeedbackLoopController",
        "the adapter of FEEDBACK_LOOP",
        f"{ADAPTERS}:AutoEvaluationDaemon",
    ),
    _exported(
        "app.coordination.health_check_orchestrator.HealthCheckOrchestrator",
        "the class of `get_health_check_orchestrator()`",
        "p2p.client.health",
    ),
    Documented(
        "app.coordination.sync_facade.SyncCoordinator", "the same as `SyncFacade`", "p2p.client.sync_facade:SyncFacade"
    ),
    Documented(
        "app.coordination.sync_facade.DistributedSyncCoordinator",
        "the same as `SyncFacade`",
        "p2p.client.sync_facade:SyncFacade",
    ),
    _exported(
        "app.coordination.sync_bandwidth.BandwidthManager",
        "`BandwidthManager(total_mbit)`: the limits of its transfers stay within the total",
        BANDWIDTH,
    ),
    Documented("app.core.event_bus.EventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    Documented("app.distributed.data_events.DataEventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    Documented("app.distributed.stage_events.StageEventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    Documented(
        "app.distributed.cross_process_events.CrossProcessEventQueue", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"
    ),
    Documented("app.coordination.event_router.UnifiedEventRouter", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
)

MODULES = (
    Documented("app/config/thresholds.py", "settings `promotion` and `rollback`"),
    Documented("app/coordination/daemon_manager.py", f"`{CLIENT}`, `managers/runtime/supervisor.py`"),
    Documented("app/coordination/data_pipeline_orchestrator.py", f"`{CLIENT}.CircuitBreaker`, `managers/pipeline.py`"),
    Documented("app/coordination/event_router.py", f"`{CLIENT}`, `managers/events/event_router.py`"),
    Documented(
        "app/coordination/feedback_loop_controller.py", "`managers/deciders/learning/feedback_loop_controller.py`"
    ),
    Documented(
        "app/coordination/pipeline_actions.py",
        f"`{CLIENT}.trigger_data_sync`, `trigger_training` and `trigger_promotion`",
    ),
    Documented("app/core/event_bus.py", f"`{CLIENT}.get_event_bus`"),
    Documented("app/core/node.py", "`managers/machine/node_folder.py`, `managers/state/records/members.py`"),
    Documented("app/distributed/cross_process_events.py", f"`{CLIENT}`: publishing and subscribing over HTTP"),
    Documented("app/distributed/data_events.py", f"`{CLIENT}.DataEventType`"),
    Documented("app/distributed/stage_events.py", f"`{CLIENT}`: one router for all events"),
    Documented("app/training/game_gauntlet.py", f"`{CLIENT}.GameGauntlet`"),
    Documented("app/training/promotion_controller.py", f"`{CLIENT}.PromotionController`"),
    Documented("app/training/rollback_manager.py", f"`{CLIENT}.RollbackManager`"),
    Documented("app/training/unified_signals.py", f"`{CLIENT}.UnifiedSignalComputer`"),
    unavailable("app/core/ssh.py", "nodes call each other over HTTP; SSH is not used"),
    Documented("app/coordination/auto_sync_daemon.py", f"the daemons SHARD_SYNC, MODEL_SYNC and PART_SYNC; {SYNC}"),
    Documented("app/coordination/daemon_adapters.py", f"`{CLIENT}.get_daemon_adapter`"),
    Documented("app/coordination/p2p_backend.py", f"`{CLIENT}`"),
    Documented("app/coordination/sync_bandwidth.py", f"`{CLIENT}.BandwidthCoordinatedRsync`"),
    Documented("app/coordination/sync_facade.py", f"`{CLIENT}.SyncFacade`, {SYNC}"),
    Documented(
        "app/coordination/unified_distribution_daemon.py",
        f"the daemons MODEL_SYNC and MODEL_DISTRIBUTION; `{CLIENT}.check_model_availability`",
    ),
    Documented("app/distributed/p2p_sync.py", f"`p2p/exchange/`; {SYNC}"),
    Documented("app/distributed/unified_data_sync.py", f"`p2p/exchange/`; {SYNC}"),
)

SCRIPTS = (
    Documented("scripts/master_loop.py", f"{LOOP} (`--config`, `--watch`, `--status`)"),
    Documented("scripts/unified_ai_loop.py", f"{LOOP} (`--halt`, `--resume`)"),
    Documented("scripts/auto_promote.py", f"{PROMOTE}, same options"),
    Documented("scripts/model_promotion_manager.py", f"{PROMOTE} (`--candidate`, `--daemon`, `--rollback`)"),
    Documented("scripts/run_model_elo_tournament.py", "`ringrift tournament`"),
    Documented("scripts/run_diverse_tournaments.py", "`ringrift tournament`"),
    Documented("scripts/run_strength_regression_gate.py", "`ringrift gate`"),
    Documented("scripts/p2p_orchestrator.py", "`ringrift-p2p`, same options"),
    Documented("scripts/unified_cluster_monitor.py", f"{LOOP} `--watch`"),
    Documented(
        "scripts/launch_daemons.py",
        f"{LOOP} runs all daemons; control them with `ringrift daemons` (`--all`, `--sync`, "
        f"`--training-only`, `--status`)",
    ),
    Documented("scripts/unified_data_sync.py", SYNC),
    Documented("scripts/cluster_orchestrator.py", "`ringrift-p2p` on every node"),
    Documented("deploy/install-services.sh", SAME),
    Documented("deploy/install-grafana-dashboard.sh", SAME),
    Documented("deploy/setup_node_resilience.sh", SAME),
    Documented("deploy/setup_node_resilience_macos.sh", SAME),
    Documented("deploy/deploy_cluster_resilience.py", SAME),
)

DEPRECATED = (  # by the documents themselves
    Documented("scripts/continuous_improvement_daemon.py", LOOP),
    Documented("scripts/improvement_cycle_manager.py", LOOP),
    Documented("ringrift-improvement.service", "the service `unified-ai-loop`"),
    Documented("scripts/pipeline_orchestrator.py", f"{LOOP}; `ringrift gate` to run only a check"),
    Documented("scripts/auto_promote_best_models.py", PROMOTE),
    Documented("scripts/auto_promote_weights.py", PROMOTE),
    Documented("app/coordination/unified_event_coordinator.py", f"`{CLIENT}`: the names are the same"),
    Documented("app/coordination/node_health_monitor.py", f"`{CLIENT}.get_health_check_orchestrator`"),
    Documented("app/coordination/model_distribution_daemon.py", "the daemons MODEL_SYNC and MODEL_DISTRIBUTION"),
    Documented("app/coordination/npz_distribution_daemon.py", "the daemon SHARD_SYNC"),
    Documented("app/coordination/cluster/p2p.py", f"`{CLIENT}`"),
    Documented("app/coordination/cluster_monitor_daemon.py", f"{LOOP} `--watch`"),
    Documented("app/coordination/robust_cluster_monitor.py", f"{LOOP} `--watch`"),
    Documented("queue_populator_daemon", "the daemon QUEUE_POPULATOR"),
    Documented("model_distribution", "the daemons MODEL_SYNC and MODEL_DISTRIBUTION"),
    Documented("GAME_BATCH_READY", "now called SELFPLAY_COMPLETE; both names work"),
    Documented("EVALUATION_RESULT", "now called EVALUATION_COMPLETED; both names work"),
    Documented("RINGRIFT_UNIFIED_LOOP_LEGACY", f"not needed: {LOOP} always has `--halt` and `--resume`"),
    Documented("app/coordination/sync_coordinator.py", f"`{CLIENT}.SyncFacade`"),
    Documented("app/distributed/sync_orchestrator.py", f"`{CLIENT}.SyncFacade`"),
    unavailable("lambda_idle", NO_SHUTDOWN),
    Documented("vast_idle", IDLE_SHUTDOWN),
    Documented("replication_monitor", "the daemon SHARD_SYNC"),
)

CLASSES = (  # which the documents describe, but do not import; loops, services and files too
    unavailable("PipelineOrchestrator", f"{LOOP} runs the pipeline; the `trigger_*` functions run its stages by hand"),
    unavailable("SyncRouter", "`SyncPlanner().generate_sync_plan()` shows which nodes each file will come from"),
    Documented("JobReaperLoop", "the daemon JOB_REAPER"),
    Documented("QueuePopulatorLoop", "the daemon QUEUE_POPULATOR"),
    Documented("IdleDetectionLoop", "the daemon DISPATCHER; for rented machines IDLE_SHUTDOWN"),
    Documented("ValidationLoop", "the daemon FEEDBACK_LOOP"),
    unavailable("EloSyncLoop", "not needed: ratings are part of the replicated state"),
    Documented("unified-ai-loop", SERVICE),
    Documented("model-promoter", SERVICE),
    Documented("shadow-tournament", SERVICE),
    Documented("streaming-data-collector", SERVICE),
    Documented("ringrift-resilience", SERVICE),
    Documented("config/distributed_hosts.yaml", "unchanged; `config/distributed_hosts.example.yaml` shows the format"),
    Documented("config/promotion_daemon.yaml", f"unchanged: the settings for {PROMOTE} `--daemon`"),
    Documented("/etc/ringrift/node.conf", "unchanged: this machine's settings"),
    Documented("HYBRID", "`exchange.strategy: hybrid`, the default: nodes pass nets on to each other"),
    Documented("EPHEMERAL", "`exchange.strategy: ephemeral`: games are copied and transfers rerouted within 5 s"),
    Documented("BROADCAST", "`exchange.strategy: broadcast`: the leader sends nets to every node"),
    Documented("AUTO", "`exchange.strategy: auto`: ephemeral on spot machines, hybrid on the others"),
    Documented("AutoScalingLoop", "the daemon AUTO_SCALING, on a node that rents machines"),
    Documented("DATA_SYNC_COMPLETED", "the event with the same name"),
)

EXPORTS = {row.name: row.target for row in IMPORTS if row.target} | {
    "attach": "p2p.client.attached:attach",
    "detach": "p2p.client.attached:detach",
    "status": "p2p.client.cluster_status:status",
    "NodeUnreachable": "p2p.transport.client.errors:NodeUnreachable",
    "NodeRefusal": "p2p.transport.client.errors:NodeRefusal",
    "NotYetAvailable": "p2p.client.not_yet:NotYetAvailable",
}
# What to use instead of missing names
MEANWHILE = {row.name: row.replacement for row in (*IMPORTS, *CLASSES) if not row.available}
