"""The documented manager methods, called at a follower of a real cluster. Training is in tests/soak."""

import asyncio
import os
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from p2p import client
from p2p.client import DataEventType, NodeRefusal, P2POrchestrator
from ringrift_core.errors import RulesError
from ringrift_core.selfplay.shard_io import read_manifest
from tests.support.nodes.process_cluster import SETTINGS, WAIT_S, ProcessCluster, is_converged
from tests.support.system.waiting import wait_until

GAME = "hex8_2p"


@contextmanager
def manual_cluster(folder, *settings):
    """A leader without cores that queues no jobs by itself, and a worker, which `p2p.client` calls."""
    cluster = ProcessCluster(folder, ("owner", "worker"), (*SETTINGS, "selfplay.bootstrap_sims=2", *settings))
    (folder / "drive").mkdir()
    try:
        cluster.start("owner")
        cluster.until(is_converged)
        for daemon in ("QUEUE_POPULATOR", "TRAINING_COORDINATOR", "FEEDBACK_LOOP", "SHADOW_TOURNAMENT"):
            assert cluster.request("owner", "POST", f"/admin/daemons/{daemon}/stop", {})["state"] == "stopped"
        backup = f"exchange.backup_folder={folder / 'drive/unplugged'}"
        cluster.start("worker", ["owner"], "node.disable_local_tasks=false", "node.cores=1", backup)
        cluster.until(is_converged)
        resume = "/admin/nodes/worker/resume"
        wait_until(lambda: cluster.request("owner", "POST", resume, {}).get("done"), "the leader to reach the worker")
        with calling(cluster, "worker"):
            wait_until(P2POrchestrator().node_selector.select_best_node)
            yield cluster
    finally:
        cluster.end()


def calling(cluster, node):
    return patch.dict(os.environ, RINGRIFT_P2P_URL=f"http://127.0.0.1:{cluster.ports[node]}")


@pytest.fixture(scope="module")
def running_cluster(tmp_path_factory):
    with manual_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


@pytest.fixture
def cluster(running_cluster):
    with calling(running_cluster, "worker"):
        yield running_cluster


def has_counted_games(cluster):
    return any(learner["data"] for learner in cluster.request("owner", path="/admin/state")["learners"].values())


def test_requested_games_are_played_and_another_node_exports_them(cluster):
    orchestrator = P2POrchestrator()
    jobs, scheduler = orchestrator.job_manager, orchestrator.selfplay_scheduler
    assert "no games" in asyncio.run(client.trigger_npz_export("hex8", 2)).error
    assert [scheduler.get_hybrid_job_targets(node).cpu for node in ("owner", {"node_id": "worker"})] == [0, 1]
    config = {"config_key": scheduler.pick_weighted_config("worker"), "num_games": 2}
    job = jobs.wait_for_job(jobs.run_gpu_selfplay_job("worker", config), WAIT_S)
    assert (job.status, job.node, job.outcome["games"]) == ("succeeded", "worker", 2)
    assert jobs.cleanup_completed_jobs() == ()
    with pytest.raises(RulesError, match="not a training job"):
        orchestrator.training_coordinator.handle_training_completion(job)
    with calling(cluster, "owner"):
        wait_until(lambda: has_counted_games(cluster), "the games to be counted")
        export = asyncio.run(client.trigger_npz_export(board_type="hex8", num_players=2, iteration=1))
    assert export.success, export
    assert sum(read_manifest(path).counts.games for path in Path(export.result.output_path).glob("*.npz")) == 2


@pytest.mark.parametrize(
    ("node", "config", "message"),
    [
        ("owner", GAME, "no cores"),
        ("nobody", GAME, "unknown node"),
        (7, GAME, "not a node"),
        ("worker", "square8_3p", "does not train"),
        ("worker", {"config_key": GAME, "num_games": 0}, "num_games"),
    ],
)
def test_an_impossible_request_says_why(cluster, node, config, message):
    with pytest.raises((NodeRefusal, RulesError), match=message):
        client.JobManager().run_gpu_selfplay_job(node, config)


def test_unretire_ends_a_drain(cluster):
    selector = P2POrchestrator().node_selector
    cluster.request("owner", "POST", "/admin/nodes/worker/drain", {})
    assert selector.select_best_node() is None
    assert client.unretire("worker").done
    assert wait_until(selector.select_best_node) == "worker"


def test_the_state_can_be_read_and_copied(cluster, tmp_path):
    manager = client.StateManager()
    assert manager.get_cluster_epoch() == cluster.request("owner")["epoch"]
    assert manager.load_state()["cluster_id"] in manager.save_state(tmp_path / "state.json").read_text()


def test_a_custom_event_reaches_a_subscriber_of_another_node(cluster):
    bus, received, payload = client.StageEventBus(), [], {"source": "mine", "scores": [1, {"a": None}]}
    bus.subscribe(DataEventType.YOUR_EVENT, lambda event: received.append((event.type, event.payload)))
    try:
        with calling(cluster, "owner"):  # events are lost until gossip has connected the nodes
            wait_until(lambda: client.publish(DataEventType.YOUR_EVENT, payload) and received, poll_s=0.5)
    finally:
        bus.close()
    assert received[0] == (DataEventType.YOUR_EVENT, payload)
    assert cluster.request("worker", path="/events?types=custom.your_event")["events"][0]["payload"] == payload


def test_an_adapter_restarts_its_daemon(cluster):
    adapter = client.ExternalDriveSyncAdapter()
    asyncio.run(client.get_daemon_manager().stop(adapter.daemon))
    wait_until(lambda: not asyncio.run(adapter.check()))
    wait_until(lambda: asyncio.run(adapter.check()))


def test_the_node_validates_and_applies_the_thresholds_of_a_request(cluster):
    manager = client.RollbackManager(thresholds=client.RollbackThresholds(elo_drop_threshold=7))
    assert manager.should_rollback(GAME) == (False, f"{GAME} has no champion")
    path = f"/admin/rollback/{GAME}?elo_drop_threshold="
    assert cluster.request("worker", path=f"{path}7")["thresholds"]["elo_drop_threshold"] == 7
    for value in ("many", "-1", "nan", "inf"):
        assert cluster.request("worker", path=path + value)["error"]["code"] == "bad_request"
