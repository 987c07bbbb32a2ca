"""A node confirms only the files that it has really taken over."""

from types import SimpleNamespace

import pytest

from p2p.api.peer.exchange import game_handover_handlers, shard_copy_handlers
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, A
from tests.support.nodes.direct_calls import DirectClient
from tests.support.system.threadless_loop import threadless


@pytest.mark.parametrize(("kind", "is_full"), [("match", False), ("shard", True)])
@threadless
async def test_an_offer_is_refused_unless_it_is_a_shard_that_fits(kind, is_full):
    async def accept(*_):
        return not is_full

    client = DirectClient(
        shard_copy_handlers(SimpleNamespace(accept_shard_offer=accept, is_archive_full=lambda *_: is_full))
    )
    ref = {"kind": kind, "game": GAME, "sha256": A, "size_bytes": 1, "chunks": A, "at": 1, "own": True}
    response = await client.json("POST /cluster/shards", ref, 409, sender="n1")
    assert bool(response["error"]["details"]) == is_full


@threadless
async def test_unfinished_games_that_cannot_be_stored_stay_with_their_node():
    async def fail(*_):
        raise StorageError("the disk is full")

    client = DirectClient(game_handover_handlers(SimpleNamespace(receive_from_peer=fail)))
    assert "disk is full" in await client.error(f"POST /cluster/games/{A}", status=409, sender="n1")
