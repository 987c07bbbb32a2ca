"""Sections found in `unified_loop.yaml` files of earlier programs, and what replaces them."""

from collections.abc import Mapping

_HOSTS = "list SSH machines in config/distributed_hosts.yaml, which deploy/deploy_cluster_resilience.py reads"
_EXCHANGE = "nodes exchange games, nets and ratings automatically; set the limits in the exchange section"
_MESH = "nodes find and monitor each other automatically; list their addresses in node.peers"
_LEARNING = "RingRift does not need this section; choose a net size with training.size"
_VERDICT = "gauntlets and shadow tournaments evaluate each net; see the evaluation and promotion sections"

RETIRED_SECTIONS: Mapping[str, str] = {
    "adaptive_control": "the scheduler and curriculum sections control how compute time is allocated",
    "alerting": "alerts are Prometheus rules, in deploy/grafana/ringrift-alerts.yaml",
    "auto_scaling": "RingRift uses the machines that run a node; to rent more, see the rental section",
    "auto_sync": _EXCHANGE,
    "cluster": _MESH,
    "cluster_sync": _EXCHANGE,
    "cmaes": "the heuristic's weights are not tuned; trained nets replace the heuristic",
    "daemon": "`ringrift loop` does all this work in one program",
    "data_aggregation": _EXCHANGE,
    "data_ingestion": _EXCHANGE,
    "elo_sync": _EXCHANGE,
    "elo_targets": "training has no target: it continues until it is stopped",
    "external_drive_sync": "node.data_dir may be a folder on any drive",
    "gauntlet": _VERDICT,
    "hosts": _HOSTS,
    "hosts_config_path": "pass the path of that file to deploy/deploy_cluster_resilience.py with --hosts",
    "model_pruning": "champions are never deleted; exchange.nets_gb limits the space for other old nets",
    "model_validation": _VERDICT,
    "nas": _LEARNING,
    "notifications": "use notify.url",
    "p2p": _MESH,
    "p2p_daemon": _MESH,
    "p2p_voters": (
        "the cluster chooses its voters; set node.coordinator to prefer a machine, or node.spot to use it only "
        "as a last resort"
    ),
    "pbt": _LEARNING,
    "pipeline": "`ringrift loop` runs every step; the training, evaluation and promotion sections "
    "control when each one runs",
    "plateau_detection": "training continues with the same settings until it is stopped",
    "proactive_monitoring": "`/advice` and the dashboard show what is wrong and what to do",
    "protocols": (
        "the protocols are not configurable; set node.swim_enabled or node.raft_enabled to false to turn off "
        "gossip or Raft"
    ),
    "provider_detection": _MESH,
    "provider_timeouts": _MESH,
    "queue_populator": "the leader keeps every free core busy; set the weights in the scheduler section",
    "regression": "the rollback section controls when a net is rolled back",
    "replay_buffer": "the training section controls which games a net learns from",
    "resource_targets": "node.cores and jobs.memory_gb_max limit how much of a machine is used",
    "safeguards": "set the limits in the safety and jobs sections",
    "self_healing": _MESH,
    "ssh": _HOSTS,
    "storage": "everything is in node.data_dir",
    "sync_routing": _EXCHANGE,
    "tournament": _VERDICT,
    "validation": _VERDICT,
}
