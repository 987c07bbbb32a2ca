"""Games and nets of the original AI service are refused, and never moved, replaced or deleted."""

import gzip
import json
import os
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pytest
import torch

from ringrift_core.commands.inspect_shards import check_shards
from ringrift_core.commands.show_position import show_position
from ringrift_core.errors import RingriftError, StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.records.recorded_game import prune_oldest_games
from ringrift_core.registry import ModelRegistry
from ringrift_core.registry.model_files import ModelFiles
from ringrift_core.selfplay.shard_files import list_abandoned_files
from ringrift_core.sqlite_database import connect

KEY = ConfigKey.parse("hex8_2p")
NOW = datetime(2026, 1, 1, tzinfo=UTC)
GAME = {"game_id": 1, "board_type": "hex8", "num_players": 2, "moves": []}


@pytest.fixture
def folder(tmp_path: Path):
    with closing(connect(tmp_path / "games.db")) as database:
        database.execute("CREATE TABLE game_moves (game_id)")
    (tmp_path / "games.db.gz").write_bytes(gzip.compress((tmp_path / "games.db").read_bytes()))
    (tmp_path / "games.jsonl").write_text(json.dumps(GAME))
    np.savez_compressed(tmp_path / "samples.npz", features=[0], globals=[0], values=[0])
    torch.save({"model_state_dict": {"w": torch.ones(1)}, "_versioning_metadata": {}}, tmp_path / "net.pth")
    torch.save({"model_state_dict": {}, "board_type": Path("an object")}, tmp_path / "nnue.pt")
    with closing(connect(tmp_path / "open.db")) as database:
        database.executescript("PRAGMA journal_mode = WAL; CREATE TABLE game_moves (game_id)")
        yield tmp_path


def snapshot(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.iterdir()}


def check_and_quarantine(path: Path) -> None:
    check_shards([path], 0, print, move=True, as_json=False)


@pytest.mark.parametrize("read", [lambda path: show_position(str(path), None), load_checkpoint, check_and_quarantine])
def test_each_reader_refuses_each_kind_and_changes_nothing(folder, read):
    before = snapshot(folder)
    for path in before:
        with pytest.raises(RingriftError):
            read(path)
    assert snapshot(folder) == before


def test_the_registry_names_the_format(folder):
    with pytest.raises(StorageError, match="original AI service"):
        ModelRegistry(folder / "models").register(folder / "net.pth", NOW)


def test_cleanup_leaves_them_alone(folder):
    os.utime(folder / "samples.npz", (0, 0))
    assert list_abandoned_files(folder, NOW.timestamp()) == []
    (folder / "samples.json").write_text("{}")
    before = snapshot(folder)
    with pytest.raises(StorageError, match="no shard in"):
        check_and_quarantine(folder)
    with pytest.raises(StorageError, match="original AI service"):
        check_and_quarantine(folder / "samples.json")
    prune_oldest_games(folder, 0)
    assert snapshot(folder) == before


def test_nets_under_our_file_names_outlast_promotions(folder):
    files = ModelFiles(folder / "models")
    files.backups.mkdir(parents=True)
    paths = (files.canonical_path(KEY), files.best_symlink_path(KEY), files.backup_path(KEY))
    for number, path in enumerate(paths):
        torch.save({"model_state_dict": {}, "_versioning_metadata": number}, path)
    originals = {path.read_bytes() for path in paths}
    for champion in (b"first", b"second", b"third"):
        files.write_canonical(KEY, champion)
        files.link_to_canonical(KEY)
    assert set(snapshot(files.backups).values()) == {*originals, b"second"}
