"""Games that were deleted, corrupted, or lost with their machine, are played again."""

import shutil

import pytest

from managers.deciders.decision import PAUSE_S
from managers.deciders.scheduling.selfplay_scheduler import SelfplayScheduler
from managers.deciders.scheduling.training_coordinator import TrainingCoordinator
from managers.jobs.lost_games import GamesLostError
from managers.state.commands import Fail
from managers.state.ports import LaunchError
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import SelfplaySettings, TrainingSettings
from tests.e2e.programs.exchange_cluster import ExchangeCluster, run
from tests.support.builders.cluster_state import A, StateBuilder
from tests.support.nodes.file_holder import GAME

SETTINGS = Settings(
    games=(GAME,),
    selfplay=SelfplaySettings(bootstrap_games=8),
    training=TrainingSettings(trigger_threshold_games=8, max_age_hours=0, bootstrap_steps=0),
)


async def play(world: ExchangeCluster, node: str, numbers: range) -> None:
    """Two games per number, counted while the node is alone, so that they have no copy."""
    world.silent = set(world.nodes) - {node}
    for number in numbers:
        world[node].make(number, rows=1000)
    await world.look(node)
    world.mesh.cluster.apply_decision(world[node].counter.decide_count_updates(world.mesh.state))


def damage(path, cut_bytes=0):
    path.write_bytes(path.read_bytes()[cut_bytes:][::-1])


def queue_training(cluster: StateBuilder) -> list:
    return cluster.apply_decision(TrainingCoordinator(SETTINGS).decide(cluster.state, cluster.advance(2 * PAUSE_S)))


@pytest.mark.parametrize("has_net", [False, True])
@pytest.mark.parametrize(
    ("loss", "left"), [("folder", 0), ("arrays", 0), ("most", 2), ("index", 0), ("machine", 0), ("corrupt", 0)]
)
def test_lost_games_are_played_again(tmp_path, loss, left, has_net):
    async def test(world: ExchangeCluster) -> None:
        cluster, node = world.mesh.cluster, world["n1"]
        player = "n2" if loss == "machine" else "n1"
        if has_net:
            await play(world, player, range(20, 24))
            cluster.train_net(A, samples=256)
        await play(world, player, range(4))
        (job,) = queue_training(cluster)
        shards, world.silent = node.folder.shards(GAME), {"n2"}
        for path in {"arrays": shards.glob("*.npz"), "most": sorted(shards.glob("*.json"))[1:]}.get(loss, ()):
            path.unlink()
        if loss == "corrupt":
            for path in shards.glob("*.npz"):
                damage(path)
        if loss in {"folder", "index"}:
            shutil.rmtree(shards)
        if loss == "index":
            node.folder.shard_index.unlink()
            shards.mkdir()
            node.counter.decide_count_updates(cluster.state)

        for _ in range(job.attempts_max):
            assert cluster.learner().untrained_data.games == 8, "their machine may return"
            with pytest.raises(GamesLostError) as raised:
                await node.exchange.inputs.fetch(job)
            fence, available = cluster.lease(job.id), raised.value.available
            cluster.do(Fail(job=job.id, fence=fence, reason="", retry_after_s=0, available=available))
        assert cluster.learner().untrained_data.games == left
        assert not queue_training(cluster)
        assert not list(SelfplayScheduler(SETTINGS).pause_conditions(cluster.state, cluster.now))

        await play(world, "n1", range(10, 14 - left // 2))
        (again,) = queue_training(cluster)
        await node.exchange.inputs.fetch(again)
        assert again.task.steps == job.task.steps

    run(tmp_path, test, ("n1", "n2"))


def test_unreadable_games_are_not_written_off(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        await play(world, "n1", range(4))
        (job,) = queue_training(world.mesh.cluster)
        shards = world["n1"].folder.shards(GAME)
        shards.rename(tmp_path / "aside")
        shards.symlink_to(shards)  # unreadable even for root
        with pytest.raises(LaunchError, match="cannot be listed"):
            await world["n1"].exchange.inputs.fetch(job)

    run(tmp_path, test, ("n1",))


@pytest.mark.parametrize(("suffix", "cut_bytes"), [(".npz", 0), (".npz", 9), (".json", 0)])
def test_a_run_replaces_a_corrupt_shard_with_the_copy_of_another_node(tmp_path, suffix, cut_bytes):
    async def test(world: ExchangeCluster) -> None:
        await play(world, "n1", range(4))
        world.silent.clear()
        await world.look()
        (job,) = queue_training(world.mesh.cluster)
        path = min(world["n2"].folder.fetched_shards(GAME).glob(f"*{suffix}"))
        intact = path.read_bytes()
        damage(path, cut_bytes)
        await world["n2"].exchange.inputs.fetch(job)
        assert path.read_bytes() == intact
        assert len(list(path.parent.glob("*.damaged"))) == 2, "only the files of this shard"

    run(tmp_path, test, ("n1", "n2"))


def test_a_node_stops_offering_a_corrupt_shard(tmp_path):
    async def test(world: ExchangeCluster) -> None:
        await play(world, "n1", range(2))
        corrupt, intact = world["n1"].folder.shards(GAME).glob("*.npz")
        damage(corrupt)
        world.silent.clear()
        await world.look()
        assert world["n1"].shards() == world["n2"].shards() == {intact.stem}

    run(tmp_path, test, ("n1", "n2"))
