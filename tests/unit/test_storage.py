"""What is written survives a power cut, also on macOS, where fsync alone does not see to that."""

import errno
import fcntl
import os
from contextlib import closing
from pathlib import Path

import pytest

from ringrift_core import storage
from ringrift_core.errors import StorageError
from ringrift_core.sqlite_database import connect

F_FULLFSYNC = 51  # on macOS


@pytest.fixture
def calls(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What is asked of the disk."""
    made: list[str] = []
    monkeypatch.setattr(os, "fsync", lambda _handle: made.append("fsync"))
    return made


@pytest.mark.parametrize(
    ("number", "made"),
    [(0, ["full"]), (errno.ENOTSUP, ["full", "fsync"]), (errno.EINVAL, ["full", "fsync"]), (errno.EIO, ["full"])],
)
def test_a_mac_empties_the_cache_of_the_disk_where_the_file_system_can(monkeypatch, tmp_path, calls, number, made):
    def control(_handle: int, command: int) -> None:
        assert command == F_FULLFSYNC
        calls.append("full")
        if number:
            raise OSError(number, os.strerror(number))

    monkeypatch.setattr(storage, "FULL_SYNC", F_FULLFSYNC)
    monkeypatch.setattr(fcntl, "fcntl", control)
    if number == errno.EIO:  # a disk that fails is no file system that refuses
        with pytest.raises(StorageError, match="check the disk"):
            storage.fsync_folder(tmp_path)
    else:
        storage.fsync_folder(tmp_path)
    assert calls == made


def test_other_systems_call_fsync(monkeypatch, tmp_path, calls):
    monkeypatch.setattr(storage, "FULL_SYNC", None)
    storage.write_atomic(tmp_path / "file", b"content")
    assert calls == ["fsync"]


def test_sqlite_syncs_like_files(tmp_path: Path):
    with closing(connect(tmp_path / "file.sqlite")) as connection:
        names = ("synchronous", "fullfsync", "checkpoint_fullfsync")
        assert [connection.execute(f"PRAGMA {name}").fetchone() for name in names] == [(2,), (1,), (1,)]
