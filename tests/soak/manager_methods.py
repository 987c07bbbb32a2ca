"""Runs a whole learning cycle by hand, with the documented manager methods: `python -m tests.soak.manager_methods`."""

import asyncio
import tempfile
from pathlib import Path

from p2p import client
from tests.e2e.operations.test_manager_methods import GAME, calling, manual_cluster
from tests.support.system.waiting import wait_until

SHORT_JOBS = (
    "training.bootstrap_steps=4", "training.batch_size=16", "training.precision=fp32", "evaluation.games=16",
    "evaluation.games_max=16",
)  # fmt: skip


def run_cycle(cluster):
    jobs, coordinator = client.JobManager(), client.TrainingCoordinator()
    jobs.wait_for_job(jobs.run_gpu_selfplay_job(None, {"board_type": "hex8", "num_players": 2, "num_games": 16}))
    wait_until(lambda: "nodes" in cluster.request("owner", path="/admin/scheduling?kind=training"), "counted games")
    run = coordinator.dispatch_training_job(GAME, "worker")
    result = coordinator.handle_training_completion(run)
    print(result)
    assert result.win_rates
    assert coordinator.handle_training_completion(run) == result
    assert cluster.request("owner", path="/jobs?kind=gauntlet")["total"] == 1
    return result.sha256


def check_baseline(cluster, net):
    assert asyncio.run(client.PromotionController().force(f"versions/{net}.pth", "hex8", 2, "a test")).promoted
    wait_until(
        lambda: cluster.request("owner", path="/jobs?kind=rating&status=succeeded")["total"], "the champion's rating"
    )
    client.RollbackManager().set_baseline(GAME, {"elo": 9000})
    with calling(cluster, "owner"):
        is_due, reason = client.RollbackManager().should_rollback(GAME)
    print(reason)
    assert is_due


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder, manual_cluster(Path(folder), *SHORT_JOBS) as nodes:
        check_baseline(nodes, run_cycle(nodes))
