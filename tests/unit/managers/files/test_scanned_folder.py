"""When the files of a folder are read again."""

import pytest

from managers.files.scanned_folder import ScannedFolder
from ringrift_core.storage import read_bounded
from tests.support.system.io_errors import unreadable


@pytest.mark.parametrize(("never_change", "valid"), [(False, b"second"), (True, b"first")])
def test_a_changed_file_is_read_again_unless_valid_files_never_change(tmp_path, never_change, valid):
    scanned = ScannedFolder(tmp_path, lambda path: path.read_bytes() or None, ".json", never_change=never_change)
    for content in (b"", b"first", b"second"):
        (tmp_path / "a.json").write_bytes(content)
        scanned.scan(100)
    assert dict(scanned) == {"a.json": valid}


@pytest.mark.parametrize(("is_index", "invalid_reads"), [(False, 1), (True, 3)])
def test_only_an_index_keeps_trying_its_invalid_files(tmp_path, is_index, invalid_reads):
    reads = []

    def read(path):
        reads.append(path.stem)
        return path if path.stem == "valid" else None

    (tmp_path / "valid.json").touch()
    (tmp_path / "invalid.json").touch()
    scanned = ScannedFolder(tmp_path, read, ".json", is_index=is_index)
    assert [scanned.scan(now) for now in (100, 200, 300)] == [{"valid.json", "invalid.json"}, set(), set()]
    assert sorted(reads) == ["invalid"] * invalid_reads + ["valid"]


@pytest.mark.parametrize("failing", ["", "a.json"])
def test_files_appear_when_a_read_error_ends_although_nothing_has_changed(tmp_path, failing):
    (tmp_path / "a.json").write_text("games")
    scanned = ScannedFolder(tmp_path, lambda path: read_bounded(path, 10), ".json")
    with unreadable(tmp_path / failing):
        scanned.scan(100)
        scanned.scan(200)
    assert scanned.problem or scanned.read_error
    scanned.scan(300)
    assert (dict(scanned), scanned.problem, scanned.read_error) == ({"a.json": b"games"}, "", "")
