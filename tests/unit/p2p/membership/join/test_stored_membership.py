"""A node has one key and belongs to one cluster, over all its lives."""

import asyncio
import shutil
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.machine.state_manager import StateManager
from managers.pipeline import REQUESTED_PROMOTIONS
from managers.state.cluster_state import ClusterState
from p2p.auth.node_key import load_or_create_key
from p2p.membership.join import stored_membership
from p2p.membership.join.stored_membership import CLUSTER_ID_FACT
from p2p.node.data_folder import open_stopped_node_state
from p2p.node.orchestrator import run_node_without_http
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError, StorageError
from tests.support.nodes.scripted_parts import MemoryStore
from tests.support.system.threadless_loop import threadless


def settings_of(folder: Path) -> Settings:
    return Settings(node=NodeSettings(data_dir=folder, node_id="here", cores=1))


def life(folder: Path) -> ClusterState:
    """The state of a node that was started and ended."""

    async def run() -> ClusterState:
        async with run_node_without_http(settings_of(folder), duty=REQUESTED_PROMOTIONS) as node:
            return node.pipeline.consensus.state

    return asyncio.run(run())


def recovered(folder: Path) -> ClusterState:
    async def run() -> ClusterState:
        async with open_stopped_node_state(settings_of(folder)) as consensus:
            return consensus.state

    return asyncio.run(run())


def facts(folder: Path, change: dict[str, str | None] | None = None) -> dict[str, object]:
    """What the node keeps, after a change."""

    async def run() -> dict[str, object]:
        async with StateManager(NodeFolder(folder).node_state, lambda: 5.0) as state:
            await state.save_state(change or {})
            return dict(await state.load_state())

    return asyncio.run(run())


def test_a_node_founds_its_cluster_once_and_keeps_its_key(tmp_path: Path):
    first, second = life(tmp_path), life(tmp_path)
    assert len(first.cluster_id) == 32
    assert second.cluster_id == first.cluster_id == facts(tmp_path)[CLUSTER_ID_FACT]
    keys = [it.members["here"].public_key for it in (first, second)]
    assert keys == [load_or_create_key(tmp_path).text] * 2
    assert life(tmp_path / "another").cluster_id != first.cluster_id


def test_an_id_that_was_founded_before_a_crash_is_kept_at_the_next_start(tmp_path: Path):
    founded = life(tmp_path).cluster_id
    facts(tmp_path, {CLUSTER_ID_FACT: None})
    assert life(tmp_path).cluster_id == founded == facts(tmp_path)[CLUSTER_ID_FACT]


def test_a_node_whose_log_is_of_another_cluster_refuses_and_writes_nothing(tmp_path: Path):
    founded = life(tmp_path)
    facts(tmp_path, {CLUSTER_ID_FACT: "d" * 32})
    before = recovered(tmp_path)
    with pytest.raises(StorageError) as refused:
        life(tmp_path)
    assert (
        f"raft/ belongs to the cluster {founded.cluster_id}, but node.sqlite belongs to the cluster {'d' * 32}"
    ) in str(refused.value)
    assert f"move {NodeFolder(tmp_path).node_state} away" in str(refused.value)
    assert recovered(tmp_path) == before


def test_a_node_whose_log_is_gone_founds_no_second_cluster(tmp_path: Path):
    founded = life(tmp_path).cluster_id
    shutil.rmtree(NodeFolder(tmp_path).log)
    with pytest.raises(
        StorageError, match=f"raft/ belongs to no cluster, but node.sqlite belongs to the cluster {founded}"
    ):
        life(tmp_path)
    assert recovered(tmp_path) == ClusterState()
    NodeFolder(tmp_path).node_state.unlink()
    assert life(tmp_path).cluster_id not in {"", founded}


def test_a_folder_with_another_key_does_not_begin(tmp_path: Path):
    life(tmp_path)
    shutil.rmtree(tmp_path / "identity")
    with pytest.raises(RingriftError, match="the folder of here has another key: restore its identity"):
        life(tmp_path)


def test_a_damaged_key_ends_the_start_with_what_to_do(tmp_path: Path):
    life(tmp_path)
    (tmp_path / "identity" / "node.key").write_bytes(b"x")
    with pytest.raises(StorageError, match="is damaged; restore it from a backup"):
        life(tmp_path)


@threadless
async def test_a_damaged_adoption_is_an_error_because_a_second_one_could_split_the_cluster():
    with pytest.raises(StorageError, match="not a valid cluster id"):
        await stored_membership.load_adopted_id(MemoryStore(adopted="damaged"))


@threadless
async def test_new_own_addresses_come_before_earlier_ones():
    store = MemoryStore()
    for address in ("a:1", "b:1", "b:1"):
        await stored_membership.add_own_addresses(store, (address,))
    assert await stored_membership.load_own_addresses(store) == ("b:1", "a:1")
