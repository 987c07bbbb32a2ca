"""Two of three machines are gone for good: a person has the third one go on alone, and the cluster grows again."""

import asyncio
import json
import shutil

from managers.machine.node_folder import NodeFolder
from managers.state.commands import AddNet, CommandEnvelope, CommandPayload, InitClusterId, Promote, encode
from p2p.node.data_folder import open_stopped_node_state
from ringrift_core.config.schema import Settings
from tests.support.builders.cluster_state import GAME
from tests.support.nodes.process_cluster import JsonResponse, is_converged
from tests.support.virtual.cluster import has_three_voters

OLD = "0" * 32


def crowned(cluster) -> str:
    """A node's folder as it is when a cluster of one has a champion; the champion.

    Its net is there: nodes that look for it in vain leave each other alone for a minute, and learn nothing meanwhile.
    """
    folder = cluster.folder / "a"
    net = cluster.jobs.register_net(NodeFolder(folder), GAME)
    bodies: tuple[CommandPayload, ...] = (
        InitClusterId(cluster_id=OLD),
        AddNet(game=GAME, sha256=net.sha256, version=1, parent=None, size_bytes=1, evaluations=0, samples_total=0),
        Promote(game=GAME, candidate=net.sha256, expected=None, how="manual", reason="a test", evidence=None),
    )

    async def write() -> None:
        async with open_stopped_node_state(Settings.model_validate({"node": {"data_dir": str(folder)}})) as consensus:
            for number, body in enumerate(bodies, 1):
                command = CommandEnvelope(client="test", sequence=number, at=1e9, body=body)
                result = await consensus.propose(encode(command), 10.0)
                assert result.accepted, result.reason

    asyncio.run(write())
    return net.sha256


def said(status: JsonResponse) -> str:
    return json.dumps(status.get("champions"))


def test_a_node_that_never_voted_goes_on_from_its_copy_when_the_only_voter_is_lost(cluster):
    champion = crowned(cluster)
    cluster.start("a")
    cluster.until(lambda statuses: statuses[0]["role"] == "leader")
    cluster.start("b", "a")
    cluster.until(is_converged)
    copy = NodeFolder(cluster.folder / "b").state_copy
    cluster.until(lambda _: copy.exists())
    cluster.kill("a")
    cluster.stop("b")
    done = cluster.command("voters", "recover", "--data-dir", str(cluster.folder / "b"), "--yes")
    assert (done.returncode, "run the recovery there instead" in done.stdout) == (0, True), done.stderr
    cluster.start("b")
    (alone,) = cluster.until(lambda statuses: statuses[0]["role"] == "leader")
    assert alone["cluster_id"] not in {OLD, None}
    assert champion in said(alone)


def test_a_voter_goes_on_alone_with_all_that_was_acknowledged_and_grows_to_three_again(cluster):
    champion = crowned(cluster)
    cluster.start("a")
    cluster.until(lambda statuses: statuses[0]["role"] == "leader")
    for name in "bc":
        cluster.start(name, "a")
    before = cluster.until(has_three_voters)
    assert {status["cluster_id"] for status in before} == {OLD}
    assert cluster.request("a", "POST", "/admin/halt", {"reason": "the last one"})["changed"]

    survivor = next(str(status["node_id"]) for status in before if status["role"] == "follower")
    cluster.until(lambda statuses: all(status["halt"] for status in statuses))
    for name in "abc".replace(survivor, ""):
        cluster.kill(name)
        if name != "a":
            shutil.rmtree(cluster.folder / name)
    cluster.until(lambda statuses: "no majority" in str(statuses[0]["health"]))
    assert "error" in cluster.request(survivor, "POST", "/admin/resume", {})
    folder = str(cluster.folder / survivor)
    running = cluster.command("voters", "recover", "--data-dir", folder, "--yes")
    assert (running.returncode, "is using the log in this folder" in running.stderr) == (2, True), running.stderr

    cluster.stop(survivor)
    refused = cluster.command("voters", "recover", "--data-dir", folder, typed="something else\n")
    assert (refused.returncode, "nothing was changed" in refused.stderr) == (2, True), refused.stderr
    done = cluster.command("voters", "recover", "--data-dir", folder, typed=f"{survivor}\n")
    assert done.returncode == 0, done.stderr
    assert OLD in done.stdout
    assert f"{GAME} {champion[:10]}" in done.stdout
    cluster.start(survivor)
    (alone,) = cluster.until(lambda statuses: statuses[0]["role"] == "leader")
    assert alone["cluster_id"] not in {OLD, None}
    assert isinstance(alone["halt"], dict)
    assert alone["halt"]["reason"] == "the last one"
    assert champion in said(alone)
    assert int(str(alone["epoch"])) > int(str(before[0]["seq"])) + 1_000_000
    assert cluster.request(survivor, "POST", "/admin/resume", {})["changed"]

    # an old voter that comes back after all is of another cluster, and writes nothing
    if survivor != "a":
        cluster.start("a", survivor)
        returned = cluster.until(lambda statuses: "voters leave" in str(statuses[-1]["health"]))[-1]
        assert (returned["node_id"], returned["cluster_id"], returned["role"]) == ("a", OLD, "follower")
        assert "error" in cluster.request("a", "POST", "/admin/resume", {})
        cluster.stop("a")
        left = cluster.command("voters", "leave", "--data-dir", str(cluster.folder / "a"), "--yes")
        assert left.returncode == 0, left.stderr

    cluster.start("d", survivor)
    cluster.start("a" if survivor != "a" else "e", survivor)
    grown = cluster.until(has_three_voters)
    assert {status["cluster_id"] for status in grown} == {alone["cluster_id"]}
    assert all(status["halt"] is None and champion in said(status) for status in grown)
