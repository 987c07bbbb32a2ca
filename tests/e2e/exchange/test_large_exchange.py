"""The exchange of a large cluster, on loopback: nodes read few lists, and files still get where they are needed."""

from collections import Counter
from pathlib import Path

import pytest

from managers.state import cluster_state
from managers.state.commands import AddNet, Promote, TakeRole
from managers.state.records.members import LEADER
from p2p.exchange import peer_manifests
from tests.e2e.guests.test_false_file_claims import GUEST, counted, real, unsearched  # noqa: F401 - a fixture
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.cluster_state import training
from tests.support.builders.training_shards import games, shard
from tests.support.nodes.file_holder import GAME, random_content

NAMES = tuple(f"n{number}" for number in range(1, 11))


@pytest.fixture(autouse=True)
def large(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cluster_state, "SMALL_CLUSTER_MAX", 3)


def copies(world: ExchangeCluster) -> Counter[str]:
    return Counter(stem for name in NAMES if name not in world.silent for stem in world[name].shards())


def test_every_shard_gets_two_copies_also_after_a_loss_though_each_node_reads_three_lists(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        made = dict.fromkeys((world[name].make(number) for number, name in enumerate(NAMES)), 2)
        assert [await world.look() for _ in range(2)] == [len(NAMES), 0]
        assert copies(world) == made
        assert {world.count(name) for name in NAMES} == {2}
        assert {len(world[name].exchange.peers.installed_champions) for name in NAMES} == {3}
        world.silent = {"n1"}
        for _ in range(2):
            await world.look(*NAMES[1:])
        assert copies(world) == made
        assert not any(world[name].exchange.table.missing for name in NAMES)

    run(tmp_path, test, NAMES)


def test_a_training_gets_the_shards_of_all_nodes_and_their_lists_are_forgotten_later(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(peer_manifests, "UNUSED_PASSES", 1)

    async def test(world: ExchangeCluster) -> None:
        made, cluster = {world[name].make(number) for number, name in enumerate(NAMES)}, world.mesh.cluster
        await world["n1"].exchange.inputs.fetch(cluster.job(cluster.enqueue(training())))
        assert world["n1"].shards() == made
        await world.look("n1", "n1")
        assert len(world["n1"].exchange.peers.installed_champions) == 3

    run(tmp_path, test, NAMES)


@pytest.mark.parametrize(("holder", "taker"), [("n9", "n1"), ("n8", "n9")], ids=["at the leader", "by the leader"])
def test_a_net_that_a_person_has_promoted_is_found(tmp_path: Path, holder: str, taker: str):
    async def test(world: ExchangeCluster) -> None:
        sha256, cluster = world[holder].put_net(random_content(0.5)), world.mesh.cluster
        cluster.do(TakeRole(role=LEADER, node="n9", session=cluster.state.members["n9"].session, lease_s=60, term=1))
        cluster.do(AddNet(game=GAME, sha256=sha256, size_bytes=1, version=1, parent=None))
        cluster.do(Promote(game=GAME, candidate=sha256, expected=None, how="manual", reason="a person"))
        for _ in range(12):  # a file that did not come is left out for ten passes
            await world[taker].exchange.models.fetch_missing()
        assert world[taker].folder.net(sha256).exists()

    run(tmp_path, test, NAMES)


def test_a_training_finds_a_net_that_only_a_distant_node_has(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256, cluster = world["n8"].put_net(random_content(0.5)), world.mesh.cluster
        job = cluster.job(cluster.enqueue(training().model_copy(update={"parent": sha256})))
        await world["n1"].exchange.inputs.fetch(job)
        assert world["n1"].folder.net(sha256).exists()

    run(tmp_path, test, NAMES)


def test_the_games_of_a_guest_count_once_when_its_keeper_changes(tmp_path: Path):
    def keeper(world: ExchangeCluster) -> str:
        return world[GUEST].exchange.live_nodes().ring.successors([GUEST]).pop()

    async def test(world: ExchangeCluster) -> None:
        await world.look()
        real(world[GUEST], 1)
        for _ in range(2):
            await world.look()
        world.mesh.cluster.do(*world[keeper(world)].counter.decide_count_updates(world.mesh.state).commands)
        world.silent = {name for name in NAMES[:6] if world[name].shards()}  # as unknown as distant nodes
        await world.look(keeper(world))
        assert counted(world[keeper(world)], world) == {}
        shard(world[GUEST].folder.shards(GAME), games(count=40)[10:12])
        await world.look(keeper(world))
        assert counted(world[keeper(world)], world) == {GUEST: 4}

    run(tmp_path, test, (*NAMES[:6], GUEST))
