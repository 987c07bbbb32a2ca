"""Sections that `unified_loop.yaml` files of earlier programs have, and what does their work now."""

from collections.abc import Mapping

_HOSTS = (
    "machines that are reached over SSH are in config/distributed_hosts.yaml, for deploy/deploy_cluster_resilience.py"
)
_EXCHANGE = "nodes exchange games, nets and ratings automatically; the section exchange has the limits"
_MESH = "nodes find and monitor each other automatically; list their addresses in node.peers"
_LEARNING = "RingRift does not need it; training.size chooses among nets of fixed sizes"
_VERDICT = "gauntlets and shadow tournaments judge each net; see the sections evaluation and promotion"

OLDER_SECTIONS: Mapping[str, str] = {
    "adaptive_control": "the sections scheduler and curriculum decide what gets more computing time",
    "alerting": "alerts are Prometheus rules, in deploy/grafana/ringrift-alerts.yaml",
    "auto_scaling": "RingRift uses the machines that run a node, and rents none",
    "auto_sync": _EXCHANGE,
    "cluster": _MESH,
    "cluster_sync": _EXCHANGE,
    "cmaes": "the weights of the heuristic are fixed, and nets replace it",
    "daemon": "`ringrift loop` does all this work in one program",
    "data_aggregation": _EXCHANGE,
    "data_ingestion": _EXCHANGE,
    "elo_sync": _EXCHANGE,
    "elo_targets": "learning has no target: it continues until it is stopped",
    "external_drive_sync": "node.data_dir may be a folder on any drive",
    "gauntlet": _VERDICT,
    "hosts": _HOSTS,
    "hosts_config_path": "deploy/deploy_cluster_resilience.py takes the path of that file as --hosts",
    "model_pruning": "champions are never deleted; exchange.nets_gb limits the space for other old nets",
    "model_validation": _VERDICT,
    "nas": _LEARNING,
    "notifications": "use notify.url",
    "p2p": _MESH,
    "p2p_daemon": _MESH,
    "p2p_voters": "the cluster chooses its voters; node.coordinator prefers a machine, node.spot excludes it",
    "pbt": _LEARNING,
    "pipeline": "`ringrift loop` does all steps; the sections training, evaluation and promotion decide when",
    "plateau_detection": "learning continues unchanged until it is stopped",
    "proactive_monitoring": "`/advice` and the dashboard show what is wrong and what to do",
    "protocols": "each purpose has its own protocol; node.swim_enabled and node.raft_enabled turn off gossip and Raft",
    "provider_detection": _MESH,
    "provider_timeouts": _MESH,
    "queue_populator": "the leader keeps every free core busy; the section scheduler has the weights",
    "regression": "the section rollback decides when a net is rolled back",
    "replay_buffer": "the section training decides which games a net learns from",
    "resource_targets": "node.cores and jobs.memory_gb_max limit how much of a machine is used",
    "safeguards": "the sections safety and jobs have the limits",
    "self_healing": _MESH,
    "ssh": _HOSTS,
    "storage": "everything is in node.data_dir",
    "sync_routing": _EXCHANGE,
    "tournament": _VERDICT,
    "validation": _VERDICT,
}
