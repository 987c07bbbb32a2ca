"""What commands find in a data folder, and the advice if it is the wrong one."""

import pytest

from managers.files.data_folders import infer_game, list_match_folders, list_shard_folders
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


def test_the_folder_of_a_local_cluster_points_to_its_first_node(tmp_path):
    NodeFolder(tmp_path / "node-1").log.mkdir(parents=True)
    with pytest.raises(StorageError, match=r"use .*node-1"):
        list_match_folders(tmp_path)
    with pytest.raises(StorageError, match="no matches yet"):
        list_match_folders(tmp_path / "node-1")
