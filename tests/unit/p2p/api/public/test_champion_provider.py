"""Which champion a node plays with and hands out while a new net is on its way."""

import hashlib

import pytest

from p2p.api.public.champion_provider import NodeChampionProvider
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME
from tests.support.nodes.direct_calls import DirectClient, FakeLeader
from tests.support.system.threadless_loop import threadless

OLD, NEW = (hashlib.sha256(content).hexdigest() for content in (b"old", b"new"))


@threadless
async def test_the_previous_champion_plays_until_the_new_net_arrives_but_is_not_handed_out(tmp_path):
    node = FakeLeader(tmp_path)
    provider = NodeChampionProvider(node)
    client = DirectClient(provider.handlers(None))
    assert await provider.get_loaded_champion(GAME) is None
    node.loop.force_promote(OLD)
    with pytest.raises(StorageError, match="has not reached this node"):
        await provider.get_loaded_champion(GAME)
    node.store_net(OLD, b"old")
    assert (await client.send(f"GET /champions/{OLD}")).body == b"old"

    node.loop.force_promote(NEW)
    assert (await provider.get_loaded_champion(GAME)).player.sha256 == OLD
    await client.error(f"GET /champions/{OLD}", status=404)
    await client.error(f"GET /champions/{NEW}", status=503)
    node.store_net(NEW, b"new")
    assert (await client.send(f"GET /champions/{NEW}")).body == b"new"


def test_the_cluster_id_is_unknown_until_the_cluster_is_founded(tmp_path):
    node = FakeLeader(tmp_path)
    assert NodeChampionProvider(node).cluster_id is None
    node.loop.state = node.state.model_copy(update={"cluster_id": "c1"})
    assert NodeChampionProvider(node).cluster_id == "c1"
