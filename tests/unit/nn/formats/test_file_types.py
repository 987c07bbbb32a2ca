"""What a file declares about its net, read without loading it."""

import json
import zipfile

import pytest

from ringrift_core.nn.formats import file_types
from ringrift_core.nn.formats.checkpoint_metadata import FORMATS
from ringrift_core.storage import UnreadableError


def write_archive(path, content, comment=b""):
    with zipfile.ZipFile(path, "w") as archive:
        archive.writestr("data.pkl", content + " " * 100_000)
        archive.comment = comment
    return path


def test_the_comment_at_the_end_of_a_large_file_describes_it(tmp_path, monkeypatch):
    monkeypatch.setattr(file_types, "START_BYTES", 100)
    comment = json.dumps({"format": FORMATS[2], "arch": "40x256"}).encode()
    path = write_archive(tmp_path / "net.pth", "module.stem.weight", comment)
    assert file_types.read_net_size(path) == "40x256"
    assert not file_types.needs_conversion(path)


@pytest.mark.parametrize(("name", "is_wrapped"), [("stem.weight", False), ("module.stem.weight", True)])
def test_a_file_without_a_comment_needs_conversion_only_if_its_net_was_wrapped(tmp_path, name, is_wrapped):
    assert file_types.needs_conversion(write_archive(tmp_path / "net.pth", name)) == is_wrapped


def test_a_file_that_cannot_be_read_has_no_default_size(tmp_path):
    with pytest.raises(UnreadableError):
        file_types.read_net_size(tmp_path)
