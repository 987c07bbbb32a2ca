"""Merged shards have the games of their parts, and nothing counts twice."""

import shutil
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import numpy as np
import pytest

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.selfplay import __main__ as merge_command
from ringrift_core.selfplay import merge_policy, shard_merge
from ringrift_core.selfplay.merge_policy import is_merge_due
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_errors import ShardError
from ringrift_core.selfplay.shard_index import ShardIndex
from ringrift_core.selfplay.shard_io import read_shard, write_shard_columns
from ringrift_core.selfplay.shard_manifest import PARTS_MAX, ShardPlayer
from ringrift_core.selfplay.shard_merge import find_contained_shards, group_for_merging, merge_folder
from ringrift_core.training.replay_window.window_builder import ShardReader, build_replay_window
from tests.support.builders.manifests import NOON, manifest
from tests.support.builders.played_games import edit_manifest
from tests.support.builders.training_shards import games, shard
from tests.support.system.io_errors import unreadable

KEY = ConfigKey.parse("hex8_2p")
NETS = [ShardPlayer(f"net {number}", f"{number}" * 64) for number in range(1, 4)]


@pytest.fixture
def few(monkeypatch: pytest.MonkeyPatch):
    """Three shards are enough to merge."""
    monkeypatch.setattr(shard_merge, "PARTS_MAX", 3)
    monkeypatch.setattr(shard_merge, "PARTS_MIN", 2)


def written(folder: Path, count: int = 4) -> list[Path]:
    """Shards of consecutive hours, each played by another net."""
    made = games(count=3 * count)
    return [
        shard(folder, made[3 * it : 3 * it + 3], hour=it, players=(NETS[it % 3], NETS[0]), evaluations=10)
        for it in range(count)
    ]


def delete(paths: list[Path]) -> None:
    for path in paths:
        path.with_suffix(".json").unlink()
        path.unlink()


@pytest.mark.usefixtures("few")
def test_a_merged_shard_has_the_games_of_its_parts(tmp_path: Path):
    paths = written(tmp_path)
    (path,) = merge_folder(tmp_path, NOON + timedelta(days=1))
    parts, merged = [read_shard(it) for it in paths[:3]], read_shard(path)
    assert merged.game_ids() == [game for it in parts for game in it.game_ids()]
    assert [it.stem for it in merged.manifest.parts] == [it.stem for it in paths[:3]]
    assert merged.manifest.header.created_at == NOON + timedelta(hours=2)
    rows = [it.samples() for it in parts]
    assert np.array_equal(merged.samples().win, np.concatenate([it.win for it in rows]))
    table = merged.manifest.header.players
    names = [table[number].name for number in merged.columns.players[:, 0]]
    assert names == [it.manifest.header.players[number].name for it in parts for number in it.columns.players[:, 0]]
    assert merge_folder(tmp_path, NOON + timedelta(days=1)) == [], "parts are merged once"


@pytest.mark.usefixtures("few")
def test_nothing_counts_twice_before_or_after_the_parts_are_deleted(tmp_path: Path):
    folder, index = tmp_path / "shards", ShardIndex(tmp_path / "shards.sqlite")
    paths = written(folder)
    store = ShardReader((folder,))
    before, window = index.scan(folder).of(KEY), build_replay_window(store, KEY, NOON, None)
    merge_folder(folder, NOON + timedelta(days=1))
    for gone in ([], paths[:3]):
        delete(gone)
        now, later = index.scan(folder).of(KEY), build_replay_window(store, KEY, NOON, None)
        assert (now.games, now.samples, now.evaluations) == (before.games, before.samples, before.evaluations)
        assert (later.games_total, later.rows_total) == (window.games_total, window.rows_total)
        assert later.evaluations_total == window.evaluations_total
        assert [len(it.duplicates) for it in later.shards] == [0, 0]
        assert [it.fault for it in check_folder(folder, 0.0).verdicts if it.fault] == []
    anew = ShardIndex(tmp_path / "anew.sqlite").scan(folder).of(KEY)
    assert (anew.games, anew.samples, anew.evaluations) == (before.games, before.samples, before.evaluations)


def test_only_shards_that_were_played_alike_are_merged():
    by_rules = {"players": (ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST),)}
    kinds = ({}, by_rules, {"host": "elsewhere"}, {"search": {"simulations": 8}}, {"key": "hex8_3p", "swap": False})
    made = [
        manifest(len(kinds) * it + number, **kind) for it in range(PARTS_MAX + 1) for number, kind in enumerate(kinds)
    ]
    found = list(group_for_merging(made))
    assert len(found) == len(kinds)
    assert all(len(group) == PARTS_MAX for group in found)
    assert all(
        len({(it.header.host, str(it.header.search), it.searched_by_net) for it in group}) == 1 for group in found
    )


def test_the_newest_group_may_still_grow():
    assert list(group_for_merging([manifest(it) for it in range(PARTS_MAX)])) == []


def test_large_shards_are_merged_with_each_other():
    """A GPU writes shards of 256 games, which have about 15,000 rows."""
    large = [manifest(2 * it, samples=15_000) for it in range(3 * PARTS_MAX + 1)]
    small = [manifest(2 * it + 1, samples=7_000) for it in range(9)]
    found = list(group_for_merging([*large, *small]))
    assert sorted(map(len, found)) == [8, PARTS_MAX, PARTS_MAX, PARTS_MAX]
    assert all(len({it.counts.samples for it in group}) == 1 for group in found)
    huge = list(group_for_merging([manifest(it, samples=60_000) for it in range(20)]))
    assert [len(group) for group in huge] == [8, 8], "half a million rows are enough for one shard"


def test_large_shards_wait_until_a_day_of_games_has_followed_them():
    newest, before = 1e9, 1e9 - 1800
    assert is_merge_due(7500, before - 1, newest, before)
    assert not is_merge_due(7500, before, newest, before)
    assert not is_merge_due(7501, newest - 86_400, newest, before)
    assert is_merge_due(7501, newest - 86_401, newest, before)


@pytest.mark.usefixtures("few")
def test_only_shards_that_are_due_are_merged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """All are large here, and made in five consecutive hours."""
    paths = written(tmp_path)
    monkeypatch.setattr(merge_policy, "LARGE_SAMPLES", 10)
    assert merge_folder(tmp_path, NOON + timedelta(days=1)) == []
    monkeypatch.setattr(merge_policy, "LARGE_AGE_S", 3599.0)
    shard(tmp_path, games(count=3, seed=7), hour=4)
    (path,) = merge_folder(tmp_path, NOON + timedelta(days=1))
    assert [it.stem for it in read_shard(path).manifest.parts] == [it.stem for it in paths[:3]]


@pytest.mark.usefixtures("few")
def test_a_damaged_part_is_merged_with_nothing(tmp_path: Path):
    paths = written(tmp_path)
    paths[1].write_bytes(b"damaged")
    assert merge_folder(tmp_path, NOON + timedelta(days=1)) == []
    assert merge_folder(tmp_path, NOON) == []


@pytest.mark.usefixtures("few")
def test_a_part_counts_as_contained_only_if_the_merged_shard_really_has_its_games(tmp_path):
    paths = written(tmp_path)
    names = [path.stem for path in paths]
    (path,) = merge_folder(tmp_path, NOON + timedelta(days=1))
    assert find_contained_shards(path, paths) == names[:3]
    with unreadable(paths[0]), pytest.raises(ShardError):
        find_contained_shards(path, paths)

    merged = read_shard(path)
    header = merged.manifest.header
    parts = merged.manifest.parts
    for forged_header, forged_parts, contained in [
        (header, parts[::-1], names[1:2]),
        (replace(header, swap=False), parts, []),
        (replace(header, players=(*NETS[:2], ShardPlayer("other", "f" * 64))), parts, names[:2]),
    ]:
        forged = write_shard_columns(tmp_path / "forged", merged.columns, forged_header, forged_parts)
        assert find_contained_shards(forged, paths) == contained
        delete([forged])
    paths[0].write_bytes(b"damaged")
    assert find_contained_shards(path, paths) == names[1:3]


@pytest.mark.usefixtures("few")
def test_the_command_merges_neither_misnamed_copies_nor_games_by_other_rules(tmp_path, monkeypatch, capsys):
    paths = written(tmp_path, 5)
    edit_manifest(paths[0], lambda fields: fields.update(rules_digest="0" * 64))
    for suffix in (".npz", ".json"):
        shutil.copy(paths[1].with_suffix(suffix), tmp_path / f"{'f' * 16}{suffix}")
        (tmp_path / f"{'0' * 16}{suffix}").touch()
    before = set(tmp_path.glob("*.npz"))
    monkeypatch.setattr("os.nice", lambda _: 0)
    monkeypatch.setattr("sys.argv", ["merge", str(tmp_path), (NOON + timedelta(days=1)).isoformat()])
    merge_command.main()
    assert capsys.readouterr().out == "1\n"
    (merged,) = set(tmp_path.glob("*.npz")) - before
    assert [part.stem for part in read_shard(merged).manifest.parts] == [path.stem for path in paths[1:4]]
    with unreadable(tmp_path), pytest.raises(SystemExit, match="Permission denied"):
        merge_command.main()


@pytest.mark.usefixtures("few")
@pytest.mark.parametrize("limit", ["BYTES_MAX", "PLAYERS_MAX"])
def test_a_group_ends_at_the_limits_of_the_format(monkeypatch, limit):
    manifests = [manifest(hour, players=(net,)) for hour, net in enumerate(NETS)]
    two_shards = {"BYTES_MAX": 2 * manifests[0].blob.size_bytes, "PLAYERS_MAX": 2}
    monkeypatch.setattr(shard_merge, limit, two_shards[limit])
    assert list(group_for_merging(manifests)) == [manifests[:2]]
