"""A person pauses, drains, removes and invites nodes of a real cluster; a removed node ends and stays out."""

from collections.abc import Iterator
from pathlib import Path
from time import monotonic, sleep

import pytest

from p2p.membership.join.guest_tokens import redeem_join_token
from tests.e2e.faults.test_faulty_nodes import COMPUTES, ODD, processes_of
from tests.support.nodes.process_cluster import SETTINGS, WAIT_S, JsonResponse, ProcessCluster, is_converged

JOBS = {"ODD_JOB": "tests.e2e.programs.idle_job"}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abcg", (*SETTINGS, "exchange.interval_seconds=1"), ODD)
    try:
        yield made
    finally:
        made.end()


def ordered(cluster: ProcessCluster, at: str, order: str, node: str) -> JsonResponse:
    """An order to a node, repeated until it is done."""
    until = monotonic() + WAIT_S
    while True:
        answer = cluster.request(at, "POST", f"/admin/nodes/{node}/{order}", {})
        if answer.get("done"):
            return answer
        assert monotonic() < until, answer
        sleep(0.1)


def invited(cluster: ProcessCluster, at: str) -> str:
    """Start a node with a token of its own; its name."""
    (row,) = cluster.request(at, "POST", "/admin/tokens", {})["tokens"]  # type: ignore[misc]
    name: str = row["node"]
    assert redeem_join_token(cluster.folder / name, row["token"]) == name
    cluster.ports[name] = cluster.ports["g"]
    cluster.start(name)
    return name


def works(cluster: ProcessCluster, name: str) -> None:
    """Wait until a node runs a job."""
    until = monotonic() + WAIT_S
    while not processes_of(cluster.folder / name):
        assert monotonic() < until
        sleep(0.1)


def test_a_node_is_paused_drained_and_removed(cluster: ProcessCluster):
    cluster.start("a")
    cluster.until(lambda found: found[0]["role"] == "leader")
    cluster.start("b", "a", COMPUTES, environment=JOBS)
    cluster.start("c", "a")
    cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "b", "c"])

    works(cluster, "b")
    typed = cluster.command("nodes", "pause", "b", "--for", "2h", "--data-dir", str(cluster.folder / "c"))
    assert typed.stdout.startswith("b is paused for its owner until "), typed
    assert processes_of(cluster.folder / "b") == []
    assert "paused for its owner" in str(cluster.request("a", path="/nodes"))
    ordered(cluster, "b", "resume", "b")
    works(cluster, "b")

    assert str(ordered(cluster, "c", "drain", "b")["text"]).startswith("b is drained: its machine can be switched off")
    assert str(ordered(cluster, "c", "remove", "b")["text"]) == "b was removed; its name can be used again"
    assert cluster.processes.pop("b").wait(WAIT_S) == 2
    cluster.until(lambda found: is_converged(found) and found[0]["voters"] == ["a", "c"])
    cluster.start("b", "a")
    assert cluster.processes.pop("b").wait(WAIT_S) == 2, "it will not rejoin automatically"
    assert (cluster.folder / "b.log").read_text().count("b was removed from its cluster") == 2

    invited(cluster, "a")
    cluster.until(lambda found: len(found) == 3 and is_converged(found) and found[0]["voters"] == ["a", "c"])

    cluster.kill("c")
    assert ordered(cluster, "a", "pause", "a")["text"] == "a is paused for its owner", "without a majority"
