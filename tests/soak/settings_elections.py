"""Real nodes with different local settings lose their leader again and again; the effective settings must not change.

python -m tests.soak.settings_elections FOLDER [--nodes 5] [--kills 20]

After each election a follower gets a bad change and a good one; the time until all nodes use it is measured.
"""

import argparse
import statistics
from pathlib import Path
from time import monotonic

from ringrift_core.config.settings_patch import flatten_cluster_values
from tests.support.nodes.process_cluster import ProcessCluster, is_converged
from tests.support.system.waiting import wait_until

LOCAL = {
    "a": ("profile=demo", "promotion.auto_promote=false"),
    "b": (),
    "c": ("games=[hex8_3p]", "training.steps=77"),
    "d": ("promotion.auto_promote=true", "seed=9"),
    "e": ("selfplay.sims=99",),
}
PROPAGATION_MAX_S = 5.0


def read_effective(cluster, node):
    """The cluster-wide values in force on a node; {} if it does not respond."""
    return flatten_cluster_values(cluster.request(node, path="/config").get("settings", {}))


def start(cluster, node, *more):
    cluster.start(node, list(cluster.processes), *LOCAL[node], *more)


def await_leader(cluster, expected):
    """Wait until all running nodes agree on a leader; no node may show other settings meanwhile."""

    def is_settled(statuses):
        values = [read_effective(cluster, node) for node in cluster.processes]
        assert all(effective in ({}, expected) for effective in values), (values, expected)
        stopped = cluster.ports.keys() - cluster.processes.keys()
        is_voting = (
            len(status.get("voters", ())) == len(cluster.ports) and set(status["missing_voters"]) <= stopped
            for status in statuses
        )
        return all(values) and is_converged(statuses) and all(is_voting)

    return cluster.until(is_settled)[0]["leader_id"]


def found_cluster(cluster):
    """Start all nodes, `a` first; returns its settings."""
    start(cluster, "a")
    expected = wait_until(lambda: read_effective(cluster, "a"))
    assert (expected["games"], expected["promotion.auto_promote"]) == (["square8_2p"], False)
    for node in list(cluster.ports)[1:]:
        start(cluster, node)
    await_leader(cluster, expected)
    return expected


def change_at_follower(cluster, expected):
    """Send a bad and a good change, and update `expected`; returns the seconds until all nodes use the good one."""
    follower = min(cluster.processes.keys() - {await_leader(cluster, expected)})
    change = {"training.steps": expected["training.steps"] + 1}
    refusal = cluster.request(follower, "POST", "/admin/config", {"set": {**change, "seed": -1}})
    assert "seed is -1" in refusal["error"]["message"], refusal
    await_leader(cluster, expected)
    began = monotonic()
    result = cluster.request(follower, "POST", "/admin/config", {"set": change})
    assert result.get("changed"), result
    expected.update(change)
    wait_until(lambda: all(read_effective(cluster, node) == expected for node in cluster.processes), poll_s=0.01)
    return monotonic() - began


def replace_leader(cluster, expected):
    """Kill the leader, and restart it unchanged after the election; returns its name."""
    leader = await_leader(cluster, expected)
    cluster.kill(leader)
    await_leader(cluster, expected)
    start(cluster, leader)
    wait_until(lambda: cluster.request(leader, path="/config/cluster").get("ignored") is not None)
    await_leader(cluster, expected)
    return leader


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=5)
    parser.add_argument("--kills", type=int, default=20)
    options = parser.parse_args()
    options.folder.mkdir(parents=True)
    cluster, delays_s = ProcessCluster(options.folder, list(LOCAL)[: options.nodes]), []
    try:
        expected = found_cluster(cluster)
        for kill in range(1, options.kills + 1):
            killed = replace_leader(cluster, expected)
            delays_s.append(change_at_follower(cluster, expected))
            print(f"kill {kill}: {killed}; a change reached all nodes in {delays_s[-1]:.2f} s", flush=True)
        assert cluster.request("a", path="/config/cluster")["revision"] == 1 + options.kills
    finally:
        cluster.end()
    print(
        f"no election changed a setting; propagation: median {statistics.median(delays_s):.2f} s, "
        f"maximum {max(delays_s):.2f} s (target {PROPAGATION_MAX_S:g} s)"
    )


if __name__ == "__main__":
    main()
