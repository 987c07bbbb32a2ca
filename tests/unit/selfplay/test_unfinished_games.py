"""Games that a stopped selfplay job was playing are finished by the next one."""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import StorageError
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec
from ringrift_core.players.names import HEURISTIC_V1_DIGEST
from ringrift_core.search.evaluator import UniformEvaluator
from ringrift_core.selfplay import unfinished_files
from ringrift_core.selfplay.game_loop import Selfplay, SelfplaySettings
from ringrift_core.selfplay.played_game import PlayedGame
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_io import read_shard
from ringrift_core.selfplay.shard_manifest import ShardHeader, ShardPlayer
from ringrift_core.selfplay.unfinished_files import list_unfinished, store_unfinished_file
from ringrift_core.selfplay.unfinished_games import claim_unfinished, write_unfinished
from tests.support.builders import training_shards
from tests.support.builders.played_games import from_columns, shard_metadata

KEY = ConfigKey.parse("hex8_2p")
NOW_S = time.time()
NET, OTHER = "1" * 64, "2" * 64
HEAD = ShardHeader(
    config_key=KEY,
    swap=True,
    players=(ShardPlayer("net", NET), ShardPlayer("heuristic-v1", HEURISTIC_V1_DIGEST)),
    search={},
    seed=1,
    host="here",
    created_at=datetime(2026, 1, 2, tzinfo=UTC),
)


def spec(folder: Path, **changes: Any) -> SelfplaySpec:
    """A job without an end by a net, which may take over games."""
    if not (folder / "net.pth").exists():
        create_net_file(folder / "net.pth", "hex8_2p", "nano", 1)
    asked = {"game": "hex8_2p", "model": str(folder / "net.pth"), "out": folder / "shards", "seed": 3, "sims": 2}
    return SelfplaySpec(**{**asked, "slots": 6, "unfinished": folder / "left", **changes})


def after(ticks: int) -> Callable[[], bool]:
    count = iter(range(ticks))
    return lambda: next(count, None) is None


def write_games(folder: Path, games: list[PlayedGame], header: ShardHeader) -> None:
    write_unfinished(folder, ShardColumns.from_games(games), header)


def begun(folder: Path, ticks: int = 60) -> list[PlayedGame]:
    """The games that a stopped job leaves, which stay in the folder."""
    run_selfplay(spec(folder), lambda _: None, after(ticks))
    (path,) = list_unfinished(folder / "left")
    content = path.read_bytes()
    games = claim_unfinished(folder / "left", KEY, [NET], NOW_S)
    store_unfinished_file(folder / "left", content)
    return from_columns(games)


def test_the_next_job_finishes_what_a_stopped_one_was_playing(tmp_path: Path):
    games = begun(tmp_path)
    assert len(games) == 6
    assert not (tmp_path / "shards").exists()
    found, too_late = {}, after(2000)

    def read(report: dict[str, Any]) -> None:
        if report["event"] == "shard":
            columns = read_shard(tmp_path / "shards" / report["name"]).columns
            parts = np.split(columns.choices, np.cumsum(columns.counts[:-1]))
            found.update({seed: part.tolist() for seed, part in zip(columns.seeds.tolist(), parts, strict=True)})

    run_selfplay(
        spec(tmp_path, seed=4, shard_seconds=0), read, lambda: all(it.seed in found for it in games) or too_late()
    )
    assert {verdict.fault for verdict in check_folder(tmp_path / "shards", 0.0).verdicts} == {None}
    for game in games:
        assert found[game.seed][: len(game.choices)] == game.choices.tolist()
        assert len(found[game.seed]) > len(game.choices)
    assert len(list_unfinished(tmp_path / "left")) == 1, "those that this one was playing"


def test_games_are_taken_once_and_only_while_they_are_fresh(tmp_path: Path):
    games = begun(tmp_path)
    assert claim_unfinished(tmp_path / "left", ConfigKey.parse("hex8_3p"), [NET], NOW_S) is None
    assert len(claim_unfinished(tmp_path / "left", KEY, [OTHER], NOW_S).counts) == len(games), "any learner goes on"
    assert claim_unfinished(tmp_path / "left", KEY, [NET], NOW_S) is None
    for age_h, is_kept in ((2, True), (20, True), (50, False)):  # twelve turns on one core take two hours
        write_games(tmp_path / "left", games, HEAD)
        (path,) = list_unfinished(tmp_path / "left")
        os.utime(path, (NOW_S, NOW_S))
        assert (claim_unfinished(tmp_path / "left", KEY, [NET], NOW_S + 3600 * age_h) is not None) == is_kept


def test_an_opponent_plays_on_if_the_next_job_has_it(tmp_path: Path):
    first, second, *_ = begun(tmp_path)
    games = [first, replace(second, players=(0, 1))]
    for players, seated in (
        ([NET], [(0, 0)]),
        ([NET, HEURISTIC_V1_DIGEST], [(0, 0), (0, 1)]),
        ([OTHER, OTHER, HEURISTIC_V1_DIGEST], [(0, 0), (0, 2)]),
    ):
        write_games(tmp_path / "with", games, HEAD)
        claimed = from_columns(claim_unfinished(tmp_path / "with", KEY, players, NOW_S))
        assert [game.players for game in claimed] == seated
        assert [game.choices.tolist() for game in claimed] == [game.choices.tolist() for game in games[: len(seated)]]


@pytest.mark.parametrize("fault", ["illegal", "another target", "cut off"])
def test_games_that_nobody_can_have_played_are_left_out(tmp_path: Path, fault: str, caplog):
    game, left = begun(tmp_path)[0], tmp_path / "left"
    claim_unfinished(left, KEY, [NET], NOW_S)
    if fault == "illegal":
        game = replace(game, choices=np.full_like(game.choices, 60_000))
    elif fault == "another target":
        game = replace(game, targets=[np.ones(2, np.float32) for _ in game.targets])
    write_games(left, [game], HEAD)
    if fault == "cut off":
        (path,) = list_unfinished(left)
        path.write_bytes(path.read_bytes()[:-9])
    reports: list[dict[str, Any]] = []
    run_selfplay(spec(tmp_path, games=2), reports.append, lambda: False)  # to the end of all games in play
    assert reports[-1]["written_games"] == 2
    assert "dropping unfinished games" in caplog.text
    assert {verdict.fault for verdict in check_folder(tmp_path / "shards", 0.0).verdicts} == {None}


def test_a_folder_keeps_few_files_and_only_valid_ones(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    games = begun(tmp_path)
    monkeypatch.setattr(unfinished_files, "FILES_MAX", 2)
    for number in range(4):
        write_games(tmp_path / "few", games[number:], HEAD)
    assert len(list_unfinished(tmp_path / "few")) == 2
    with pytest.raises(StorageError):
        store_unfinished_file(tmp_path / "few", b"anything")


@pytest.mark.parametrize(("folder_bytes", "is_kept"), [(1 << 20, True), (100_000, False)])
def test_the_games_of_another_configuration_wait_for_their_turn_unless_the_folder_is_full(
    tmp_path, monkeypatch, folder_bytes, is_kept
):
    monkeypatch.setattr(unfinished_files, "FILES_MAX", 1)
    monkeypatch.setattr(unfinished_files, "FOLDER_BYTES_MAX", folder_bytes)
    waiting = tmp_path / "square19_4p-0.games"
    waiting.write_bytes(bytes(100_000))
    os.utime(waiting, (0, 0))
    write_games(tmp_path, [replace(training_shards.games()[0], players=(0, 0))], shard_metadata())
    assert waiting.exists() == is_kept
    assert len(list_unfinished(tmp_path, str(KEY))) == 1


@pytest.mark.parametrize(
    ("old", "new", "warning"),
    [
        (b"hex8_2p", b"square8_2p", ""),
        (Game.RULES_DIGEST.encode(), b"0" * 64, ""),
        (b"counts.npy", b"counts.bad", "digest does not match"),
        (b"\n", b"\n" * 5000, "exceeds the limit"),
    ],
    ids=["other game", "other rules", "damaged", "too large"],
)
def test_a_foreign_or_damaged_file_is_deleted_and_gives_no_games(tmp_path, monkeypatch, caplog, old, new, warning):
    write_games(tmp_path, [replace(training_shards.games()[0], players=(0, 0))], shard_metadata())
    (path,) = list_unfinished(tmp_path)
    monkeypatch.setattr(unfinished_files, "BYTES_MAX", path.stat().st_size + 100)
    path.write_bytes(path.read_bytes().replace(old, new, 1))
    assert claim_unfinished(tmp_path, KEY, [NET], NOW_S) is None
    assert not path.exists()
    assert warning in caplog.text
    assert bool(caplog.text) == bool(warning)


def test_a_policy_target_must_have_one_entry_for_each_legal_decision():
    game = training_shards.games()[0]
    forged = replace(game, targets=[game.targets[0], game.targets[1][1:], *game.targets[2:]])
    choice = np.flatnonzero(game.policy_target_mask)[1]
    selfplay = Selfplay(KEY, [UniformEvaluator()], SelfplaySettings(), slots=2, seed=1)
    with pytest.raises(StorageError, match=f"game 1 does not replay at choice {choice}: .*target"):
        selfplay.resume(ShardColumns.from_games([game, forged]))
    assert selfplay.free_slots == 2
