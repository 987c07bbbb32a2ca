"""A training run reads whatever shards its node has, so those of a withdrawn guest must be gone before it starts."""

import json

import pytest

from managers.state.commands import Cancel
from tests.e2e.programs.exchange_cluster import run
from tests.support.builders.cluster_state import training
from tests.support.nodes.file_holder import GAME, write_fake_shard

GUEST = "guest.00000001"


@pytest.mark.parametrize("names", [("n1",), ("n1", "n2")], ids=["alone", "with a peer"])
def test_withdrawn_shards_of_an_ended_run_are_deleted_before_the_next_run(tmp_path, names):
    async def test(world):
        cluster = world.mesh.cluster
        trainer = world["n1"]
        own_stem = trainer.make(1)
        faulty = write_fake_shard(trainer.folder.fetched_shards(GAME), b"false games")
        trainer.exchange.table.guests.record_producer(GAME, faulty.stem, GUEST)
        first_run = cluster.enqueue(training())
        window = trainer.folder.run(first_run) / "window.json"
        window.parent.mkdir(parents=True)
        window.write_text(json.dumps({"shards": [{"sha256": faulty.blob.sha256}]}))

        await trainer.exchange.withdrawn.withdraw(GUEST, "false games")
        await trainer.exchange.purge_withdrawn_shards()
        assert trainer.shards() == {own_stem, faulty.stem}, "the first run may still resume"

        cluster.do(Cancel(job=first_run, reason="it has ended"))
        await trainer.exchange.inputs.fetch(cluster.job(cluster.enqueue(training())))
        assert trainer.shards() == {own_stem}

    run(tmp_path, test, names)
