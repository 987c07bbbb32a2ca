"""Nets reach rented machines in a third of their size, and not through the owner."""

from pathlib import Path

from managers.deciders.learning.traffic_budgets import estimate_net_transfer_bytes
from managers.promotion.installer import ModelInstaller
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Promote, TakeRole
from p2p.exchange.transfer.chain_planner import ChainParentRequest
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.cluster_state import GAME, selfplay
from tests.support.builders.large_nets import RENTED, train_huge
from tests.support.builders.training_shards import games, shard, spec, train
from tests.support.nodes.file_holder import random_content

NAMES = OWNER, MAKER, PLAYER, LATE = ("owner", *RENTED[:3])


def publish(world: ExchangeCluster, content: bytes) -> tuple[str, dict[str, list[int]]]:
    """MAKER has trained a net; returns its digest, and the sizes of the responses that each node sends from now on."""
    world.mesh.cluster.do(TakeRole(role="LEADER", node=OWNER, session=1, lease_s=86_400))
    train_huge(world.mesh.cluster, sha256 := world[MAKER].put_net(content))
    sent = {name: [] for name in NAMES}
    for name in NAMES:
        world[name].exchange.speed.record_transfer = lambda size, _, name=name: sent[name].append(size)
    return sha256, sent


def test_a_trained_net_arrives_unchanged_in_a_third_of_its_bytes(tmp_path: Path):
    shard(tmp_path / "data", games(count=8, seed=3))
    reports = train(spec(tmp_path / "data", tmp_path / "run", size="small", steps=1, batch=2))
    content = Path(reports[-1]["candidate"]).read_bytes()

    async def test(world: ExchangeCluster) -> None:
        sha256, sent = publish(world, content)
        await world[PLAYER].exchange.fetch_net(GAME, sha256)
        assert world[PLAYER].folder.net(sha256).read_bytes() == content
        assert 0 < sum(sent[MAKER]) < 1.05 * estimate_net_transfer_bytes(len(content)) < 0.4 * len(content)

    run(tmp_path, test, NAMES)


def test_the_owner_uploads_a_net_only_when_no_rented_machine_has_it(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256, sent = publish(world, random_content(2))
        world.mesh.cluster.start_job(world.mesh.cluster.enqueue(selfplay(model=sha256)), PLAYER)
        for name in (OWNER, PLAYER):
            world[name].put_net(random_content(2))
        world.silent = {MAKER}
        await world[LATE].exchange.fetch_net(GAME, sha256)
        assert not sent[OWNER]
        for name in (PLAYER, LATE):
            world[name].folder.net(sha256).unlink()
        await world[LATE].exchange.fetch_net(GAME, sha256)
        assert sent[OWNER]

    run(tmp_path, test, NAMES)


def test_the_owner_is_not_a_link_in_the_chain_of_rented_machines(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        plans, request = world[OWNER].exchange.plans, ChainParentRequest(chunks=100, sources=(MAKER,))
        parents = [plans.assign_parent("a" * 64, name, request).parent for name in (PLAYER, OWNER, LATE)]
        assert parents == [MAKER, MAKER, PLAYER]

    run(tmp_path, test, NAMES)


def test_only_own_nodes_fetch_a_large_champion(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256, _ = publish(world, random_content(0.1))
        world.mesh.cluster.do(Promote(game=GAME, candidate=sha256, expected=None, how="manual", reason="a test"))
        assert [await world[name].exchange.models.fetch_missing() for name in (OWNER, PLAYER)] == [1, 0]
        assert not ModelInstaller(LiveSettings(world[PLAYER].settings), world[PLAYER].folder).install_champions(
            world.mesh.state, 0
        )
        assert not world[PLAYER].exchange.awaited_champions()

    run(tmp_path, test, NAMES)
