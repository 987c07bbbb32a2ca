"""Three real nodes keep learning while they run two experiments; the leader is killed during each.

python -m tests.soak.experiments FOLDER [--experiments 1]
"""

import argparse
import time
from contextlib import suppress
from pathlib import Path

import psutil

from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster, is_converged
from tests.support.system.waiting import wait_until

GAME, NODES, SHARE = "hex8_2p", "abc", 0.3
LEARNING = (
    f"games=[{GAME}]", "node.disable_local_tasks=false", "node.cores=1", "selfplay.sims=8", "training.steps=20",
    "training.batch_size=64", "training.trigger_threshold_games=20", "training.min_interval_seconds=60",
    "promotion.skip_gauntlet=true",
)  # fmt: skip
EXPERIMENTS = (  # the request, its games and its verdict
    ({"players": ["champion:64", "champion:16"], "games": 120}, 120, "better"),
    ({"variants": [{"learning_rate": 0.5}], "parent": "champion", "seeds": 4, "games": 40, "sims": 4}, 160, "worse"),
)


def start(cluster, node):
    cluster.start(node, [peer for peer in cluster.processes if peer != node])


def await_leader(cluster):
    statuses = cluster.until(lambda statuses: is_converged(statuses) and len(statuses[0]["voters"]) == len(NODES))
    return statuses[0]["leader_id"]


def get(cluster, path):
    return wait_until(
        lambda: next(filter(None, (cluster.request(node, path=path) for node in cluster.processes)), None)
    )


def succeeded(cluster, kind):
    return {job["id"] for job in get(cluster, f"/jobs?kind={kind}&status=succeeded")["jobs"]}


def count_trial_processes(cluster):
    """By the operating system, so that the share does not rest on the cluster's own accounts."""
    count = 0
    for node in cluster.processes.values():
        for child in psutil.Process(node.pid).children():
            with suppress(psutil.Error):
                count += "/trial-" in " ".join(child.cmdline())
    return count


def run_experiment(cluster, request, games, verdict):
    trials, runs = succeeded(cluster, "trial"), succeeded(cluster, "training")
    leader = await_leader(cluster)
    wait_until(lambda: "plan" in cluster.request(leader, "POST", "/admin/experiments", {**request, "dry_run": True}))
    report = cluster.request(leader, "POST", "/admin/experiments", {**request, "share": SHARE})
    print(*report["plan"], sep="\n", flush=True)
    path, killed, busy_s, capacity_s, at = f"/experiments/{report['id']}", False, 0.0, 0.0, time.monotonic()
    while report["status"] == "running":
        time.sleep(1)
        busy, elapsed_s, at = count_trial_processes(cluster), time.monotonic() - at, time.monotonic()
        busy_s, capacity_s = busy_s + busy * elapsed_s, capacity_s + len(cluster.processes) * elapsed_s
        if not killed and busy and report["trials"]:
            leader, killed = await_leader(cluster), True
            cluster.kill(leader)
        elif leader not in cluster.processes and get(cluster, "/status").get("leader_id") in cluster.processes:
            start(cluster, leader)
        report |= get(cluster, path)
    new_runs, (variant,) = succeeded(cluster, "training") - runs, report["variants"]
    print(report["summary"], report["cost"], *report["trials"], sep="\n")
    print(
        f"killed {leader}; trial processes had {busy_s / capacity_s:.0%}; {len(new_runs)} runs of the loop", flush=True
    )
    assert (killed, variant["verdict"], variant["games"]) == (True, verdict, games)
    assert sorted(trial["job"] for trial in report["trials"]) == sorted(succeeded(cluster, "trial") - trials)
    assert max(abs(share - SHARE) for share in (busy_s / capacity_s, report["used_share"])) <= 0.1
    assert new_runs


def main(folder, count):
    folder.mkdir(parents=True)
    cluster = ProcessCluster(folder, NODES, (*SETTINGS, *LEARNING))
    try:
        for node in NODES:
            start(cluster, node)
            cluster.until(is_converged)
        promotion = {"model_path": "expert", "board_type": "hex8", "num_players": 2, "force": True}
        cluster.request(await_leader(cluster), "POST", "/admin/promote", promotion)
        for experiment in EXPERIMENTS[:count]:
            run_experiment(cluster, *experiment)
    finally:
        cluster.end()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--experiments", type=int, default=len(EXPERIMENTS))
    options = parser.parse_args()
    main(options.folder.absolute(), options.experiments)
