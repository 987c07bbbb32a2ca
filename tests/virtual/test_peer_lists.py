"""Two clusters whose nodes come to know of each other stay two and say so; lists that overlap make one leader each."""

import pytest

from tests.soak.peer_lists import LISTS, LeaderHistory, start
from tests.support.nodes.process_cluster import is_converged


@pytest.fixture
def watch(cluster):
    return LeaderHistory(cluster)


def in_clusters(watch: LeaderHistory, *names: str) -> bool:
    watch.look()
    return sorted("".join(it) for it in watch.cluster_ids().values()) == sorted(names)


def doctor(cluster, name):
    settings = (f"--set={setting}" for setting in (*cluster.settings, f"node.port={cluster.ports[name]}"))
    return cluster.command("doctor", "--data-dir", cluster.folder / name, *settings).stdout


def test_clusters_of_disjoint_lists_never_merge_whatever_their_nodes_are_told_later(watch: LeaderHistory):
    cluster = watch.cluster
    start(watch, LISTS["disjoint"], "abcd", 0.0)
    cluster.until(lambda statuses: in_clusters(watch, "ab", "cd") and all(it.get("leader_id") for it in statuses))
    ids = {name: next(iter(watch.ids[name])) for name in "abcd"}

    cluster.kill("b")
    cluster.start("b", "ac")
    told = f"(c) is in the cluster {ids['c']}, but this node is in {ids['b']}; clusters are never merged"
    cluster.until(lambda _found: told in str(cluster.request("b").get("notes")))
    cluster.start("e", "bd")
    cluster.until(
        lambda _found: "for you to choose a cluster: the peers are in" in str(cluster.request("e").get("waits_for"))
    )
    assert "never merged" in doctor(cluster, "b")
    assert "for you to choose a cluster" in doctor(cluster, "e")

    watch.settle(2.0)
    assert in_clusters(watch, "ab", "cd")
    assert not watch.faults()


def test_lists_that_overlap_make_one_cluster_with_one_leader(watch: LeaderHistory):
    start(watch, LISTS["star"], "abcd", 1.0)  # each needs d, which adopts one cluster; other lists may make two
    watch.cluster.until(lambda statuses: in_clusters(watch, "abcd") and is_converged(statuses))
    watch.settle(2.0)
    assert not watch.faults()
    assert in_clusters(watch, "abcd")
