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
from tests.support.system.io_errors import unreadable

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


@pytest.mark.parametrize(
    ("write", "synced"),
    [
        (lambda _, path: storage.write_atomic(path, b"games"), [3, 5]),
        (storage.copy_atomic, [5]),
        (storage.move_atomic, [5, "folder"]),
    ],
)
def test_all_bytes_reach_the_disk_before_a_file_gets_its_name(tmp_path, monkeypatch, write, synced):
    path = tmp_path / "file"
    syncs = []

    def sync(handle):
        status = os.fstat(handle)
        is_folder = os.path.samestat(status, tmp_path.stat())
        assert path.exists() == is_folder
        syncs.append("folder" if is_folder else status.st_size)

    monkeypatch.setattr(storage, "fsync_file", sync)
    monkeypatch.setattr(storage, "FLUSHED_BYTES", 3)
    (tmp_path / "source").write_bytes(b"games")
    write(tmp_path / "source", path)
    assert (path.read_bytes(), syncs) == (b"games", synced)


@pytest.mark.parametrize(
    "write",
    [
        lambda _, path: storage.write_atomic(path, b""),
        storage.copy_atomic,
        storage.move_atomic,
        lambda _, path: storage.fsync_folder(path.parent),
    ],
)
def test_a_full_disk_is_an_error_that_leaves_no_file(tmp_path, monkeypatch, write):
    def fail(_handle):
        raise OSError(errno.ENOSPC, "No space left")

    monkeypatch.setattr(storage, "fsync_file", fail)
    (tmp_path / "source").touch()
    with pytest.raises(StorageError, match="the disk is full") as raised:
        write(tmp_path / "source", tmp_path / "file")
    assert storage.is_disk_error(raised.value)
    assert os.listdir(tmp_path) == ["source"]


def test_a_copy_tells_a_missing_source_from_an_unreadable_one_and_a_missing_folder(tmp_path):
    source = tmp_path / "source"
    assert not storage.copy_atomic(source, tmp_path / "copy")
    source.touch()
    with pytest.raises(StorageError, match="the parent folder no longer exists"):
        storage.copy_atomic(source, tmp_path / "missing" / "copy")
    with unreadable(source), pytest.raises(storage.UnreadableError):
        storage.copy_atomic(source, tmp_path / "copy")


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (OSError(errno.EIO, ""), True),
        (OSError(errno.EINVAL, ""), False),
        (storage.UnreadableError(), True),
        (StorageError(), False),
    ],
)
def test_damaged_content_is_not_a_disk_error(error, expected):
    assert storage.is_disk_error(error) == expected


def test_a_missing_folder_is_empty_unless_its_drive_is_not_mounted(tmp_path):
    (tmp_path / "data").symlink_to(tmp_path / "drive")
    with pytest.raises(storage.UnreadableError, match="mount its drive"):
        storage.list_folder(tmp_path / "data" / "shards")
    storage.make_writable_folder(tmp_path / "drive")
    assert storage.list_folder(tmp_path / "data" / "shards") == storage.walk_files(tmp_path / "drive") == []


def test_a_file_that_grows_while_it_is_read_is_still_bounded(tmp_path, monkeypatch):
    path = tmp_path / "file"
    path.write_bytes(b"12")
    earlier = path.stat()
    path.write_bytes(b"123456")
    monkeypatch.setattr(os, "fstat", lambda _: earlier)
    assert storage.read_bounded(path, 6) == b"123456"
    with pytest.raises(StorageError, match="exceeds the limit of 5 bytes"):
        storage.read_bounded(path, 5)
