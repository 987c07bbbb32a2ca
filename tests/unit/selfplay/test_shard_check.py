"""Checking shards: each kind of damage is found and named, duplicates too, and what killed writers left."""

import json
import os
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from ringrift_core.errors import StorageError
from ringrift_core.selfplay import shard_replay
from ringrift_core.selfplay.played_game import FULL
from ringrift_core.selfplay.shard_check import check_folder, check_shard, quarantine_shard
from ringrift_core.selfplay.shard_errors import ShardFault
from ringrift_core.selfplay.shard_files import LEFTOVER_AGE_S, list_abandoned_files
from ringrift_core.selfplay.shard_io import read_shard, write_shard
from ringrift_core.storage import TEMP_PREFIX
from tests.support.builders.played_games import (
    edit_manifest,
    played_games,
    replace_shard_content,
    shard_metadata,
    tamper_shard,
)

FLIPS = 200


@pytest.fixture(scope="module")
def original(tmp_path_factory) -> Path:
    return write_shard(tmp_path_factory.mktemp("shards"), played_games(count=4), shard_metadata())


@pytest.fixture
def path(original: Path, tmp_path: Path) -> Path:
    """A copy of the shard, to be spoilt."""
    for ending in (".npz", ".json"):
        shutil.copy(original.with_suffix(ending), tmp_path)
    return tmp_path / original.name


def refused(path: Path, fault: ShardFault, text: str = "") -> None:
    """The check finds this fault, and reading the rows does not get past it."""
    verdict = check_shard(path)
    assert verdict.fault is fault, verdict
    assert text in verdict.reason
    assert verdict.reason.startswith(str(path.with_suffix("")))
    if fault not in {ShardFault.FOREIGN_RULES, ShardFault.COUNTS, ShardFault.NAME}:
        with pytest.raises(StorageError):
            read_shard(path).samples()


def test_a_sound_shard_is_sound(path):
    verdict = check_shard(path)
    assert (verdict.fault, verdict.reason, len(verdict.game_ids), verdict.known_games) == (None, "", 4, 0)
    assert check_shard(path.with_suffix(".json")) == verdict


@pytest.mark.parametrize("share", [0.0, 0.01, 0.3, 0.7, 0.99, 0.9999])
def test_a_truncated_shard_is_found(path, share):
    content = path.read_bytes()
    path.write_bytes(content[: int(len(content) * share)])
    refused(path, ShardFault.TRUNCATED, f"of {len(content)} bytes")
    replace_shard_content(path, path.read_bytes())
    refused(path, ShardFault.FORMAT)


def test_every_flipped_bit_is_found(path):
    rng = np.random.default_rng(11)
    content = path.read_bytes()
    directory = content.index(b"PK\x01\x02")
    places = [*rng.integers(len(content), size=FLIPS // 2), *rng.integers(directory, len(content), size=FLIPS // 2)]
    for place in places:
        spoilt = bytearray(content)
        spoilt[place] ^= 1 << int(rng.integers(8))
        path.write_bytes(spoilt)
        assert check_shard(path).fault is ShardFault.DAMAGED, place
    path.write_bytes(content + b"x")
    refused(path, ShardFault.DAMAGED)


def test_a_missing_half_is_found(path):
    path.rename(path.with_name("gone"))
    refused(path, ShardFault.MISSING)
    path.with_name("gone").rename(path)
    path.with_suffix(".json").unlink()
    refused(path, ShardFault.MANIFEST, "does not exist")


def test_foreign_rules_are_found(path):
    edit_manifest(path, lambda form: form.update(rules_digest="0" * 64))
    refused(path, ShardFault.FOREIGN_RULES, "played under rules 0000000000000000")


def test_an_illegal_choice_is_found(path, tmp_path):
    choices = read_shard(path).columns.choices.copy()
    for spoilt in (2026, 65535):
        choices[10] = spoilt
        refused(
            tamper_shard(tmp_path / "a", path, choices=choices),
            ShardFault.REPLAY,
            "game 0 does not replay at choice 10",
        )


@pytest.mark.parametrize(
    ("name", "change", "text"),
    [
        ("hashes", 1, "hash"),
        ("winners", -1, "winner"),
        ("reasons", 1, "reason"),
        ("plies", 1, "plies"),
    ],
)
def test_an_ending_that_is_not_reached_is_found(path, tmp_path, name, change, text):
    column = getattr(read_shard(path).columns, name).copy()
    at = int(np.flatnonzero(column > 1)[0])
    column[at] = int(column[at]) + change
    refused(
        tamper_shard(tmp_path / "a", path, **{name: column}), ShardFault.REPLAY, f"game {at} does not replay: {text}"
    )


def test_other_ranks_are_found(path, tmp_path):
    ranks = read_shard(path).columns.ranks
    refused(tamper_shard(tmp_path / "a", path, ranks=ranks[:, ::-1].copy()), ShardFault.REPLAY, "ranks")


def test_games_cut_otherwise_are_found(path, tmp_path):
    columns = read_shard(path).columns
    counts = columns.counts.copy()
    counts[0] -= 1
    counts[1] += 1
    refused(
        tamper_shard(tmp_path / "a", path, counts=counts), ShardFault.REPLAY, "the game continues after the last choice"
    )
    counts[0] += 2
    counts[1] -= 2
    refused(
        tamper_shard(tmp_path / "b", path, counts=counts), ShardFault.REPLAY, "the game is already over at that point"
    )


def test_the_game_that_does_not_replay_is_named(path, tmp_path, monkeypatch):
    columns = read_shard(path).columns
    monkeypatch.setattr(shard_replay, "CHUNK_GAMES", 2)
    choices = put(columns.choices, 2026)
    where = f"game 3 does not replay at choice {columns.counts[3] - 1}"
    refused(tamper_shard(tmp_path / "a", path, choices=choices), ShardFault.REPLAY, where)


def test_a_target_of_another_length_or_at_another_choice_is_found(path, tmp_path):
    columns = read_shard(path).columns
    lengths = columns.policy_counts.copy()
    lengths[0] -= 1
    lengths[1] += 1
    policy = columns.policy.copy()
    policy[:] = 255
    refused(
        tamper_shard(tmp_path / "a", path, policy_counts=lengths, policy=policy), ShardFault.REPLAY, "policy target"
    )
    flags = columns.flags.copy()
    full = np.flatnonzero(flags & FULL)
    flags[full[0]] &= ~np.uint8(FULL)
    flags[np.flatnonzero(~flags & FULL)[-1]] |= FULL
    refused(tamper_shard(tmp_path / "b", path, flags=flags), ShardFault.REPLAY)


def test_a_policy_row_of_zeros_is_found(path, tmp_path):
    columns = read_shard(path).columns
    refused(tamper_shard(tmp_path / "a", path, policy=columns.policy * 0), ShardFault.FORMAT, "must be 255")


def put(array: np.ndarray, value: float) -> np.ndarray:
    changed = array.copy()
    changed.flat[-1] = value
    return changed


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("counts", 0, "a game has no choices"),
        ("counts", (1 << 16) + 1, "too many choices"),
        ("counts", 3, "do not add up"),
        ("flags", 8, "an unknown flag"),
        ("policy_counts", 1, "fewer than two entries"),
        ("policy_counts", 0, "fewer than two entries"),
        ("root_values", np.nan, "not a probability"),
        ("root_values", -0.1, "not a probability"),
        ("root_values", np.inf, "not a probability"),
        ("surprise", np.nan, "negative or not finite"),
        ("surprise", np.inf, "negative or not finite"),
        ("players", 2, "not in the manifest"),
        ("numbers", -1, "negative"),
        ("winners", 0, "not one of its players"),
        ("winners", 3, "not one of its players"),
        ("ranks", 0, "a rank is not between"),
        ("ranks", 3, "a rank is not between"),
        ("reasons", 0, "unknown"),
        ("reasons", 9, "unknown"),
    ],
)
def test_numbers_out_of_their_range_are_found(path, tmp_path, name, value, text):
    columns = read_shard(path).columns
    changed: dict[str, Any] = {name: put(getattr(columns, name), value)}
    if name == "policy_counts":
        lost = int(columns.policy_counts[-1]) - value
        changed["policy"] = columns.policy[: len(columns.policy) - lost]
    refused(tamper_shard(tmp_path / "a", path, **changed), ShardFault.FORMAT, text)


def test_flags_that_are_not_as_many_as_the_targets_are_found(path, tmp_path):
    flags = read_shard(path).columns.flags.copy()
    for value in (flags | FULL, flags & ~np.uint8(FULL)):
        refused(tamper_shard(tmp_path / "a", path, flags=value), ShardFault.FORMAT, "flagged as fully searched")


@pytest.mark.parametrize("count", ["games", "plies", "decisions", "samples"])
@pytest.mark.parametrize("value", [0, 1, 1 << 16])
def test_a_manifest_that_miscounts_is_found(path, count, value):
    edit_manifest(path, lambda form: form["counts"].update({count: value}))
    refused(path, ShardFault.COUNTS if count == "plies" else ShardFault.FORMAT)


@pytest.mark.parametrize(
    "change", [{"config_key": "square8_2p", "swap": True}, {"config_key": "hexagonal_2p"}, {"swap": False}]
)
def test_a_manifest_of_another_game_is_found(path, change):
    edit_manifest(path, lambda form: form.update(change))
    refused(path, ShardFault.REPLAY)


def test_another_number_of_players_is_found(path):
    edit_manifest(path, lambda form: form.update(config_key="hex8_3p", swap=False))
    refused(path, ShardFault.FORMAT, "root_values")


def test_a_copy_under_another_name_is_a_duplicate(path):
    for copy in ("0000", "zzzz"):  # before and after the original in the order of names
        for ending in (".npz", ".json"):
            shutil.copy(path.with_suffix(ending), path.with_name(copy + ending))
    found = {verdict.path.stem: verdict for verdict in check_folder(path.parent, 0.0).verdicts}
    assert found[path.stem].fault is None
    for copy in ("0000", "zzzz"):
        assert found[copy].fault is ShardFault.DUPLICATE
        assert f"duplicate of {path.stem}" in found[copy].reason
        refused(path.with_name(copy + ".npz"), ShardFault.NAME, f"does not match its content; expected {path.stem}")


def test_the_same_games_in_another_shard_are_found(tmp_path):
    games = played_games(count=4)
    write_shard(tmp_path, games, shard_metadata())
    write_shard(tmp_path, [replace(game, seed=5) for game in games], shard_metadata())
    some = write_shard(tmp_path, [*games[:2], *played_games(count=1, seed=9)], shard_metadata())
    check = {verdict.path: verdict for verdict in check_folder(tmp_path, 0.0).verdicts}
    holders = [verdict for path, verdict in check.items() if path != some]
    known = check[some].known_games + sum(verdict.known_games for verdict in holders)
    assert len(check) == 3
    assert known >= 4
    assert [verdict.fault for verdict in check.values()].count(ShardFault.DUPLICATE) == 1
    alone = check_shard(some, dict.fromkeys(holders[0].game_ids, "other"))
    assert (alone.fault, alone.known_games) == (None, 2)


def test_few_rows_at_a_time_are_as_good_as_many(path, tmp_path, monkeypatch):
    monkeypatch.setattr(shard_replay, "CHUNK_SAMPLES", 30)  # one game has about 20
    assert check_shard(path).fault is None
    hashes = read_shard(path).columns.hashes.copy()
    for game in range(4):
        refused(tamper_shard(tmp_path / "a", path, hashes=np.where(np.arange(4) == game, 1, hashes)), ShardFault.REPLAY)
    monkeypatch.setattr(shard_replay, "CHUNK_SAMPLES", 0)
    assert check_shard(path).fault is None


def test_quarantine_moves_a_shard_with_the_reason(path):
    content = path.read_bytes()
    for number in ("", "-2"):
        path.write_bytes(content[:100])
        verdict = check_shard(path)
        moved = quarantine_shard(path, verdict.reason)
        assert moved == path.parent / "quarantine" / f"{path.stem}{number}.npz"
        assert not path.exists()
        assert not path.with_suffix(".json").exists()
        note = json.loads(moved.with_suffix(".reason.json").read_text())
        assert note == {"form": "ringrift.quarantine/1", "shard": path.name, "reason": verdict.reason}
        assert check_folder(path.parent, 0.0).verdicts == ()
        shutil.copy(moved.with_suffix(".json"), path.with_suffix(".json"))


def test_what_killed_writers_leave_is_found_when_it_is_old(path):
    unfinished = path.with_name(f"{TEMP_PREFIX}{path.name}-12345678")
    alone = path.with_name("ffff.npz")
    for file in (unfinished, alone):
        file.write_bytes(b"PK")
        os.utime(file, (1000.0, 1000.0))
    assert list_abandoned_files(path.parent, 999.0 + LEFTOVER_AGE_S) == []
    assert list_abandoned_files(path.parent, 1000.0 + LEFTOVER_AGE_S) == [unfinished, alone]
    check = check_folder(path.parent, 1000.0 + LEFTOVER_AGE_S)
    assert check.leftovers == (unfinished, alone)
    assert [verdict.fault for verdict in check.verdicts] == [None]


def test_a_folder_that_is_not_there_is_said(tmp_path):
    with pytest.raises(StorageError, match="cannot be listed"):
        check_folder(tmp_path / "nowhere", 0.0)
