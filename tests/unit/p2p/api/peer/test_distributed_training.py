"""A checkpoint copy that has failed is neither confirmed nor offered."""

from p2p.api.peer.distributed_training import checkpoint_copy_handlers
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import A
from tests.support.nodes.direct_calls import DirectClient
from tests.support.system.threadless_loop import threadless


class FullReplicator:
    async def download_offered_copy(self, *_):
        raise StorageError("the disk is full")

    async def prepare_newest_copy(self, _job):
        return None


@threadless
async def test_a_failed_copy_is_reported():
    client = DirectClient(checkpoint_copy_handlers(FullReplicator()))
    ref = {"sha256": A, "size_bytes": 1, "step": 1}
    assert "disk is full" in await client.error("POST /cluster/runs/j1", ref, 409, sender="n1")
    await client.error("GET /cluster/runs/j1", status=404)
