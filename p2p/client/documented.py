"""Lists the documented imports, scripts, modules and classes of the original service, and their replacements here.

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
class NameMapping:
    """A documented name and its replacement."""

    documented_name: str  # a dotted name, or the path of a script or module
    replacement: str  # its replacement, or what to use until this version has one
    target: str = ""  # module:attribute, if `p2p.client` exports the name
    available: bool = True  # whether this version has it

    @property
    def short_name(self) -> str:
        """The last part of a dotted name, which an import statement names."""
        return self.documented_name.rpartition(".")[2]


def missing_row(documented_name: str, replacement: str) -> NameMapping:
    """Return a documented name that this version does not have."""
    return NameMapping(documented_name, replacement, available=False)


def _exported_row(documented_name: str, replacement: str, module: str) -> NameMapping:
    """Return a documented name that `module` defines under the same name."""
    return NameMapping(documented_name, replacement, f"{module}:{documented_name.rpartition('.')[2]}")


IMPORTS = (
    _exported_row("app.coordination.event_router.get_router", "the node's router", EVENTS),
    _exported_row("app.coordination.event_router.get_event_router", "the same as `get_router`", EVENTS),
    _exported_row("app.core.event_bus.get_event_bus", "the same as `get_router`", EVENTS),
    _exported_row("app.distributed.data_events.get_data_event_bus", "the same as `get_router`", EVENTS),
    _exported_row("app.coordination.event_router.get_event_coordinator", "the same as `get_router`", EVENTS),
    _exported_row(
        "app.coordination.event_router.publish", "publishes an event on the node; awaiting it is optional", EVENTS
    ),
    _exported_row(
        "app.coordination.event_router.emit_training_started",
        "`(config, source=None, **fields)` publishes TRAINING_STARTED",
        EVENTS,
    ),
    _exported_row("app.coordination.event_router.emit_training_completed", "the same for TRAINING_COMPLETED", EVENTS),
    _exported_row(
        "app.coordination.event_router.EventRouter", "the class of a node's router", "managers.events.event_router"
    ),
    _exported_row(
        "app.coordination.event_router.UnifiedEventCoordinator",
        "`UnifiedEventCoordinator()` gives the node's router",
        EVENTS,
    ),
    _exported_row(
        "app.coordination.event_router.CoordinatorStats",
        "the result of `router.coordinator_stats()`",
        "managers.events.event_router",
    ),
    _exported_row(
        "app.distributed.data_events.DataEventType",
        "any new name is an event type of your own; names of [events](../reference/events.md)",
        "managers.events.base",
    ),
    _exported_row(
        "app.training.promotion_controller.PromotionController",
        "`PromotionController()` or `.get_instance()`: `await .evaluate_and_promote(...)`, `.last_evaluation`, "
        "`await .force(...)`",
        "p2p.client.promotion",
    ),
    _exported_row(
        "app.training.rollback_manager.RollbackManager",
        "`RollbackManager(registry, thresholds=...)`: `.should_rollback`, `.rollback_model`, "
        "`.get_rollback_history`, `.set_baseline`; `thresholds` apply to its `should_rollback`, and a baseline "
        "counts on every node",
        "p2p.client.rollback",
    ),
    _exported_row(
        "app.training.rollback_manager.RollbackThresholds", "same fields and defaults", "ringrift_core.registry"
    ),
    _exported_row(
        "app.training.rollback_manager.create_rollback_alert_rules",
        "rules for Prometheus, as text ([metrics](../reference/metrics.md))",
        "ringrift_core.registry",
    ),
    _exported_row(
        "app.training.model_registry.ModelRegistry",
        'the registry of a folder (`root="models"`)',
        "ringrift_core.registry",
    ),
    _exported_row(
        "app.training.game_gauntlet.GameGauntlet",
        "runs a gauntlet in this process, as `ringrift gauntlet` does",
        "ringrift_core.evaluation.gate.gauntlet",
    ),
    _exported_row(
        "app.training.unified_signals.UnifiedSignalComputer",
        "`(settings).compute_signals(state, game, now)`; `/status` has the signals of a node",
        "managers.deciders.signal_computer",
    ),
    _exported_row(
        "app.coordination.daemon_manager.get_daemon_manager",
        "`await .start_all()`, `await .start(DaemonType.X)`, `await .stop(...)`, `.get_daemon_status(...)`",
        DAEMONS,
    ),
    _exported_row("app.coordination.daemon_manager.DaemonManager", "the class of `get_daemon_manager()`", DAEMONS),
    _exported_row("app.coordination.daemon_manager.DaemonType", "names of daemons", DAEMONS),
    _exported_row("app.coordination.loop_manager.LoopManager", '`.get_loop_status("JobReaperLoop")`', DAEMONS),
    _exported_row("app.coordination.loop_manager.get_loop_manager", "gives a `LoopManager`", DAEMONS),
    _exported_row(
        "app.coordination.health_check_orchestrator.get_health_check_orchestrator",
        "`await .check_node_health(node_id)`: `.status`, `.reasons`",
        "p2p.client.health",
    ),
    _exported_row(
        "app.coordination.data_pipeline_orchestrator.CircuitBreaker",
        "`.can_execute()`, `.record_success(name)`, `.record_failure(name, why)`",
        "managers.runtime.circuit_breaker",
    ),
    _exported_row(
        "app.coordination.pipeline_actions.trigger_promotion",
        "`await trigger_promotion(model_path, board_type, num_players)`: `.success`, `.duration_seconds`, `.error`",
        ACTIONS,
    ),
    _exported_row(
        "app.coordination.unified_distribution_daemon.check_model_availability",
        "which nodes have the champion's net: node id to bool",
        "p2p.client.cluster_status",
    ),
    _exported_row(
        "app.coordination.unified_distribution_daemon.wait_for_model_distribution",
        "`await ...(model, timeout=300)`; TimeoutError names the nodes that do not have it",
        "p2p.client.cluster_status",
    ),
    _exported_row(
        "app.coordination.sync_facade.SyncFacade",
        "`await .sync_games(config_key=...)`, `.sync_models(model_path=...)`, `.sync(what)`: the node fetches "
        "missing files now; `.success`, `.files`, `.problems`",
        SYNC_FACADE,
    ),
    _exported_row("app.coordination.sync_facade.sync", "fetches missing `games`, `models` or `all` now", SYNC_FACADE),
    _exported_row(
        "app.coordination.auto_sync_daemon.AutoSyncDaemon",
        "`await AutoSyncDaemon.get_instance().trigger_urgent_sync(config_key)`: the node fetches missing shards now",
        SYNC_FACADE,
    ),
    _exported_row(
        "app.coordination.auto_sync_daemon.SyncStrategy",
        "`HYBRID`, `BROADCAST`, `EPHEMERAL` and `AUTO`, for `AutoSyncDaemon.set_strategy` and `SyncFacade.sync_models`",
        SYNC_FACADE,
    ),
    _exported_row(
        "app.coordination.pipeline_actions.trigger_data_sync",
        "`await trigger_data_sync(board_type, num_players)`: `.success`, `.duration_seconds`, `.error`",
        ACTIONS,
    ),
    _exported_row(
        "app.coordination.pipeline_actions.trigger_npz_export",
        "`await trigger_npz_export(board_type, num_players)` collects the replay window from all nodes as NPZ shards "
        "in `.result.output_path`; training does not need it",
        ACTIONS,
    ),
    _exported_row(
        "app.coordination.pipeline_actions.trigger_training",
        "`await trigger_training(board_type, num_players)` trains a net now and waits for it",
        ACTIONS,
    ),
    _exported_row(
        "app.coordination.pipeline_actions.trigger_evaluation",
        "`await trigger_evaluation(model_path, board_type, num_players)`: the gauntlet that the net would have to pass "
        "now, played on this machine; nothing is promoted",
        ACTIONS,
    ),
    _exported_row(
        "app.coordination.sync_bandwidth.BandwidthCoordinatedRsync",
        "`await .sync(source, dest, host, priority)` runs rsync when capacity is available: `.success`, `.error`",
        BANDWIDTH,
    ),
    _exported_row("app.coordination.sync_bandwidth.TransferPriority", "LOW, NORMAL, HIGH, CRITICAL", BANDWIDTH),
    _exported_row(
        "app.coordination.sync_bandwidth.get_bandwidth_manager",
        "`.get_status()`: the transfers of `BandwidthCoordinatedRsync` in this process; nodes have the setting "
        "`exchange.bandwidth_mbit`",
        BANDWIDTH,
    ),
    _exported_row(
        "app.coordination.daemon_adapters.get_daemon_adapter",
        "`await get_daemon_adapter(DaemonType.X).run()` keeps a daemon running; `.role`: the role a node must "
        "hold to run it",
        ADAPTERS,
    ),
    _exported_row(
        "scripts.p2p.managers.NodeSelector",
        "`NodeSelector(state, unfit)`; `.rank_nodes(job)` with a breakdown of each score, `.select_best_node(job)`",
        "managers.deciders.scheduling.node_selector",
    ),
    _exported_row(
        "scripts.p2p.managers.SyncPlanner",
        "`.generate_sync_plan()`: what the node will fetch from others; `await .execute_sync_plan()` has it do so now",
        SYNC_FACADE,
    ),
    _exported_row(
        "scripts.p2p.managers.P2POrchestrator",
        "has `.job_manager`, `.selfplay_scheduler`, `.training_coordinator`, `.sync_planner`, `.node_selector` and"
        " `.state_manager`",
        ORCHESTRATOR,
    ),
    _exported_row(
        "scripts.p2p.managers.JobManager",
        "`.run_gpu_selfplay_job(node, config)`, `.run_training(node, config)`, `.cleanup_completed_jobs()`",
        ORCHESTRATOR,
    ),
    _exported_row(
        "scripts.p2p.managers.SelfplayScheduler",
        "`.pick_weighted_config(node)`, `.get_hybrid_job_targets(node)`",
        ORCHESTRATOR,
    ),
    _exported_row(
        "scripts.p2p.managers.TrainingCoordinator",
        "`.dispatch_training_job(config_key, node)`, `.handle_training_completion(job)`",
        ORCHESTRATOR,
    ),
    _exported_row(
        "scripts.p2p.managers.StateManager",
        "`.get_cluster_epoch()`, `.load_state()`; `.save_state(path)` writes a copy",
        ORCHESTRATOR,
    ),
    _exported_row(
        "scripts.p2p.managers.unretire",
        "`unretire(node)` or `ringrift-p2p nodes unretire` ends a drain or pause; a machine that was offline "
        "rejoins automatically",
        ORCHESTRATOR,
    ),
    _exported_row(
        "app.coordination.daemon_adapters.DistillationDaemonAdapter",
        "the adapter of DISTILLATION, with the setting `training.distilled_size`",
        ADAPTERS,
    ),
    _exported_row(
        "app.coordination.daemon_adapters.PromotionDaemonAdapter",
        "the adapter of AUTO_PROMOTION; PROMOTION_LEADER is the role LEADER",
        ADAPTERS,
    ),
    _exported_row(
        "app.coordination.daemon_adapters.ExternalDriveSyncAdapter",
        "the adapter of EXTERNAL_SYNC, on a node with `exchange.backup_folder`",
        ADAPTERS,
    ),
    _exported_row(
        "app.coordination.daemon_adapters.VastCpuPipelineAdapter",
        "the adapter of RENTER, on a node with a provider's API key; VAST_PIPELINE_LEADER is the role RENTER",
        ADAPTERS,
    ),
    _exported_row("app.coordination.daemon_adapters.UnifiedReplicationDaemon", "the adapter of SHARD_SYNC", ADAPTERS),
    _exported_row("app.coordination.daemon_adapters.UnifiedQueuePopulator", "the adapter of QUEUE_POPULATOR", ADAPTERS),
    _exported_row(
        "app.coordination.daemon_adapters.UnifiedIdleShutdownDaemon",
        "the adapter of IDLE_SHUTDOWN, on a node with a provider's API key",
        ADAPTERS,
    ),
    _exported_row("app.coordination.daemon_adapters.AutoEvaluationDaemon", "the adapter of FEEDBACK_LOOP", ADAPTERS),
    _exported_row("app.coordination.daemon_adapters.CurriculumIntegration", "the adapter of CURRICULUM", ADAPTERS),
    _exported_row(
        "app.coordination.unified_distribution_daemon.UnifiedDistributionDaemon",
        "the adapter of MODEL_DISTRIBUTION",
        ADAPTERS,
    ),
    NameMapping(
        "app.coordination.feedback_loop_controller.FeedbackLoopController",
        "the adapter of FEEDBACK_LOOP",
        f"{ADAPTERS}:AutoEvaluationDaemon",
    ),
    _exported_row(
        "app.coordination.health_check_orchestrator.HealthCheckOrchestrator",
        "the class of `get_health_check_orchestrator()`",
        "p2p.client.health",
    ),
    NameMapping(
        "app.coordination.sync_facade.SyncCoordinator", "the same as `SyncFacade`", "p2p.client.sync_facade:SyncFacade"
    ),
    NameMapping(
        "app.coordination.sync_facade.DistributedSyncCoordinator",
        "the same as `SyncFacade`",
        "p2p.client.sync_facade:SyncFacade",
    ),
    _exported_row(
        "app.coordination.sync_bandwidth.BandwidthManager",
        "`BandwidthManager(total_mbit)`: the limits of its transfers stay within the total",
        BANDWIDTH,
    ),
    NameMapping("app.core.event_bus.EventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    NameMapping("app.distributed.data_events.DataEventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    NameMapping("app.distributed.stage_events.StageEventBus", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
    NameMapping(
        "app.distributed.cross_process_events.CrossProcessEventQueue", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"
    ),
    NameMapping("app.coordination.event_router.UnifiedEventRouter", ROUTER, f"{EVENTS}:UnifiedEventCoordinator"),
)

MODULES = (
    NameMapping("app/config/thresholds.py", "settings `promotion` and `rollback`"),
    NameMapping("app/coordination/daemon_manager.py", f"`{CLIENT}`, `managers/runtime/supervisor.py`"),
    NameMapping("app/coordination/data_pipeline_orchestrator.py", f"`{CLIENT}.CircuitBreaker`, `managers/pipeline.py`"),
    NameMapping("app/coordination/event_router.py", f"`{CLIENT}`, `managers/events/event_router.py`"),
    NameMapping(
        "app/coordination/feedback_loop_controller.py", "`managers/deciders/learning/feedback_loop_controller.py`"
    ),
    NameMapping(
        "app/coordination/pipeline_actions.py",
        f"`{CLIENT}.trigger_data_sync`, `trigger_training` and `trigger_promotion`",
    ),
    NameMapping("app/core/event_bus.py", f"`{CLIENT}.get_event_bus`"),
    NameMapping("app/core/node.py", "`managers/machine/node_folder.py`, `managers/state/records/members.py`"),
    NameMapping("app/distributed/cross_process_events.py", f"`{CLIENT}`: publishing and subscribing over HTTP"),
    NameMapping("app/distributed/data_events.py", f"`{CLIENT}.DataEventType`"),
    NameMapping("app/distributed/stage_events.py", f"`{CLIENT}`: one router for all events"),
    NameMapping("app/training/game_gauntlet.py", f"`{CLIENT}.GameGauntlet`"),
    NameMapping("app/training/promotion_controller.py", f"`{CLIENT}.PromotionController`"),
    NameMapping("app/training/rollback_manager.py", f"`{CLIENT}.RollbackManager`"),
    NameMapping("app/training/unified_signals.py", f"`{CLIENT}.UnifiedSignalComputer`"),
    missing_row("app/core/ssh.py", "nodes call each other over HTTP; SSH is not used"),
    NameMapping("app/coordination/auto_sync_daemon.py", f"the daemons SHARD_SYNC, MODEL_SYNC and PART_SYNC; {SYNC}"),
    NameMapping("app/coordination/daemon_adapters.py", f"`{CLIENT}.get_daemon_adapter`"),
    NameMapping("app/coordination/p2p_backend.py", f"`{CLIENT}`"),
    NameMapping("app/coordination/sync_bandwidth.py", f"`{CLIENT}.BandwidthCoordinatedRsync`"),
    NameMapping("app/coordination/sync_facade.py", f"`{CLIENT}.SyncFacade`, {SYNC}"),
    NameMapping(
        "app/coordination/unified_distribution_daemon.py",
        f"the daemons MODEL_SYNC and MODEL_DISTRIBUTION; `{CLIENT}.check_model_availability`",
    ),
    NameMapping("app/distributed/p2p_sync.py", f"`p2p/exchange/`; {SYNC}"),
    NameMapping("app/distributed/unified_data_sync.py", f"`p2p/exchange/`; {SYNC}"),
)

SCRIPTS = (
    NameMapping("scripts/master_loop.py", f"{LOOP} (`--config`, `--watch`, `--status`)"),
    NameMapping("scripts/unified_ai_loop.py", f"{LOOP} (`--halt`, `--resume`)"),
    NameMapping("scripts/auto_promote.py", f"{PROMOTE}, same options"),
    NameMapping("scripts/model_promotion_manager.py", f"{PROMOTE} (`--candidate`, `--daemon`, `--rollback`)"),
    NameMapping("scripts/run_model_elo_tournament.py", "`ringrift tournament`"),
    NameMapping("scripts/run_diverse_tournaments.py", "`ringrift tournament`"),
    NameMapping("scripts/run_strength_regression_gate.py", "`ringrift gate`"),
    NameMapping("scripts/p2p_orchestrator.py", "`ringrift-p2p`, same options"),
    NameMapping("scripts/unified_cluster_monitor.py", f"{LOOP} `--watch`"),
    NameMapping(
        "scripts/launch_daemons.py",
        f"{LOOP} runs all daemons; control them with `ringrift daemons` (`--all`, `--sync`, "
        f"`--training-only`, `--status`)",
    ),
    NameMapping("scripts/unified_data_sync.py", SYNC),
    NameMapping("scripts/cluster_orchestrator.py", "`ringrift-p2p` on every node"),
    NameMapping("deploy/install-services.sh", SAME),
    NameMapping("deploy/install-grafana-dashboard.sh", SAME),
    NameMapping("deploy/setup_node_resilience.sh", SAME),
    NameMapping("deploy/setup_node_resilience_macos.sh", SAME),
    NameMapping("deploy/deploy_cluster_resilience.py", SAME),
)

DEPRECATED = (  # names that were already deprecated in the original service
    NameMapping("scripts/continuous_improvement_daemon.py", LOOP),
    NameMapping("scripts/improvement_cycle_manager.py", LOOP),
    NameMapping("ringrift-improvement.service", "the service `unified-ai-loop`"),
    NameMapping("scripts/pipeline_orchestrator.py", f"{LOOP}; `ringrift gate` to run only a check"),
    NameMapping("scripts/auto_promote_best_models.py", PROMOTE),
    NameMapping("scripts/auto_promote_weights.py", PROMOTE),
    NameMapping("app/coordination/unified_event_coordinator.py", f"`{CLIENT}`: the names are the same"),
    NameMapping("app/coordination/node_health_monitor.py", f"`{CLIENT}.get_health_check_orchestrator`"),
    NameMapping("app/coordination/model_distribution_daemon.py", "the daemons MODEL_SYNC and MODEL_DISTRIBUTION"),
    NameMapping("app/coordination/npz_distribution_daemon.py", "the daemon SHARD_SYNC"),
    NameMapping("app/coordination/cluster/p2p.py", f"`{CLIENT}`"),
    NameMapping("app/coordination/cluster_monitor_daemon.py", f"{LOOP} `--watch`"),
    NameMapping("app/coordination/robust_cluster_monitor.py", f"{LOOP} `--watch`"),
    NameMapping("queue_populator_daemon", "the daemon QUEUE_POPULATOR"),
    NameMapping("model_distribution", "the daemons MODEL_SYNC and MODEL_DISTRIBUTION"),
    NameMapping("GAME_BATCH_READY", "now called SELFPLAY_COMPLETE; both names work"),
    NameMapping("EVALUATION_RESULT", "now called EVALUATION_COMPLETED; both names work"),
    NameMapping("RINGRIFT_UNIFIED_LOOP_LEGACY", f"not needed: {LOOP} always has `--halt` and `--resume`"),
    NameMapping("app/coordination/sync_coordinator.py", f"`{CLIENT}.SyncFacade`"),
    NameMapping("app/distributed/sync_orchestrator.py", f"`{CLIENT}.SyncFacade`"),
    missing_row("lambda_idle", NO_SHUTDOWN),
    NameMapping("vast_idle", IDLE_SHUTDOWN),
    NameMapping("replication_monitor", "the daemon SHARD_SYNC"),
)

CLASSES = (  # classes, loops, services and files that are documented without an import path
    missing_row("PipelineOrchestrator", f"{LOOP} runs the pipeline; the `trigger_*` functions run its stages by hand"),
    missing_row("SyncRouter", "`SyncPlanner().generate_sync_plan()` shows which nodes each file will come from"),
    NameMapping("JobReaperLoop", "the daemon JOB_REAPER"),
    NameMapping("QueuePopulatorLoop", "the daemon QUEUE_POPULATOR"),
    NameMapping("IdleDetectionLoop", "the daemon DISPATCHER; for rented machines IDLE_SHUTDOWN"),
    NameMapping("ValidationLoop", "the daemon FEEDBACK_LOOP"),
    missing_row("EloSyncLoop", "not needed: ratings are part of the replicated state"),
    NameMapping("unified-ai-loop", SERVICE),
    NameMapping("model-promoter", SERVICE),
    NameMapping("shadow-tournament", SERVICE),
    NameMapping("streaming-data-collector", SERVICE),
    NameMapping("ringrift-resilience", SERVICE),
    NameMapping("config/distributed_hosts.yaml", "unchanged; `config/distributed_hosts.example.yaml` shows the format"),
    NameMapping("config/promotion_daemon.yaml", f"unchanged: the settings for {PROMOTE} `--daemon`"),
    NameMapping("/etc/ringrift/node.conf", "unchanged: this machine's settings"),
    NameMapping("HYBRID", "`exchange.strategy: hybrid`, the default: nodes pass nets on to each other"),
    NameMapping("EPHEMERAL", "`exchange.strategy: ephemeral`: games are copied and transfers rerouted within 5 s"),
    NameMapping("BROADCAST", "`exchange.strategy: broadcast`: the leader sends nets to every node"),
    NameMapping("AUTO", "`exchange.strategy: auto`: ephemeral on spot machines, hybrid on the others"),
    NameMapping("AutoScalingLoop", "the daemon AUTO_SCALING, on a node that rents machines"),
    NameMapping("DATA_SYNC_COMPLETED", "the event with the same name"),
)

EXPORTS = {row.short_name: row.target for row in IMPORTS if row.target} | {
    "attach": "p2p.client.attached:attach",
    "detach": "p2p.client.attached:detach",
    "status": "p2p.client.cluster_status:status",
    "NodeUnreachable": "p2p.transport.client.errors:NodeUnreachable",
    "NodeRefusal": "p2p.transport.client.errors:NodeRefusal",
    "NotYetAvailable": "p2p.client.not_yet:NotYetAvailable",
}
# What to use instead of missing names
MEANWHILE = {row.short_name: row.replacement for row in (*IMPORTS, *CLASSES) if not row.available}
