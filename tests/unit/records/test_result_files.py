"""Stored results that an editor saved again."""

import json
from pathlib import Path

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.evaluation.matches.match_file import read_match, write_match
from tests.unit.evaluation.simulated_matches import HEURISTIC, net, stored

MATCH = stored([net(1), HEURISTIC], [0, 1])


def in_quotes(text: str) -> str:
    """The same JSON with all numbers as texts."""
    return json.dumps(json.loads(text, parse_int=str))


@pytest.mark.parametrize(
    "saved",
    [
        lambda text: json.dumps(json.loads(text), indent=4).encode(),
        lambda text: json.dumps(json.loads(text), indent=4).replace("\n", "\r\n").encode(),
        lambda text: f"{text}\r\n".encode("utf-8-sig"),
        lambda text: in_quotes(text).encode(),
    ],
    ids=["pretty-printed", "by Windows", "with a byte-order mark", "with numbers in quotes"],
)
def test_a_match_with_the_same_values_is_read(tmp_path: Path, saved):
    path = write_match(tmp_path, MATCH)
    path.write_bytes(saved(path.read_text()))
    assert read_match(path) == MATCH


def test_a_changed_value_and_another_name_are_refused_with_the_right_name(tmp_path: Path):
    path = write_match(tmp_path, MATCH)
    copy = tmp_path / "match (1).json"
    copy.write_bytes(path.read_bytes())
    with pytest.raises(StorageError, match=f"damaged or renamed: its content requires the name {path.name}; copy"):
        read_match(copy)
    path.write_text(json.dumps(json.loads(path.read_text()) | {"seed": 77}, indent=2))
    with pytest.raises(StorageError, match="damaged or renamed"):
        read_match(path)
    path.write_bytes(path.read_bytes().replace(b"match", b"m\xe4tch"))
    with pytest.raises(StorageError, match="not UTF-8 at byte"):
        read_match(path)
