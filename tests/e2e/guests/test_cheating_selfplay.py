"""Guests whose games are not by the player that they name are found, and honest ones are not."""

from dataclasses import replace

from managers.cluster.unreliable_members import UnreliableMemberTracker
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import Drain
from managers.state.records.tasks import SelfplayTask
from p2p.exchange.audits import blocklist
from ringrift_core.config.schema import Settings
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns
from tests.e2e.programs.exchange_cluster import ExchangeCluster, only_replay, run
from tests.support.builders.training_shards import shard
from tests.support.nodes.file_holder import GAME
from tests.unit.audit.test_repeated_searches import CheatingPlayer, played

HONEST, LIAR = "guest.0023abcd", "guest.0089abcd"
SHARDS = 4
FAST = SelfplaySettings(sims=0)


def test_a_guest_that_plays_at_random_is_accused_and_gets_no_more_jobs(tmp_path, caplog):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        world.mesh.cluster.enqueue(SelfplayTask(game=GAME, model="heuristic", sims=0))
        for seed in range(SHARDS):
            for guest, kind in ((HONEST, Selfplay), (LIAR, CheatingPlayer)):
                folder = world[guest].folder.shards(GAME)
                played(folder, HeuristicEvaluator(), kind, seed=seed, games=200, settings=FAST)
            await world.look("n1", "n2")
        await world.look("n1", "n2")
        accused = accused_by(world, "n1", "n2")
        assert accused == {LIAR: "its moves do not match those of its net"}
        assert world[HONEST].shards() <= world["n1"].shards() & world["n2"].shards()
        assert world[LIAR].shards().isdisjoint(world["n1"].shards() | world["n2"].shards()), "what it made is deleted"
        assert [it for it in caplog.messages if LIAR in it and "all other shards" in it]

        reliance = UnreliableMemberTracker(LiveSettings(Settings()))
        assert reliance.drain_suspects(world.mesh.state, accused).commands == (Drain(node=LIAR),)
        assert LIAR in reliance.quarantined
        assert not reliance.drain_suspects(world.mesh.state, accused).commands, "a person may let it go on"

    run(tmp_path, test, ("n1", "n2", HONEST, LIAR))


def test_games_by_a_net_that_the_cluster_does_not_have_are_not_taken(tmp_path, caplog):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        stem = shard(world[LIAR].folder.shards(GAME)).stem
        await world.look()
        assert stem not in world["n1"].shards() | world["n2"].shards()
        assert [it for it in caplog.messages if stem in it and "by an unknown" in it]

    run(tmp_path, test, ("n1", "n2", LIAR))


def test_a_guest_whose_games_do_not_replay_is_accused_until_a_person_lets_it_go_on(tmp_path, monkeypatch):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        made = read_shard(shard(world[LIAR].folder.root / "aside"))
        turned = replace(made.columns, winners=3 - made.columns.winners)
        write_shard_columns(world[LIAR].folder.shards(GAME), turned, made.manifest.header)
        await world.look()
        assert "winner" in accused_by(world, "n1", "n2")[LIAR]
        monkeypatch.setattr(blocklist, "DRAIN_S", -1.0)
        await world.look()
        assert not accused_by(world, "n1", "n2"), "it is not draining"

    only_replay(monkeypatch)
    run(tmp_path, test, ("n1", "n2", LIAR))


def test_the_games_of_a_withdrawn_guest_are_deleted_on_all_nodes_and_come_back_if_a_person_lets_it_go_on(
    tmp_path, monkeypatch
):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        for seed, guest in enumerate((HONEST, LIAR)):
            played(world[guest].folder.shards(GAME), HeuristicEvaluator(), seed=seed, games=4, settings=FAST)
        honest, doubted = world[HONEST].shards(), world[LIAR].shards()
        for _ in range(3):
            await world.look("n1", "n2")
        assert world["n1"].shards() == world["n2"].shards() == honest | doubted

        world.silent.add(LIAR)  # so that only copies are left, one of them on a node that has not read the games
        world["n1"].exchange.withdrawn.set_withdrawal(LIAR, "it was removed manually, with its results")
        for _ in range(2):
            await world.look("n1", "n2")
        assert world["n1"].shards() == world["n2"].shards() == honest
        assert accused_by(world, "n1", "n2") == {LIAR: "it was removed manually, with its results"}

        world.silent.clear()
        monkeypatch.setattr(blocklist, "DRAIN_S", -1.0)
        for _ in range(3):
            await world.look("n1", "n2")
        assert world["n1"].shards() == world["n2"].shards() == honest | doubted
        assert not accused_by(world, "n1", "n2")

    only_replay(monkeypatch)
    run(tmp_path, test, ("n1", "n2", HONEST, LIAR))


def accused_by(world: ExchangeCluster, *names: str) -> dict[str, str]:
    return {guest: why for name in names for guest, why in world[name].exchange.audit_failures.items()}
