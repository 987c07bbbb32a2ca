"""The selfplay job in this process: counts that agree, what the flags say, determinism, when shards are cut."""

import json
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import numpy as np
import pytest
from pydantic import ValidationError

from ringrift_core.commands.net import create_net_file
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game.rules import array_layout as at
from ringrift_core.jobs import selfplay as job
from ringrift_core.jobs.runtime import shard_writer
from ringrift_core.jobs.selfplay import run_selfplay, selfplay_settings
from ringrift_core.jobs.spec import SelfplaySpec, read_spec
from ringrift_core.records.recorded_game import read_game
from ringrift_core.selfplay.played_game import EXPLORED, FULL, OPENING
from ringrift_core.selfplay.shard_arrays import ShardColumns
from ringrift_core.selfplay.shard_check import check_folder
from ringrift_core.selfplay.shard_files import list_shard_paths
from ringrift_core.selfplay.shard_io import Shard, read_shard
from ringrift_core.system import boot_clock
from tests.support.system.inline_executor import InlineExecutor


def spec(out: Path, **changes: Any) -> SelfplaySpec:
    asked = {"game": "hex8_2p", "model": "random", "out": out, "seed": 3, "games": 12, "sims": 4, "deterministic": True}
    return SelfplaySpec(**{**asked, **changes})


def play(asked: SelfplaySpec) -> list[dict[str, Any]]:
    reports: list[dict[str, Any]] = []
    run_selfplay(asked, reports.append, lambda: False)
    return reports


def only_shard(folder: Path) -> Shard:
    (path,) = list_shard_paths(folder)
    return read_shard(path)


@pytest.mark.parametrize(("game", "model", "sims"), [("hex8_2p", "random", 4), ("square8_3p", "heuristic", 3)])
def test_counts_agree_between_reports_shards_and_samples(tmp_path: Path, game, model, sims):
    reports = play(spec(tmp_path, game=game, model=model, sims=sims))
    done, written = reports[-1], [report for report in reports if report["event"] == "shard"]
    check = check_folder(tmp_path, 0.0)
    assert [verdict.fault for verdict in check.verdicts] == [None] * done["shards"]
    shard = only_shard(tmp_path)
    counts = shard.manifest.counts
    assert done["games"] == done["written_games"] == counts.games == len(shard) == 12
    assert done["samples"] == done["written_samples"] == counts.samples == len(shard.samples().row_of)
    assert (written[0]["plies"], written[0]["decisions"]) == (counts.plies, counts.decisions)
    assert counts.decisions == len(shard.columns.choices)
    assert done["decisions"] == int((shard.columns.flags & OPENING == 0).sum())
    assert done["forced"] == 0
    assert done["simulations"] == sims * done["decisions"]


def test_nets_search_with_other_settings_than_the_heuristic_and_the_shard_has_them(tmp_path: Path):
    create_net_file(tmp_path / "net.pth", "hex8_2p", "nano", 1)
    for model, sims, search in (("heuristic", 4, (16, 1.0)), (str(tmp_path / "net.pth"), 4, (2, 4.0))):
        play(spec(tmp_path / str(sims) / Path(model).stem, model=model, sims=sims, games=2))
        found = only_shard(tmp_path / str(sims) / Path(model).stem).manifest.header.search["search"]
        assert (found["considered"], found["value_weight"]) == search
    considered = [selfplay_settings(spec(tmp_path, sims=sims), by_net=True).search.considered for sims in (1, 16, 64)]
    assert considered == [2, 8, 16]


@pytest.mark.parametrize("hours", [2, -2])
def test_the_dates_of_shards_follow_the_machines_clock_back_but_not_ahead(tmp_path: Path, monkeypatch, hours):
    started_at = datetime.now(UTC)
    jumped = SimpleNamespace(now=lambda _zone: started_at + timedelta(hours=hours))
    run_selfplay(spec(tmp_path, games=2), lambda _: None, lambda: monkeypatch.setattr(boot_clock, "datetime", jumped))
    expected = started_at + timedelta(hours=min(0, hours))
    assert abs(only_shard(tmp_path).manifest.header.created_at - expected) < timedelta(hours=1)


def test_openings_are_random_and_everything_else_is_searched(tmp_path: Path):
    play(spec(tmp_path, games=40, opening_max=5))
    columns = only_shard(tmp_path).columns
    openings = []
    for flags in np.split(columns.flags, np.cumsum(columns.counts[:-1])):
        opening = flags & OPENING != 0
        openings.append(int(opening.sum()))
        assert opening[: openings[-1]].all()
        assert (flags[openings[-1] :] & FULL != 0).all()
        assert (flags[openings[-1] + 20 :] & EXPLORED == 0).all()
    assert set(openings) == {0, 1, 2, 3, 4, 5}


def test_capped_searches_leave_no_target(tmp_path: Path):
    play(spec(tmp_path, games=20, full_share=0.25, opening_max=0))
    flags = only_shard(tmp_path).columns.flags
    assert 0.15 < (flags & FULL != 0).mean() < 0.35


def test_against_an_opponent_only_the_learner_leaves_samples(tmp_path: Path):
    asked = spec(tmp_path, games=30, opponents=[{"model": "heuristic", "share": 0.5}], opening_max=0)
    play(asked)
    shard = only_shard(tmp_path)
    assert [player.name for player in shard.manifest.header.players] == ["uniform", "heuristic-v1"]
    kinds = Counter(tuple(sorted(row)) for row in shard.columns.players.tolist())
    assert set(kinds) == {(0, 0), (0, 1)}
    assert 5 < kinds[0, 1] < 25
    samples = shard.samples()
    rows = np.arange(len(samples.states))
    movers = samples.states[rows, at.AGENT + samples.states[:, at.PLAYER]]
    for row, agent in zip(samples.row_of, movers, strict=True):
        assert shard.columns.players[row[0]][agent - 1] == 0


def test_the_same_spec_gives_the_same_bytes(tmp_path: Path):
    for name in ("a", "b"):
        play(spec(tmp_path / name, model="heuristic", sims=6, games=6))
    first, second = (next(iter(list_shard_paths(tmp_path / name))) for name in ("a", "b"))
    assert first.name == second.name
    assert first.read_bytes() == second.read_bytes()


def test_a_game_does_not_depend_on_the_games_beside_it(tmp_path: Path):
    play(spec(tmp_path / "all", games=6))
    play(spec(tmp_path / "some", games=2, first=1, stride=3, slots=1))
    games = {}
    for name in ("all", "some"):
        columns = only_shard(tmp_path / name).columns
        parts = np.split(columns.choices, np.cumsum(columns.counts[:-1]))
        games[name] = {int(number): part.tolist() for number, part in zip(columns.numbers, parts, strict=True)}
    assert set(games["some"]) == {1, 4}
    assert {number: games["all"][number] for number in (1, 4)} == games["some"]


def test_shards_are_cut_by_age_unless_deterministic(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    play(spec(tmp_path / "aged", deterministic=False, slots=2, shard_seconds=0))
    play(spec(tmp_path / "counted", slots=2))
    assert len(list_shard_paths(tmp_path / "aged")) > 1
    assert len(list_shard_paths(tmp_path / "counted")) == 1
    monkeypatch.setattr(shard_writer, "GAMES_PER_SHARD", 5)
    play(spec(tmp_path / "fives"))
    assert sorted(len(read_shard(path)) for path in list_shard_paths(tmp_path / "fives")) == [2, 5, 5]


@pytest.mark.parametrize("has_reader", [True, False])
def test_a_draining_job_finishes_every_game_that_it_began_unless_it_is_orphaned(tmp_path, monkeypatch, has_reader):
    monkeypatch.setattr("ringrift_core.jobs.selfplay.is_stdout_closed", lambda: not has_reader)
    reports = []
    run_selfplay(spec(tmp_path, games=0, slots=8, drain=True), reports.append, lambda: True)
    assert reports[-1]["written_games"] == (8 if has_reader else 0)
    assert reports.count({"event": "draining"}) == has_reader


def test_a_stopped_job_writes_what_is_finished(tmp_path: Path):
    reports: list[dict[str, Any]] = []
    ticks = iter(range(10**6))
    run_selfplay(spec(tmp_path, games=0, slots=8), reports.append, lambda: next(ticks) > 600)
    assert reports[-1]["event"] == "done"
    assert 0 < reports[-1]["games"] == reports[-1]["written_games"] == len(only_shard(tmp_path))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"sims": -1}, "sims"),
        ({"game": "go"}, "unknown game 'go'"),
        ({"opponents": [{"model": "heuristic", "share": 1.5}]}, "share"),
        ({"surprise": 1}, "surprise"),
    ],
)
def test_a_wrong_spec_is_refused_with_the_name_of_the_field(tmp_path: Path, changes, message):
    path = tmp_path / "spec.json"
    form = spec(tmp_path).model_dump(mode="json")
    path.write_text(json.dumps({**form, **changes}))
    with pytest.raises((StorageError, RulesError), match=message):
        read_spec(path)


def test_shares_of_opponents_above_one_are_refused(tmp_path: Path):
    opponents = [{"model": "heuristic", "share": 0.7}, {"model": "random", "share": 0.7}]
    with pytest.raises(ValidationError, match="add up to more than 1"):
        play(spec(tmp_path, opponents=opponents))


def test_first_games_are_written_at_once_and_later_ones_within_half_a_minute(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """With a clock that a tick moves by a second."""
    clock = {"s": 0.0}
    monkeypatch.setattr(job, "monotonic", lambda: clock["s"])
    monkeypatch.setattr(shard_writer, "monotonic", lambda: clock["s"])
    monkeypatch.setattr(shard_writer, "ThreadPoolExecutor", InlineExecutor)
    written: list[float] = []
    finished: list[float] = []

    def emit(report: dict[str, Any]) -> None:
        if report["event"] == "shard":
            written.append(clock["s"])
            waiting = [moment for moment in finished if moment > (written[-2] if len(written) > 1 else -1.0)]
            limit_s = 30.0 if len(written) > 1 else shard_writer.FIRST_SHARD_AGE_S
            assert clock["s"] - min(waiting, default=clock["s"]) <= limit_s + 1
        elif report["games"] > report["written_games"]:
            finished.append(clock["s"])

    def tick() -> bool:
        clock["s"] += 1.0
        return clock["s"] > 2000

    run_selfplay(spec(tmp_path, games=0, slots=4, deterministic=False), emit, tick)
    assert len(written) > 5


def test_drawn_decisions_follow_the_policy_target(tmp_path: Path):
    """Drawn by visits they would be nearly uniform: sequential halving visits its candidates equally often."""
    play(spec(tmp_path, model="heuristic", sims=16, games=30, opening_max=0))
    shard = only_shard(tmp_path)
    rows = shard.samples()
    chosen, highest = [], []
    for i, (game, choice) in enumerate(rows.row_of):
        first, last = rows.legal.offsets[i : i + 2]
        played = shard.columns.choices[int(shard.columns.counts[:game].sum()) + choice]
        if choice < 20:
            chosen.append(rows.policy[first:last][rows.legal[i].tolist().index(played)])
            highest.append(rows.policy[first:last].max())
    assert np.mean(chosen) > 0.6 * np.mean(highest)


@pytest.mark.parametrize(("slots", "in_play"), [(None, 3), (5, 5)])
def test_slots_max_limits_only_the_automatic_number_of_games(tmp_path: Path, monkeypatch, slots, in_play):
    monkeypatch.setattr(job, "REPORT_EVERY_S", 0)
    reports = play(spec(tmp_path, games=6, slots=slots, slots_max=3))
    assert {report["slots"] for report in reports if report["event"] == "progress"} == {in_play}


def test_batches_are_counted_against_all_games_in_play(tmp_path: Path):
    alone = play(spec(tmp_path / "alone", games=40, slots=8))[-1]
    mixed = play(spec(tmp_path / "mixed", games=40, slots=8, opponents=[{"model": "heuristic", "share": 1.0}]))[-1]
    assert alone["batch_fill"] > 0.9
    assert 0.3 < mixed["batch_fill"] < 0.7


def test_a_sample_of_the_games_is_kept_with_what_the_search_saw(tmp_path: Path):
    folder = tmp_path / "games"
    play(spec(tmp_path / "shards", record={"folder": folder, "bytes_max": 1 << 20}, slots=4, sims=8))
    columns = only_shard(tmp_path / "shards").columns
    in_shard = {tuple(it.tolist()) for it in np.split(columns.choices, np.cumsum(columns.counts[:-1]))}
    kept = [read_game(path) for path in (folder / "selfplay").iterdir()]
    assert kept
    assert list((folder / "live").iterdir()) == []
    for game in kept:
        assert game.choices in in_shard
        assert game.end is not None
        assert sorted(game.findings) == list(range(len(game.choices) - len(game.findings), len(game.choices)))
        for number, found in game.findings.items():
            assert sum(visits for _, _, visits in found.top) <= 8
            assert sum(found.values) == pytest.approx(1, abs=0.01)
            assert game.choices[number] in [id_ for id_, _, _ in found.top] or number < 26


def pack_by_number(folder: Path) -> bytes:
    columns = only_shard(folder).columns
    return ShardColumns.concatenate([columns.slice_games(i, i + 1) for i in np.argsort(columns.numbers)]).to_npz()


def test_keeping_games_changes_no_game(tmp_path: Path):
    record = {"folder": tmp_path / "games", "bytes_max": 1}
    play(spec(tmp_path / "a", record=record))
    play(spec(tmp_path / "b"))
    assert pack_by_number(tmp_path / "a") == pack_by_number(tmp_path / "b")  # a watched game ends later
    assert list((tmp_path / "games" / "selfplay").iterdir()) == []  # none fits into one byte


def test_an_error_of_the_writers_thread_fails_a_job_without_an_end(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(shard_writer, "write_shard_columns", Mock(side_effect=StorageError("the disk is full")))
    reports: list[dict[str, Any]] = []
    endless = spec(tmp_path, games=0, sims=0, slots=2, deterministic=False, shard_seconds=0)
    with pytest.raises(StorageError, match="the disk is full"):
        run_selfplay(endless, reports.append, lambda: False)
    assert {report["event"] for report in reports}.isdisjoint({"shard", "done"})
