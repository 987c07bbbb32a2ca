"""Nodes that are not as they should be come to a cluster with a champion; each is handled, and told in `/status`.

All of them speak TLS.
"""

import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.report.status_records import NodeStatus
from p2p.client.node_http import NodeHttp
from ringrift_core.registry.model_files import file_sha256
from tests.support.nodes.process_cluster import JsonResponse, ProcessCluster, is_converged
from tests.unit.registry.nets import saved_net

COMPUTES = "node.disable_local_tasks=false"
FULL = "node.disk_floor_gb=1000000"
ODD = "tests.e2e.programs.faulty_node"
GAME = "hex8_2p"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ProcessCluster]:
    made = ProcessCluster(tmp_path, "abcdef")
    made.use_tls()
    try:
        yield made
    finally:
        made.end()


def peer(status: JsonResponse, name: str) -> JsonResponse:
    rows = status["peers"]
    assert isinstance(rows, list)
    return next((it for it in rows if it["node_id"] == name), {})


def canonical(cluster: ProcessCluster, name: str) -> str:
    path = NodeFolder(cluster.folder / name).models / f"canonical_{GAME}.pth"
    return (file_sha256(path) or "") if path.exists() else ""


def crowned(cluster: ProcessCluster) -> str:
    """A champion, by hand, of a cluster of one."""
    net = saved_net(cluster.folder, 1)
    models = NodeFolder(cluster.folder / "a").models
    models.mkdir(exist_ok=True)
    shutil.copy(net.path, models / net.path.name)
    wish = {"model_path": net.path.name, "board_type": "hex8", "num_players": 2, "force": True, "reason": "first"}
    assert "number" in cluster.request("a", "POST", "/admin/promote", wish)
    cluster.until(lambda _found: canonical(cluster, "a") == net.sha256)
    return net.sha256


def ask_over_https(cluster: ProcessCluster, found: Sequence[JsonResponse], monkeypatch: pytest.MonkeyPatch) -> None:
    """A follower hands an order on to the leader; a command and the Python client trust the certificate."""
    follower = next(str(it["node_id"]) for it in found if it["role"] == "follower")
    for order in ("halt", "resume"):
        assert cluster.request(follower, "POST", f"/admin/{order}", {}).get("changed"), "the leader carries it out"
    url = f"https://127.0.0.1:{cluster.ports['a']}"
    with monkeypatch.context() as environment:
        environment.setenv("SSL_CERT_FILE", str(cluster.folder / "cluster.pem"))
        assert NodeHttp(url).get("/status", NodeStatus).node_id == "a"
        assert cluster.command("status", "--url", url).returncode == 0


def test_a_champion_is_kept_by_a_cluster_that_grows_and_nodes_that_do_not_fit_get_no_jobs(
    cluster: ProcessCluster, monkeypatch: pytest.MonkeyPatch
):
    cluster.start("a")
    cluster.until(lambda found: found[0]["role"] == "leader")
    champion = crowned(cluster)

    cluster.start("b", "a")
    cluster.start("c", "ab", COMPUTES, FULL)
    grown = cluster.until(
        lambda found: (
            is_converged(found)
            and found[0]["voters"] == ["a", "b", "c"]
            and {canonical(cluster, name) for name in "abc"} == {champion}
        )
    )
    assert all(champion in str(it["champions"]) for it in grown)
    ask_over_https(cluster, grown, monkeypatch)

    monkeypatch.setenv("ODD_RULES", "f" * 64)
    cluster.start("d", "abc", COMPUTES, module=("-m", ODD))
    monkeypatch.delenv("ODD_RULES")

    leader = str(grown[0]["leader_id"])
    cluster.until(lambda _found: "plays by other rules" in str(peer(cluster.request(leader), "d").get("unfit")))
    own = cluster.request("c")["self"]
    assert isinstance(own, dict)
    assert "node.disk_floor_gb" in str(own["unfit"])
    if leader != "c":  # until it polls the voters again, the leader may still show that c waits for an election
        cluster.until(lambda _: "node.disk_floor_gb" in str(peer(cluster.request(leader), "c").get("unfit")))

    cluster.kill("d")  # its disk is gone with it; a node of that name comes back with another key
    shutil.rmtree(cluster.folder / "d")
    cluster.start("d", "abc")
    assert cluster.wait_for_exit("d") != 0
    assert (
        "the name d is already in use: choose another (--node-id), or restore that node's identity/node.key"
        in (cluster.folder / "d.log").read_text()
    )
    jobs = cluster.request(leader)["jobs"]
    assert isinstance(jobs, list)
    assert {it["node"] for it in jobs} <= {None}
