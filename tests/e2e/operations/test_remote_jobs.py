"""Jobs on another node: their logs are read and followed from here, and one is ended for good."""

from collections.abc import Iterator
from pathlib import Path
from time import monotonic, sleep

import pytest

from tests.support.nodes.process_cluster import COMPUTES, SETTINGS, WAIT_S, JsonResponse, ProcessCluster, is_converged


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "ab", (*SETTINGS[:-1], "jobs.stop_seconds=30"))  # for a job that ends in good order
    try:
        yield made
    finally:
        made.end()


def job_with_games(cluster: ProcessCluster) -> str:
    """The first job on b that has stored games, by its log as a tells it."""
    until = monotonic() + WAIT_S
    while True:
        for job in rows(cluster.request("a", path="/jobs?status=running"), "jobs"):
            log = cluster.request("a", path=f"/jobs/{job['id']}/log")
            if " shard: name " in str(log.get("lines")):
                assert (job["node"], log["node"], log["ended"]) == ("b", "b", False)
                return str(job["id"])
        assert monotonic() < until
        sleep(0.2)


def rows(answer: JsonResponse, name: str) -> list[JsonResponse]:
    found = answer.get(name, [])
    assert isinstance(found, list)
    return found


def test_the_log_of_a_job_on_another_node_is_read_and_followed_here_until_the_job_is_cancelled(cluster: ProcessCluster):
    cluster.start("a")
    cluster.until(lambda found: found[0]["role"] == "leader")
    cluster.start("b", "a", COMPUTES)
    cluster.until(is_converged)

    job, here = job_with_games(cluster), ("--data-dir", str(cluster.folder / "a"))
    shards = {path.name for path in (cluster.folder / "b" / "data" / "shards").rglob("*.npz")}
    typed = cluster.command("jobs", "cancel", job, "--reason", "enough", "--data-dir", str(cluster.folder / "b"))
    assert typed.stdout.startswith(f"{job}: cancelled: enough; its finished games are kept"), typed

    followed = cluster.command("jobs", "log", job, "--follow", *here)
    assert followed.returncode == 0
    lines = followed.stdout.splitlines()
    assert lines[0].startswith("[fence ")
    assert " done: " in lines[-1], "it has ended in good order, with the games that it had begun to store"
    assert shards <= {path.name for path in (cluster.folder / "b" / "data" / "shards").rglob("*.npz")}

    seen = {str(it["node_id"]): it for it in rows(cluster.request("b", path="/nodes"), "nodes")}
    assert (seen["b"]["self"], seen["a"]["self"]) == (True, False)
    assert seen["b"]["resources"], "b passes on what the leader knows"
