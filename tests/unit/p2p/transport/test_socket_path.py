"""A node's socket lies in a private folder, and its record counts only for a live process on this machine."""

import os
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from p2p.transport import socket_path
from p2p.transport.socket_path import (
    RECORD,
    candidate_socket_folders,
    ensure_private_folder,
    find_running_pid,
    make_socket_path,
    read_socket_record,
    remove_socket_record,
    socket_file_name,
    write_socket_record,
)
from ringrift_core.errors import StorageError


def test_the_error_says_why_each_folder_is_unusable(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("file").touch(mode=0o600)
    Path("open").mkdir()
    Path("open").chmod(0o707)
    folders = map(Path, ("x" * 100, "missing/folder", "file", "open"))
    monkeypatch.setattr(socket_path, "candidate_socket_folders", lambda: folders)
    with pytest.raises(StorageError, match=r"too long.*cannot be created.*not a folder.*other users"):
        make_socket_path(tmp_path)


def test_a_folder_of_another_user_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(socket_path, "os", SimpleNamespace(getuid=lambda: os.getuid() + 1))
    with pytest.raises(StorageError, match="owned by this user"):
        ensure_private_folder(tmp_path / "sockets")


def test_the_runtime_folder_comes_first_if_it_is_absolute_and_exists(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temp"))
    for runtime in (tmp_path, None, Path(), tmp_path / "missing"):
        monkeypatch.setattr(socket_path, "runtime_dir", lambda runtime=runtime: runtime)
        assert next(candidate_socket_folders()).parent == (tmp_path if runtime == tmp_path else tmp_path / "temp")


def test_only_a_live_process_of_this_machine_and_folder_counts_as_running(tmp_path, monkeypatch):
    monkeypatch.setattr(socket_path, "psutil", SimpleNamespace(pid_exists=lambda pid: pid in {0, os.getpid()}))
    path = tmp_path / socket_file_name(tmp_path)
    write_socket_record(tmp_path, path)
    assert find_running_pid(tmp_path) == os.getpid()
    record = read_socket_record(tmp_path)
    for changes in ({"host": f"not-{record.host}"}, {"pid": 0}, {"pid": os.getpid() + 1}, {"socket": "other.sock"}):
        (tmp_path / RECORD).write_text(record.model_copy(update=changes).model_dump_json())
        assert find_running_pid(tmp_path) is None
    remove_socket_record(tmp_path, path)
    assert not list(tmp_path.iterdir())
