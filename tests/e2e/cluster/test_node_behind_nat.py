"""A laptop behind NAT, which nobody can dial, works like the other nodes of its cluster."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from ringrift_core.registry.model_files import file_sha256
from tests.killer.cluster import learning_settings
from tests.soak.servers import GAME, ServerCluster, crown, require_hosts, servers, voting
from tests.support.nodes.process_cluster import JsonResponse
from tests.support.system.skips import slow

COMPUTES = ("node.disable_local_tasks=false", "node.cores=1")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ServerCluster]:
    """Three servers that compute nothing, and the laptop `l`, which has played games that count."""
    require_hosts()
    with servers(tmp_path, {**dict.fromkeys("abc", "public"), "l": "nat"}) as made:
        made.settings = [*learning_settings(), "node.disable_local_tasks=true"]
        made.joins_hosts = True
        made.module = ("-m", "tests.soak.programs.easy_gate_node")
        for name in "abc":
            made.start(name)
        made.until(voting)
        made.start("l", "", *COMPUTES)
        made.until(lambda found: len(found) == 4 and games(made) > 0)
        yield made


def games(cluster: ServerCluster) -> int:
    """How many games count, by any server: only the laptop plays."""
    found = cluster.request("a").get("games")
    return sum(int(it["games"]) for it in found) if isinstance(found, list) else 0


def test_a_laptop_behind_nat_plays_and_gets_champions(cluster: ServerCluster):
    assert "error" not in cluster.request("a", "POST", "/admin/nodes/l/pause", {})  # more games would only cost time
    cluster.until(lambda _found: "it still works through relays" in str(cluster.request("l").get("notes")))
    rows = cluster.request("a", path="/nodes")["nodes"]
    assert isinstance(rows, list)
    assert [it["addresses"] for it in rows if it["node_id"] == "l"] == [[]]
    crown(cluster, "abcl")


@slow("a laptop trains for minutes")
def test_a_laptop_behind_nat_trains_a_champion_for_all_and_nothing_is_lost_with_it(cluster: ServerCluster):
    cluster.until(lambda found: bool(champion(found[0])))
    sha256 = champion(cluster.request("a"))
    for name in "abcl":
        installed = NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth"
        cluster.until(lambda _found, path=installed: path.exists() and file_sha256(path) == sha256)
    cluster.until(lambda found: all(knows(it, sha256) for it in found))

    counted = games(cluster)
    cluster.kill("l")
    cluster.until(lambda found: all("l" not in it["alive_peers"] for it in found))
    for name in "abc":
        status = cluster.request(name)
        assert status["missing"] == [], "the others have all games that count"
        assert champion(status) == sha256
    assert games(cluster) >= counted


def champion(status: JsonResponse) -> str:
    """The digest of the champion, "" before there is one: only the laptop can have trained it."""
    found = status["games"]
    assert isinstance(found, list)
    return next((it["champion"]["sha256"] for it in found if it["champion"]), "")


def knows(status: JsonResponse, sha256: str) -> bool:
    """Whether a node knows that the laptop has installed a champion."""
    distribution = status["model_distribution"]
    assert isinstance(distribution, dict)
    return "l" in distribution.get(sha256, {"nodes": ()})["nodes"]
