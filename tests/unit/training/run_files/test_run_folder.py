"""The folder of a run: the settings that a run which goes on has."""

import json

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.training.run_files.run_folder import lock_run_folder, read_run_settings


@pytest.mark.parametrize("content", ["", "[]", "{}", '{"spec": 3}', '{"spec": {"seed": "3"}}', "[" * 100_000, "\x00"])
def test_the_settings_of_a_damaged_run_are_an_error(tmp_path, content):
    (tmp_path / "run.json").write_text(content)
    with pytest.raises(StorageError, match=r"run\.json: damaged; choose another folder"):
        read_run_settings(tmp_path / "run.json")


def test_the_settings_of_a_run_that_was_begun_are_found(tmp_path):
    assert read_run_settings(tmp_path / "run.json") == {}
    (tmp_path / "run.json").write_text(json.dumps({"spec": {"seed": 3, "root_share": 0.2}}))
    assert read_run_settings(tmp_path / "run.json") == {"seed": 3, "root_share": 0.2}


def test_a_folder_takes_one_process_at_a_time(tmp_path):
    with (
        lock_run_folder(tmp_path),
        pytest.raises(StorageError, match="another process is training in this folder"),
        lock_run_folder(tmp_path),
    ):
        pass
    with lock_run_folder(tmp_path):
        pass


def test_a_folder_that_cannot_be_locked_is_an_error(tmp_path):
    (tmp_path / "lock").mkdir()
    with pytest.raises(StorageError, match="cannot be written"), lock_run_folder(tmp_path):
        pass


def test_a_run_that_has_written_nothing_leaves_no_new_folder(tmp_path):
    with lock_run_folder(tmp_path / "runs/1", "outer"), lock_run_folder(tmp_path / "runs/1"):
        pass
    assert list(tmp_path.iterdir()) == []


def test_a_lock_on_a_file_that_was_just_removed_does_not_count(tmp_path, monkeypatch):
    monkeypatch.setattr("fcntl.flock", lambda *_: (tmp_path / "lock").unlink())
    with pytest.raises(StorageError, match="another process"), lock_run_folder(tmp_path):
        pass
