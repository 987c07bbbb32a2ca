"""A person pauses, drains, removes and invites nodes of a cluster; a removed node ends and stays out."""

from tests.support.nodes.process_cluster import COMPUTES, JsonResponse, is_converged


def ordered(cluster, at: str, order: str, node: str) -> JsonResponse:
    """An order to a node, repeated until it is done."""

    def send():
        response = cluster.request(at, "POST", f"/admin/nodes/{node}/{order}", {})
        return response.get("done") and response

    return cluster.wait(send)


def test_a_node_is_paused_drained_and_removed(cluster):
    cluster.start_voters(b=[COMPUTES])
    cluster.wait(lambda: cluster.jobs.running_on("b"))
    typed = cluster.command("nodes", "pause", "b", "--for", "2h", "--data-dir", str(cluster.folder / "c"))
    assert typed.stdout.startswith("b is paused for its owner until "), typed
    assert not cluster.jobs.running_on("b")
    assert "paused for its owner" in str(cluster.request("a", path="/nodes"))
    ordered(cluster, "b", "resume", "b")
    cluster.wait(lambda: cluster.jobs.running_on("b"))

    assert str(ordered(cluster, "c", "drain", "b")["text"]).startswith("b is drained: its machine can be switched off")
    assert str(ordered(cluster, "c", "remove", "b")["text"]) == "b was removed; its name can be used again"
    assert "b was removed from its cluster" in str(cluster.wait_for_exit("b"))
    cluster.until(lambda statuses: is_converged(statuses) and statuses[0]["voters"] == ["a", "c"])
    cluster.partition("b", "ac")
    cluster.start("b", "a")
    assert "b was removed from its cluster" in str(cluster.wait_for_exit("b")), "it remembers without asking"

    cluster.start_guest("a")
    cluster.until(
        lambda statuses: len(statuses) == 3 and is_converged(statuses) and statuses[0]["voters"] == ["a", "c"]
    )

    cluster.kill("c")
    assert ordered(cluster, "a", "pause", "a")["text"] == "a is paused for its owner", "without a majority"


def test_a_node_that_was_removed_while_it_was_off_returns_only_after_leaving(cluster):
    cluster.start("a")
    cluster.until(is_converged)
    cluster.start("b", "a", "node.non_voter=true")
    cluster.wait(lambda: cluster.is_serving("b"))
    cluster.stop("b")
    ordered(cluster, "a", "remove", "b")
    cluster.start("b", "a", "node.non_voter=true")
    assert "removed from this cluster while it was off" in str(cluster.wait_for_exit("b"))

    cluster.command("voters", "leave", "--yes", "--data-dir", str(cluster.folder / "b"))
    cluster.start("b", "a", "node.non_voter=true")
    cluster.wait(lambda: cluster.is_serving("b"))
    assert not cluster.nodes["a"].local.state.removed_nodes
