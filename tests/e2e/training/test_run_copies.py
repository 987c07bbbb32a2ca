"""Nodes on loopback keep copies of each other's trainings, from which the next node of a training continues."""

import logging
from pathlib import Path
from unittest.mock import patch

import pytest

from managers.deciders.learning import traffic_budgets
from managers.jobs.spec_builder import build_job_spec
from managers.state.commands import Cancel, RequeueJob, TakeRole
from managers.state.records.jobs import Job
from p2p.api.peer.distributed_training import checkpoint_copy_handlers
from p2p.exchange.manifests import RunCopyRef
from p2p.transport.client.signed_calls import CallRefusedError
from ringrift_core.blob_digest import BlobRef
from ringrift_core.storage import make_folder
from ringrift_core.training.run_files.migration_archive import (
    ARCHIVED_FILES,
    RunArchiveHeader,
    pack_run,
    read_archive_header,
)
from ringrift_core.training.run_files.run_folder import read_saved_step
from tests.e2e.exchange.test_exchange import GAME, NAMES, ExchangeCluster, ExchangeNode, run
from tests.e2e.programs import exchange_cluster
from tests.support.builders.cluster_state import training
from tests.support.builders.training_shards import count_samples, games, shard, train
from tests.support.system.waiting import DEADLINE_S

OTHERS = ("n2", "n3")


def queued(world: ExchangeCluster) -> str:
    """A training of the games that the first node has; all nodes have them."""
    path = shard(world["n1"].folder.shards(GAME), games(count=40, seed=3))
    changes = {"size": "nano", "steps": 6, "batch": 16, "save_every": 2, "max_age_hours": 0, "precision": "fp32"}
    return world.mesh.cluster.enqueue(training(rows_made=count_samples(path)).model_copy(update=changes))


def trained(node: ExchangeNode, job: Job, steps: int) -> Path:
    """The run of a job that was stopped after some more steps; the node knows that it was saved."""
    for folder in (node.folder.shards(GAME), node.folder.fetched_shards(GAME)):
        make_folder(folder)
    train(build_job_spec(job, node.folder, cores=1, seed=0).model_copy(update={"device": "cpu"}), stop_at=steps)
    node.exchange.runs.on_checkpoint_report(job, {"event": "saved"})
    return node.folder.run(job.id)


def copies(world: ExchangeCluster) -> dict[str, int]:
    """The steps of the copies, by the nodes that have them."""
    found = {name: [*node.folder.run_copies.glob("*")] for name, node in world.nodes.items()}
    return {name: read_archive_header(path).step for name, paths in found.items() for path in paths}


def test_a_training_continues_on_the_next_node_from_the_last_copied_state(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        fence = cluster.lease(name, "n1")
        begun = trained(world["n1"], cluster.job(name), 3)
        await world["n1"].exchange.runs.replicate_saved_runs()
        keeper = next(it for it in OTHERS if it in copies(world))
        assert copies(world) == {"n1": 3, keeper: 3}
        await world.look()

        world.silent = {"n1"}
        cluster.do(RequeueJob(job=name, fence=fence, reason="lost"))
        second, last = next(it for it in OTHERS if it != keeper), keeper
        cluster.lease(name, second)
        await world[second].exchange.inputs.fetch(cluster.job(name))
        moved = world[second].folder.run(name)
        assert read_saved_step(moved) == 3
        assert (moved / "window.json").read_bytes() == (begun / "window.json").read_bytes()

        trained(world[second], cluster.job(name), 1)
        await world[second].exchange.runs.replicate_saved_runs(at_once=True)
        assert copies(world) == {"n1": 3, second: 4, last: 4}
        await world[last].exchange.inputs.fetch(cluster.job(name))
        assert read_saved_step(world[last].folder.run(name)) == 4, "also from a copy that is here"

        cluster.do(Cancel(job=name, reason="enough"))
        for node in NAMES:
            world[node].exchange.runs.store.discard_ended(world.mesh.state)
        assert copies(world) == {}

    run(tmp_path, test)


def test_a_paused_node_gives_its_last_state_to_whoever_continues(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        fence = cluster.lease(name, "n1")
        trained(world["n1"], cluster.job(name), 1)
        cluster.do(RequeueJob(job=name, fence=fence, reason="paused"))
        cluster.lease(name, "n2")
        await world["n2"].exchange.inputs.fetch(cluster.job(name))
        assert read_saved_step(world["n2"].folder.run(name)) == 1

    run(tmp_path, test, ("n1", "n2"))


@pytest.mark.parametrize("old", OTHERS)
def test_nodes_of_a_version_without_copies_are_passed_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, old: str):
    names = iter(NAMES)
    monkeypatch.setattr(
        exchange_cluster,
        "checkpoint_copy_handlers",
        lambda runs: {} if next(names) == old else checkpoint_copy_handlers(runs),
    )

    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        fence = cluster.lease(name, "n1")
        trained(world["n1"], cluster.job(name), 1)
        await world["n1"].exchange.runs.replicate_saved_runs()
        (new,) = {*OTHERS} - {old}
        assert copies(world) == {"n1": 1, new: 1}
        cluster.do(RequeueJob(job=name, fence=fence, reason="lost"))
        await world[old].exchange.inputs.fetch(cluster.job(name))
        assert read_saved_step(world[old].folder.run(name)) == 1

    run(tmp_path, test)


def test_large_states_are_copied_less_often(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(traffic_budgets, "RUN_COPY_BYTES_S_MAX", 1)

    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        fence, runs = cluster.lease(name, "n1"), world["n1"].exchange.runs
        for steps in (1, 2):
            trained(world["n1"], cluster.job(name), steps)
            await runs.replicate_saved_runs()
            assert copies(world) == {"n1": 1, "n2": 1}
        cluster.do(RequeueJob(job=name, fence=fence, reason="paused"))
        await runs.replicate_saved_runs()
        assert copies(world) == {"n1": 3, "n2": 3}, "the last state is copied in any case"

    run(tmp_path, test, ("n1", "n2"))


def test_only_the_node_of_a_training_may_store_a_copy_and_only_of_that_training(tmp_path: Path):
    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        cluster.lease(name, "n1")
        begun = trained(world["n1"], cluster.job(name), 1)
        ref = await world["n1"].exchange.runs.prepare_newest_copy(name)
        assert ref is not None

        async def offered(sender: str, job: str, ref: RunCopyRef) -> None:
            body = ref.model_dump_json().encode()
            await world[sender].exchange.calls.request(
                "n2", "POST", f"/cluster/runs/{job}", body, timeout_s=DEADLINE_S, bytes_max=9
            )

        for sender, job in (("n3", name), ("n1", "training-99")):
            with pytest.raises(CallRefusedError, match="is not a training job assigned to"):
                await offered(sender, job, ref)
        other = tmp_path / "other"
        pack_run(begun, other, RunArchiveHeader(job="training-99", game=GAME, step=5))
        store, catalogue = world["n1"].exchange.runs.store, world["n1"].exchange.catalogue
        lie = RunCopyRef(sha256="5" * 64, size_bytes=5, step=5)
        with pytest.raises(CallRefusedError, match="cannot be fetched"):
            await offered("n1", name, lie)
        blob = BlobRef.from_bytes(other.read_bytes())
        catalogue.add_unlisted_file(blob.sha256, other)
        with pytest.raises(CallRefusedError, match="does not belong to"):
            await offered("n1", name, RunCopyRef(sha256=blob.sha256, size_bytes=blob.size_bytes, step=5))
        assert store.path(ref.sha256).exists()
        assert copies(world) == {"n1": 1}
        await offered("n1", name, ref)
        assert copies(world) == {"n1": 1, "n2": 1}

    run(tmp_path, test)


@pytest.mark.parametrize("planted", ["another task", "a lost shard"])
def test_a_training_that_cannot_continue_begins_anew_and_says_why(
    tmp_path: Path, planted: str, caplog: pytest.LogCaptureFixture
):
    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        cluster.lease(name, "n1")
        job = cluster.job(name)
        if planted == "another task":
            trained(world["n1"], job.model_copy(update={"task": job.task.model_copy(update={"seed": 9})}), 1)
        else:
            trained(world["n1"], job, 1)
            for path in world["n1"].folder.shards(GAME).iterdir():
                path.unlink()
            await world["n1"].exchange.catalogue.current_snapshot()
        with caplog.at_level(logging.WARNING):
            await world["n2"].exchange.inputs.fetch(job)
        assert not world["n2"].folder.run(name).exists()
        assert ("cannot continue from step 1" in caplog.text) is (planted == "another task")
        assert ("is starting over" in caplog.text) is (planted == "a lost shard")
        assert len(world["n2"].shards()) == (planted == "another task"), "it has what it will choose"

    run(tmp_path, test, ("n1", "n2"))


def test_a_rented_machine_copies_a_long_run_to_another_one_and_a_short_run_not_at_all(tmp_path: Path):
    trainer, other = "guest.1000000a", "guest.1000000b"

    async def test(world: ExchangeCluster) -> None:
        cluster, name = world.mesh.cluster, queued(world)
        cluster.do(TakeRole(role="LEADER", node="n1", session=1, lease_s=86_400))
        shard(world[trainer].folder.shards(GAME), games(count=40, seed=3))
        cluster.start_job(name, trainer)
        trained(world[trainer], cluster.job(name), 1)
        await world[trainer].exchange.runs.replicate_saved_runs()
        assert copies(world) == {}
        cluster.advance(60)
        cluster.count_games(1)
        await world[trainer].exchange.runs.replicate_saved_runs()
        assert copies(world) == {trainer: 1, other: 1}

    run(tmp_path, test, ("n1", trainer, other))


@pytest.mark.parametrize(("failures", "is_copied"), [(2, True), (3, False)])
def test_a_failed_copy_of_a_checkpoint_is_retried_twice(tmp_path: Path, failures: int, is_copied: bool):
    async def test(world: ExchangeCluster) -> None:
        cluster, runs = world.mesh.cluster, world["n1"].exchange.runs
        name = cluster.enqueue(training())
        cluster.lease(name, "n1")
        folder = world["n1"].folder.run(name)
        make_folder(folder)
        for file in ARCHIVED_FILES:
            (folder / file).write_text('{"step": 1}')
        runs.on_checkpoint_report(cluster.job(name), {"event": "saved"})
        with patch.object(world["n1"].exchange, "offer_file", return_value=False):
            for _ in range(failures):
                await runs.replicate_saved_runs(at_once=True)
        await runs.replicate_saved_runs(at_once=True)
        assert ("n2" in copies(world)) is is_copied

    run(tmp_path, test, ("n1", "n2"))
