"""Only a shard that is known to be corrupt is taken out of use."""

import pytest

from managers.files.corrupt_shards import verify_or_set_aside
from ringrift_core.errors import StorageError
from tests.support.nodes.file_holder import write_fake_shard
from tests.support.system.io_errors import unreadable


def test_an_unreadable_shard_stays_and_a_corrupt_one_is_renamed(tmp_path):
    arrays = tmp_path / f"{write_fake_shard(tmp_path, b'games').stem}.npz"
    with unreadable(arrays.with_suffix(".json")), pytest.raises(StorageError):
        verify_or_set_aside(arrays)
    assert verify_or_set_aside(arrays)

    arrays.write_bytes(b"gamez")
    in_the_way = arrays.with_suffix(".json.damaged")
    in_the_way.mkdir()
    with pytest.raises(StorageError, match="cannot be renamed"):
        verify_or_set_aside(arrays)
    in_the_way.rmdir()
    assert not verify_or_set_aside(arrays)
    assert [path.suffix for path in tmp_path.iterdir()] == [".damaged"] * 2
