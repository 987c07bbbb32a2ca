"""The examples of docs/reference/python.md run as they are printed."""

import re
import shutil
from pathlib import Path

import pytest

from tests.support.builders.training_shards import games, shard
from tests.tidy import ROOT
from tests.unit.registry.nets import saved_net

PAGE = ROOT / "docs/reference/python.md"
EXAMPLES = re.findall(r"(?m)^## ([^\n]+)\n\n((?:(?: {4}[^\n]*)?\n)+)", PAGE.read_text("utf-8"))


def test_the_page_has_examples():
    assert [head for head, _ in EXAMPLES] == [
        "Play a game", "Make and read training data", "Search a position", "Manage nets", "Run a node",
    ]  # fmt: skip


@pytest.mark.parametrize(("head", "text"), EXAMPLES, ids=[head for head, _ in EXAMPLES])
def test_an_example_runs(head: str, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "data").mkdir()
    if "read_shard" in text:
        made = shard(tmp_path / "data", games(count=2))
        text = text.replace("0123456789abcdef.npz", made.name)
    if "candidate.pth" in text:
        shutil.copy(saved_net(tmp_path, 1).path, "candidate.pth")
    exec(compile(re.sub(r"(?m)^ {4}", "", text), head, "exec"), {"__name__": "example"})
