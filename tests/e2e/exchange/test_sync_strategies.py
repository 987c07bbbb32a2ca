"""The sync strategies between exchanges on loopback; tests/soak/sync_strategies.py measures them on real nodes."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from managers.deciders.sync_strategy import AUTO_MEMBERS_MAX, resolve_auto
from managers.jobs.spec_builder import shard_writing_options
from managers.machine.node_folder import NodeFolder
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import SetSyncStrategy, TakeRole
from managers.state.records.members import LEADER
from p2p.exchange import context
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import FileExchangeSettings
from ringrift_core.jobs.selfplay import REPORT_EVERY_S
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.cluster_state import StateBuilder
from tests.support.nodes.file_holder import GAME, random_content

NET = random_content(1.5)
RECEIVERS = ("n2", "n3", "n4")
NAMES = ("n1", *RECEIVERS)
GUEST = "guest.1234abcd"


def publish(world: ExchangeCluster, holder: str = "n1") -> str:
    """Make n1 the leader, and a net of `holder` the champion."""
    sha256, cluster = world[holder].put_net(NET), world.mesh.cluster
    cluster.add_champion(sha256)
    cluster.do(TakeRole(role=LEADER, node="n1", session=cluster.state.members["n1"].session, term=1, lease_s=600))
    return sha256


async def fetch(world: ExchangeCluster, name: str, sha256: str) -> tuple[str, ...]:
    """Download a net; return the strategy and the senders in the receipt."""
    await world[name].exchange.fetch_net(GAME, sha256)
    assert world[name].folder.net(sha256).read_bytes() == NET
    world[name].put_net(NET)  # the fake intake does not register it
    receipt = world[name].exchange.fetcher.receipts[sha256]
    return receipt.strategy, *receipt.bytes_from


@pytest.mark.parametrize("is_override", [False, True])
@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        ("hybrid", [("hybrid", "n1"), ("hybrid", "n2"), ("hybrid", "n3")]),
        ("broadcast", [("broadcast", "n1")] * 3),
        ("ephemeral", [("ephemeral", "n1"), ("ephemeral", "n2"), ("ephemeral", "n3")]),
        ("auto", [("hybrid", "n1"), ("ephemeral", "n1"), ("hybrid", "n2")]),
    ],
)
def test_the_strategy_selects_the_senders(tmp_path: Path, strategy, expected, is_override):
    async def test(world: ExchangeCluster) -> None:
        sha256, cluster = publish(world), world.mesh.cluster
        members = {**cluster.state.members, "n3": cluster.state.members["n3"].model_copy(update={"spot": True})}
        cluster.state = cluster.state.model_copy(update={"members": members})
        if is_override:
            cluster.do(SetSyncStrategy(game=GAME, sha256=sha256, strategy=strategy))
        else:
            cluster.do(SetSyncStrategy(game=GAME, sha256="0" * 64, strategy="broadcast"))
            cluster.configure({"exchange.strategy": strategy})
        assert [await fetch(world, name, sha256) for name in RECEIVERS] == expected

    run(tmp_path, test, NAMES)


def test_a_broadcast_waits_until_the_leader_has_the_net(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256 = publish(world, "n2")
        receipts = await asyncio.gather(fetch(world, "n3", sha256), fetch(world, "n1", sha256))
        assert receipts == [("broadcast", "n1"), ("hybrid", "n2")]
        candidate = "c" * 64
        assert world["n3"].exchange.choose_sync_strategy(GAME, candidate) == "hybrid"

    run(tmp_path, test, strategy="broadcast")


@pytest.mark.parametrize("silent", [set(), {"n1"}])
def test_a_failed_broadcast_falls_back_with_a_warning(tmp_path: Path, monkeypatch, caplog, silent):
    async def test(world: ExchangeCluster) -> None:
        world.silent = silent
        assert await fetch(world, "n3", publish(world, "n2")) == ("hybrid", "n2")

    monkeypatch.setattr(context, "BROADCAST_WAIT_S", 0.0)
    run(tmp_path, test, strategy="broadcast")
    assert "falling back to hybrid" in caplog.text


@pytest.mark.parametrize("strategy", ["hybrid", "ephemeral"])
def test_an_ephemeral_champion_waits_for_no_poll(tmp_path: Path, strategy):
    async def test(world: ExchangeCluster) -> None:
        before, models, installer = world.mesh.state, world["n2"].exchange.models, asyncio.Event()
        models.wake_installer = installer.set
        publish(world)
        models.wake_on_new_champion(before, world.mesh.state)
        assert await models.fetch_missing() == 1
        assert models.passes.wake.is_set() == installer.is_set() == (strategy == "ephemeral")

    run(tmp_path, test, strategy=strategy)


def test_neighbours_request_a_receipt_once(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256 = publish(world)
        await fetch(world, "n2", sha256)
        world["n2"].champions[GAME] = sha256
        for _ in range(2):
            await world.look("n3")
            assert world["n3"].exchange.download_receipts["n2"][sha256].bytes_from == {"n1": len(NET)}
            world["n2"].exchange.fetcher.receipts.clear()

    run(tmp_path, test)


@pytest.mark.parametrize("strategy", ["hybrid", "ephemeral"])
def test_an_ephemeral_node_offers_new_games_at_once(tmp_path: Path, strategy):
    async def test(world: ExchangeCluster) -> None:
        stem, new_shards = world["n1"].make(1), world["n1"].exchange.new_shards
        new_shards.queue_reported_shard(None, {"event": "shard", "name": stem})
        await new_shards.push_pending()
        assert (stem in world["n2"].shards()) == (strategy == "ephemeral")

    run(tmp_path, test, ("n1", "n2"), strategy=strategy)


@pytest.mark.parametrize("node", ["n1", GUEST])
def test_ephemeral_jobs_write_their_games_in_time_for_a_copy(tmp_path: Path, node):
    settings, job = Settings(exchange=FileExchangeSettings(strategy="ephemeral")), SimpleNamespace(node=node, game=GAME)
    options = shard_writing_options(
        LiveSettings(settings, StateBuilder()), NodeFolder(tmp_path), job, is_guest=node == GUEST
    )
    packing_s = options["pack_seconds"] + REPORT_EVERY_S if "spool" in options else 0
    assert options["shard_seconds"] + packing_s < 5


def test_auto_keeps_a_large_fleet_on_hybrid():
    cluster = StateBuilder()
    cluster.join(GUEST)
    assert resolve_auto("auto", cluster.state, GUEST) == "ephemeral"
    for number in range(AUTO_MEMBERS_MAX):
        cluster.join(f"n{number}")
    assert resolve_auto("auto", cluster.state, GUEST) == "hybrid"
