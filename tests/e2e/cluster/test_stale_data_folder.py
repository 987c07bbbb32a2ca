"""A node is restored from an old copy of its folder while its cluster lives on; another has a state of its own."""

import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster, is_converged

NAMES = "abc"
FORGOT = "its data folder was restored from an old backup"
DIFFERS = "its state diverged from the other voters"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, NAMES)
    try:
        yield made
    finally:
        made.end()


def start(cluster: ProcessCluster, name: str) -> None:
    cluster.start(name, NAMES.replace(name, ""))


def three(found: Sequence[JsonResponse]) -> bool:
    return is_converged(found) and found[0]["voters"] == [*NAMES]


def halted(status: JsonResponse) -> str:
    halt = status["halt"]
    return str(halt["reason"]) if isinstance(halt, dict) else ""


def named(found: Sequence[JsonResponse], trouble: str) -> bool:
    """Whether every node says in its health what is wrong with a node."""
    return all(trouble in str(it["health"]) for it in found)


def test_a_cluster_has_one_state_again_after_a_voter_came_back_with_an_old_copy(cluster: ProcessCluster):
    for name in NAMES:
        start(cluster, name)
    leader = str(cluster.until(three)[0]["leader_id"])
    restored, away = sorted({*NAMES} - {leader})
    cluster.stop(restored)
    copy = shutil.copytree(cluster.folder / restored, cluster.folder / "copy")

    def restore() -> None:
        shutil.rmtree(cluster.folder / restored)
        shutil.copytree(copy, cluster.folder / restored)

    start(cluster, restored)
    cluster.until(three)
    assert cluster.request(leader, "POST", "/admin/halt", {"reason": "kept"})["changed"]
    cluster.until(lambda found: three(found) and all(halted(it) == "kept" for it in found))
    cluster.stop(restored)
    restore()
    start(cluster, restored)
    cluster.until(lambda found: three(found) and named(found, f"{restored}: {FORGOT}"))
    assert halted(cluster.request(restored)) == "kept"

    cluster.stop(away)
    assert cluster.request(leader, "POST", "/admin/resume", {})["changed"]
    assert cluster.request(leader, "POST", "/admin/halt", {"reason": "lost"})["changed"]
    cluster.until(lambda found: all(halted(it) == "lost" for it in found))
    cluster.stop(restored)
    cluster.stop(leader)
    restore()
    start(cluster, restored)
    start(cluster, away)
    cluster.until(
        lambda found: is_converged(found) and {halted(it) for it in found} <= {"", "kept"}
    )  # nobody knows better
    start(cluster, leader)
    found = cluster.until(lambda found: three(found) and named(found, f"{leader}: {DIFFERS}"))
    assert "lost" not in {halted(it) for it in found}


def test_a_voter_with_another_state_than_the_others_is_named_and_takes_theirs(cluster: ProcessCluster):
    for name in "ab":
        start(cluster, name)
    cluster.start("c", "ab", module=("-m", "tests.e2e.programs.faulty_node"), environment={"ODD_STATE": "1"})
    cluster.until(three)
    assert cluster.request("a", "POST", "/admin/halt", {"reason": "missed"})["changed"]
    cluster.until(lambda found: [halted(it) for it in found] == ["missed", "missed", ""])
    cluster.until(lambda found: named(found, f"c: {DIFFERS}"))
    cluster.until(lambda found: three(found) and {halted(it) for it in found} == {"missed"})
