"""What commands find in a data folder, and the advice if it is the wrong one."""

import pytest

from managers.files.data_folders import (
    count_local_nodes,
    infer_game,
    list_match_folders,
    list_shard_folders,
    resolve_data_dir,
)
from managers.machine.node_folder import NodeFolder
from ringrift_core.errors import StorageError
from tests.support.builders.cluster_state import GAME, OTHER_GAME
from tests.support.nodes.file_holder import write_fake_shard


def test_the_game_is_inferred_only_while_a_folder_has_exactly_one(tmp_path):
    folder = NodeFolder(tmp_path)
    write_fake_shard(folder.fetched_shards(GAME), b"games")
    assert infer_game(tmp_path) == GAME
    with pytest.raises(StorageError, match=f"only of {GAME}"):
        list_shard_folders(tmp_path, OTHER_GAME)

    write_fake_shard(folder.shards(OTHER_GAME), b"games")
    assert list_shard_folders(tmp_path, GAME) == [folder.fetched_shards(GAME)]
    with pytest.raises(StorageError, match="specify which game"):
        infer_game(tmp_path)


def test_the_folder_of_up_stands_for_its_first_node_unless_a_node_has_run_in_it(tmp_path):
    assert resolve_data_dir(tmp_path) == tmp_path
    for name in ("node-1", "node-2", "node-4"):
        NodeFolder(tmp_path / name).log.mkdir(parents=True)
    assert resolve_data_dir(tmp_path) == tmp_path / "node-1"
    assert [count_local_nodes(tmp_path / name) for name in ("node-1", "node-2")] == [2, 0]
    with pytest.raises(StorageError, match="no matches yet"):
        list_match_folders(resolve_data_dir(tmp_path))

    NodeFolder(tmp_path).log.mkdir()
    assert resolve_data_dir(tmp_path) == tmp_path
