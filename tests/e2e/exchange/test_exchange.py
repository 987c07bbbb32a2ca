"""Three nodes on loopback: shards lie on two of them and count when they do; champions and what jobs need come."""

import asyncio
import re
import shutil
from pathlib import Path
from unittest.mock import patch

import pytest

from managers.cluster.download_reports import PendingNetDownload
from managers.jobs.spec_builder import build_job_spec
from managers.state.commands import Cancel, RemoveMember
from managers.state.ports import LaunchError
from managers.state.records.tasks import GauntletOptions, GauntletTask, SelfplayTask
from p2p.exchange.manifests import ChunkDigestList
from p2p.exchange.replication import shard_replicator
from p2p.exchange.retention import shard_retention
from p2p.exchange.transfer.partial_downloads import PartialFile
from p2p.file_services import job_inputs
from ringrift_core.blob_digest import hash_file_chunks
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.evaluation.gate.gauntlet_result import write_gauntlet
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.selfplay.shard_io import read_manifest
from ringrift_core.selfplay.shard_manifest import PARTS_MAX
from ringrift_core.storage import make_folder
from ringrift_core.training.replay_window import shard_selector, window_size
from ringrift_core.training.replay_window.shard_selector import SamplingSettings, ShardSelector
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from tests.e2e.programs.exchange_cluster import NAMES, ExchangeCluster, ExchangeNode, run
from tests.support.builders.cluster_state import digest, selfplay, training
from tests.support.builders.training_shards import count_samples, games, shard
from tests.support.nodes.file_holder import GAME, NOON, random_content
from tests.support.system.waiting import DEADLINE_S
from tests.unit.managers.stored_gauntlets import played


def test_a_shard_counts_once_another_node_has_verified_it(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()  # nothing is there: from now on shards need a copy
        stems = {world["n1"].make(number) for number in (1, 2)}
        assert world.count("n1") is None
        await world.look("n1")
        assert world.count("n1") is None
        assert await world.look("n2", "n3") == 2
        assert world["n2"].shards() | world["n3"].shards() == stems
        assert not world["n2"].shards() & world["n3"].shards()
        await world.look("n1")
        assert world.count("n1") == 4
        assert [world.count(name) for name in ("n2", "n3")] == [None, None]
        assert await world.look() == 0

    run(tmp_path, test)


def test_a_pass_renews_the_digest_by_which_gossip_tells_others_of_new_files(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look("n1")
        before = world["n1"].exchange.manifest_root
        world["n1"].make(1)
        await world.look("n1")
        assert world["n1"].exchange.manifest_root != before

    run(tmp_path, test)


def test_a_shard_that_is_offered_at_once_is_copied_without_a_pass(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        local = world["n1"].exchange.node
        local.settings = local.settings.model_copy(update={"node": NodeSettings(spot=True)})
        new, cluster = world["n1"].exchange.new_shards, world.mesh.cluster
        job = cluster.job(cluster.enqueue(selfplay()))
        for number in (1, 2):
            new.queue_reported_shard(job, {"event": "shard", "name": f"{world['n1'].make(number)}.npz"})
        new.queue_reported_shard(job, {"event": "progress", "games": 3})
        new.queue_reported_shard(job, {"event": "shard", "name": "missing.npz"})
        await new.push_pending()
        assert sorted([*world["n2"].shards(), *world["n3"].shards()]) == sorted(world["n1"].shards())
        await world.look()
        assert await world.look() == 0
        assert world.count("n1") == 4

    run(tmp_path, test)


def test_a_pass_looks_at_the_shards_only_when_something_has_changed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """There may be a million of them."""
    compared = []
    wanted_here = shard_replicator.missing_assigned_shards
    monkeypatch.setattr(
        shard_replicator, "missing_assigned_shards", lambda *given: compared.append(given) or wanted_here(*given)
    )

    async def test(world: ExchangeCluster) -> None:
        async def passes(count: int) -> int:
            compared.clear()
            for _ in range(count):
                await world.look()
            return len(compared)

        world["n1"].make(1)
        await passes(4)
        assert await passes(3) == 0
        world["n2"].make(2)
        assert await passes(4) >= len(NAMES)
        assert await passes(3) == 0
        world.silent.add("n3")
        assert await passes(1) >= 2

    run(tmp_path, test)


def test_passes_settle_after_a_shard_that_could_not_be_fetched_is_gone(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        arrays = world["n1"].folder.shards(GAME) / f"{world['n1'].make(1)}.npz"
        arrays.write_bytes(arrays.read_bytes()[::-1])
        assert await world.look("n2") == 0
        world.silent.add("n1")
        for _ in range(shard_replicator.REFUSED_PASSES + 2):
            await world.look("n2")

        with patch.object(shard_replicator, "missing_assigned_shards", return_value=[]) as compare:
            await world.look("n2")
        compare.assert_not_called()

    run(tmp_path, test, ("n1", "n2"))


def test_the_first_games_of_a_cluster_do_not_wait_for_the_usual_interval(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(shard_replicator, "SOON_S", 0.01)

    async def test(world: ExchangeCluster) -> None:
        keepers = [world[name].exchange.shards for name in NAMES]
        async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as group:
            services = [group.create_task(keeper.service.run(lambda: None)) for keeper in keepers]
            while min(keeper.passes.ended for keeper in keepers) < 1:  # noqa: ASYNC110 - there is no event for it
                await asyncio.sleep(0.01)
            world["n1"].make(1)
            while world.count("n1") is None:  # noqa: ASYNC110 - as above
                await asyncio.sleep(0.01)
            for service in services:
                service.cancel()

    run(tmp_path, test, interval_seconds=3600)


def test_what_is_announced_stays_so_after_a_restart_without_the_others(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        await world.look()
        world["n1"].make(1)
        await world.look("n2", "n3", "n1")
        assert world.count("n1") == 2
        world["n1"].make(2)
        for name in ("n2", "n3"):
            shutil.rmtree(world[name].folder.root / "data", ignore_errors=True)
        async with world.running("n1"):
            await world.look("n1")
            assert world.count("n1") == 2

    run(tmp_path, test)


def test_alone_every_shard_counts_and_goes_on_to_when_others_come(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        world["n1"].make(1)
        await world.look("n1")
        assert world.count("n1") == 2
        world.join("n2")
        async with world.running("n1", "n2"):
            await world.look("n1")
            assert world.count("n1") == 2
            world["n1"].make(2)
            await world.look("n1")
            assert world.count("n1") == 2
            await world.look("n2", "n1")
            assert world.count("n1") == 4

    run(tmp_path, test, ("n1",))


def test_a_shard_that_lost_a_copy_gets_another_one(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        stem = world["n1"].make(1)
        await world.look()
        (holder,) = (name for name in ("n2", "n3") if stem in world[name].shards())
        (other,) = {"n2", "n3"} - {holder}
        world.silent = {"n1"}
        await world.look(holder, other)
        assert stem in world[other].shards()

    run(tmp_path, test)


def test_a_shard_that_retention_has_deleted_is_not_fetched_again(tmp_path: Path, monkeypatch):
    async def test(world: ExchangeCluster) -> None:
        world["n1"].make(1)
        recent = world["n1"].make(2)
        assert await world.look("n2") == 2
        await shard_retention.ShardRetention(world["n2"].exchange).run_pass()
        assert world["n2"].shards() == {recent}
        newest = world["n1"].make(3)
        await world.look("n2")
        assert world["n2"].shards() == {recent, newest}

    monkeypatch.setattr(shard_retention, "disk_shortage_bytes", lambda _node: 1)
    monkeypatch.setattr(shard_retention, "reachable_samples", lambda _total, _new: 1)
    run(tmp_path, test, ("n1", "n2"))


def test_the_newest_shards_that_fit_are_kept_and_none_is_removed_while_a_training_reads(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        old = [world["n1"].make(number, chunks=1) for number in (1, 2)]
        await world.look("n2")
        assert world["n2"].shards() == set(old)
        new = world["n1"].make(3, chunks=1)
        world.reading = True
        await world.look("n2")
        assert world["n2"].shards() == set(old)
        world.reading = False
        await world.look("n2")
        assert world["n2"].shards() == {old[1], new}
        assert await world.look("n2") == 0

    run(tmp_path, test, ("n1", "n2"), shards_gb=0.0022)


def test_a_champion_comes_from_its_maker_and_is_told_by_everybody(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256 = world["n1"].put_net(random_content(2.5))
        world.mesh.cluster.add_champion(sha256)
        for name in ("n2", "n3"):
            assert await world[name].exchange.models.fetch_missing() == 1
            assert world[name].folder.net(sha256).read_bytes() == random_content(2.5)
            assert await world[name].exchange.models.fetch_missing() == 0
            world[name].champions[GAME] = sha256
        await world["n1"].exchange.peers.refresh()
        assert world["n1"].exchange.peers.installed_champions == {"n2": {GAME: sha256}, "n3": {GAME: sha256}}

    run(tmp_path, test)


def test_every_node_knows_how_far_a_champion_is_on_the_others_and_why_it_does_not_come(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        first, second = world["n1"].exchange, world["n2"].exchange
        net = tmp_path / "net"
        net.write_bytes(random_content(2.5))
        blob, digests = hash_file_chunks(net)
        world.mesh.cluster.add_champion(blob.sha256)

        async def told() -> PendingNetDownload | None:
            await first.peers.refresh()
            return first.awaited_champions_by_node["n2"].get(blob.sha256)

        await second.models.fetch_missing()
        found = await told()
        assert found is not None
        assert (found.share, "cannot be fetched" in found.problem) == (0.0, True)
        content = ChunkDigestList(size_bytes=blob.size_bytes, chunks=digests)
        part = PartialFile(second_folder := world["n2"].folder.incoming_nets, blob.sha256, content)
        make_folder(second_folder)
        async with second.fetcher.incoming.track_download(part, lingers=False) as file:
            version = first.peers.version
            file.mark_received(1)
            found = await told()
            assert found is not None
            assert found.share == pytest.approx(1 / 3)
            assert first.peers.version == version, "nobody compares all shards again because of that"
        world["n2"].put_net(net.read_bytes())
        await second.models.fetch_missing()
        assert await told() == PendingNetDownload(share=1.0)
        world["n2"].champions[GAME] = blob.sha256
        assert await told() is None

    run(tmp_path, test)


def test_a_champion_whose_maker_is_gone_comes_from_whoever_has_it(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256 = world["n3"].put_net(random_content(0.5))
        world.mesh.cluster.add_champion(sha256)
        world.mesh.cluster.do(RemoveMember(node="n1"))
        assert await world["n2"].exchange.models.fetch_missing() == 1

    run(tmp_path, test)


def test_a_gauntlet_that_was_played_elsewhere_comes_to_whoever_decides(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        task = GauntletTask(
            game=GAME, candidate=digest(7), champion=None, candidate_number=1, seed=1, form=GauntletOptions()
        )
        path = write_gauntlet(world["n1"].folder.results(GAME), played(task))
        world.mesh.cluster.train_and_gate(digest(7), result=path.stem)
        assert await world["n2"].exchange.models.fetch_missing() == 1
        assert world["n2"].folder.gauntlet(GAME, path.stem).read_bytes() == path.read_bytes()

    run(tmp_path, test)


def test_a_gauntlet_that_is_not_listed_yet_is_requested_again_soon(tmp_path, caplog):
    async def test(world):
        world.mesh.cluster.train_and_gate(digest(7), result="a" * 16)
        for _ in range(10):
            await world["n2"].exchange.models.fetch_missing()
        attempts = [record for record in caplog.records if f"gauntlet {'a' * 16} of" in record.getMessage()]
        assert [record.levelname for record in attempts] == ["INFO", "INFO", "INFO", "WARNING"]

    caplog.set_level("INFO", logger="p2p.exchange.replication.model_sync")
    run(tmp_path, test)


def test_a_job_waits_for_its_net_and_a_net_that_nobody_has_hinders_it(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        sha256, cluster = world["n1"].put_net(b"a net"), world.mesh.cluster
        there, nowhere = (cluster.job(cluster.enqueue(SelfplayTask(game=GAME, model=model, sims=8)))
                          for model in (sha256, "f" * 64))  # fmt: skip
        inputs = world["n2"].exchange.inputs
        await inputs.fetch(there)
        assert world["n2"].folder.net(sha256).read_bytes() == b"a net"
        with pytest.raises(LaunchError, match=r"net ffffffffffffffff of hex8_2p cannot be fetched: ") as refused:
            await inputs.fetch(nowhere)
        assert re.findall(r"(n\d): .*?404", str(refused.value)) in (["n1", "n3"], ["n3", "n1"])  # asked in any order

    run(tmp_path, test)


@pytest.mark.parametrize(("steps", "newest"), [(100, 1), (2000, 3)])
def test_a_training_gets_the_newest_shards_of_its_window(tmp_path: Path, steps, newest):
    async def test(world: ExchangeCluster) -> None:
        stems = [world["n1"].make(number, rows=200_000) for number in range(4)]
        cluster = world.mesh.cluster
        job = cluster.job(cluster.enqueue(training(rows_made=800_000).model_copy(update={"steps": steps})))
        await world["n2"].exchange.inputs.fetch(job)
        assert world["n2"].shards() == set(stems[-newest:])

    run(tmp_path, test, ("n1", "n2"))


class NewestHalf(ShardSelector):
    """A second rule."""

    @staticmethod
    def from_run(run: SamplingSettings) -> "NewestHalf":
        return NewestHalf(run.rows_made // 2)


@pytest.mark.parametrize("planted", [False, True])
def test_a_training_reads_the_shards_that_were_fetched_for_it(tmp_path: Path, monkeypatch, planted: bool):
    """Also where its node has shards of its own that are older than the window."""
    monkeypatch.setattr(window_size, "WINDOW_MIN", 1000)
    monkeypatch.setattr(window_size, "WINDOW_SCALE", 0.0)
    monkeypatch.setattr(shard_selector, "SAMPLES_READ_MIN", 400)
    if planted:
        monkeypatch.setattr(job_inputs, "ShardSelector", NewestHalf)

    async def test(world: ExchangeCluster) -> None:
        made, paths = games(count=80), list[Path]()
        for number in range(40):
            place = world["n2"] if number < 10 else world[NAMES[number % 3]]
            paths.append(shard(place.folder.shards(GAME), made[2 * number : 2 * number + 2], hour=number))
        own, cluster, same = world["n2"].shards(), world.mesh.cluster, []
        for seed in range(5):
            changes = {"size": "nano", "seed": seed, "steps": 2, "batch": 16}
            job = cluster.job(cluster.enqueue(training(rows_made=count_samples(*paths)).model_copy(update=changes)))
            await world["n2"].exchange.inputs.fetch(job)
            spec = build_job_spec(job, world["n2"].folder, cores=1, seed=0)
            window = build_replay_window(
                ShardReader(spec.data), ConfigKey.parse(GAME), NOON, None, ShardSelector.from_run(spec)
            )
            used, fetched = {it.file_name[:-4] for it in window.shards}, world["n2"].shards() - own
            assert 400 <= window.sample_count < 600
            same.append(fetched == used - own and bool(fetched) and bool(used & own))
            shutil.rmtree(world["n2"].folder.fetched_shards(GAME))
            cluster.do(Cancel(job=job.id, reason="enough"))
        assert all(same) is not planted

    run(tmp_path, test)


def test_what_a_node_loses_is_noticed_by_the_others(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        stems = [world["n1"].make(number) for number in range(3)]
        peers = world["n2"].exchange.peers
        await peers.refresh()
        assert len(peers.holders_by_digest("shard")) == 3
        for path in world["n1"].folder.shards(GAME).glob(f"{stems[0]}*"):
            path.unlink()
        await peers.refresh()
        assert len(peers.holders_by_digest("shard")) == 2

    run(tmp_path, test, ("n1", "n2"))


def test_games_that_only_silent_nodes_held_are_said_to_be_missing_until_one_is_back(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        shared = world["n1"].make(1)
        await world.look("n2", "n3")
        for number in (2, 3):
            world["n1"].make(number)
        for name in ("n2", "n3"):
            await world[name].exchange.peers.refresh()
            assert world[name].exchange.table.missing == ()
        world.silent = {"n1"}
        await world.look("n2", "n3")
        (told,) = world["n2"].exchange.table.missing
        assert (told.game, told.nodes, told.shards, told.games) == (GAME, ("n1",), 2, 4)
        assert world["n3"].exchange.table.missing == (told,)
        assert shared in world["n2"].shards() | world["n3"].shards()
        world.silent = set()
        await world.look("n2", "n3")
        assert world["n2"].exchange.table.missing == ()

    run(tmp_path, test)


def test_old_shards_are_merged_and_their_copies_deleted_once_two_nodes_hold_the_merged_one(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        first, made = world["n1"], games(count=2 * PARTS_MAX + 2)
        await world.look()
        for number in range(PARTS_MAX + 1):
            shard(first.folder.shards(GAME), made[2 * number : 2 * number + 2], hour=number - 100)
        await world.look()
        await world.look("n1")
        before, old = world.count("n1"), first.shards()
        assert before == len(made)

        used = min(old)  # by a training that goes on later
        make_folder(first.folder.run("training-1"))
        (first.folder.run("training-1") / "window.json").write_text(f'{{"sha256": "{used}{"0" * 48}"}}')
        await first.exchange.merger.run_pass()
        (merged,) = first.shards() - old
        await first.exchange.merger.run_pass()
        assert old < first.shards(), "no other node has the merged one yet"

        async def remaining() -> list[set[str]]:
            for _ in range(3):
                await world.look()
                for name in NAMES:
                    await world[name].exchange.merger.run_pass()
            return [world[name].shards() for name in NAMES]

        job = world.mesh.cluster.enqueue(training())
        assert set.union(*await remaining()) == {merged, *old}, (
            "a training that may move to another node may read the parts"
        )
        world.mesh.cluster.do(Cancel(job=job, reason="enough"))
        left = await remaining()
        assert sum(merged in it for it in left) == 2
        assert set.union(*left) == {merged, used, *(old - set(parts_in(first, merged)))}
        assert world.count("n1") == before

    run(tmp_path, test)


def parts_in(node: ExchangeNode, merged: str) -> list[str]:
    return [part.stem for part in read_manifest(node.folder.shards(GAME) / merged).parts]
