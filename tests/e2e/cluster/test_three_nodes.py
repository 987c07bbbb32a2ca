"""Three real nodes: a cluster of one grows, agrees, and outlives its leader."""

import json
import shutil
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster, is_converged
from tests.support.system.urls import open_url
from tests.support.system.waiting import DEADLINE_S


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abc")
    try:
        yield made
    finally:
        made.end()


def three(found: Sequence[JsonResponse]) -> bool:
    return is_converged(found) and found[0]["voters"] == ["a", "b", "c"]


def named_at(hosts: Sequence[str]) -> list[str]:
    """The names of the nodes that answer at some addresses, as a person's loop over `alive_hosts` finds them."""
    found = []
    for host in hosts:
        with open_url(f"http://{host}/health", timeout=DEADLINE_S) as answer:
            found.append(json.loads(answer.read())["node_id"])
    return found


@contextmanager
def standing_still(cluster: ProcessCluster, name: str) -> Iterator[None]:
    """Stop the main process of a node, but not its raft process, and leave it out of the cluster meanwhile."""
    process = cluster.processes.pop(name)
    process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        process.send_signal(signal.SIGCONT)
        cluster.processes[name] = process


def test_a_cluster_of_one_grows_to_three_keeps_what_it_knows_and_outlives_its_leader(cluster: ProcessCluster):
    cluster.start("a")
    (alone,) = cluster.until(lambda found: found[0]["role"] == "leader")
    assert cluster.request("a", "POST", "/admin/halt", {"reason": "kept"})["changed"]

    cluster.start("b", "a")
    cluster.start("c", "a")
    grown = cluster.until(three)
    assert {it["cluster_id"] for it in grown} == {alone["cluster_id"]}
    assert all(isinstance(it["halt"], dict) and it["halt"]["reason"] == "kept" for it in grown)
    assert all(named_at(it["alive_hosts"]) == it["alive_peers"] for it in grown)

    follower = next(str(it["node_id"]) for it in grown if it["role"] == "follower")
    assert cluster.request(follower, "POST", "/admin/resume", {})["changed"], "the leader carries it out"

    stopped = str(grown[0]["leader_id"])
    with standing_still(cluster, stopped):
        cluster.until(lambda found: all(f"{stopped}: its main process" in str(it["health"]) for it in found))
        assert {cluster.request(name)["role"] for name in cluster.processes} == {"leader", "follower"}
    grown = cluster.until(three)

    leader = str(grown[0]["leader_id"])
    assert leader != stopped
    cluster.kill(leader)
    left = cluster.until(lambda found: is_converged(found) and found[0]["leader_id"] != leader)
    assert int(str(left[0]["epoch"])) > int(str(grown[0]["epoch"]))
    assert all(it["halt"] is None for it in left)

    copy = shutil.copytree(cluster.folder / leader, cluster.folder / "copy")
    cluster.start(leader, "abc".replace(leader, ""))
    back = cluster.until(three)
    assert {it["cluster_id"] for it in back} == {alone["cluster_id"]}
    twin = cluster.command("--data-dir", str(copy), "--port", "0")
    assert (twin.returncode, f"{copy} is a copy: its node is already running at" in twin.stderr) == (2, True), twin
