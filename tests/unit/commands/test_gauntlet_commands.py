"""`ringrift gauntlet`, `results check`, and games of matches in `ringrift show`."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from ringrift_core.commands.gauntlet import GauntletArguments, build_gauntlet_settings, run_gauntlet_command
from ringrift_core.commands.show_position import show_position
from ringrift_core.commands.verify.results import check_results
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.gate.gauntlet import GameGauntlet, GauntletSettings
from ringrift_core.evaluation.gate.gauntlet_result import read_gauntlet
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.evaluation.matches.match_file import read_match, write_match
from ringrift_core.game import Game
from tests.unit.evaluation.gate.stored_gauntlets import matchup, short_gauntlet
from tests.unit.evaluation.match_fixtures import stored_match


@pytest.fixture(autouse=True)
def no_variables(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("RANDOM", "HEURISTIC", "VS_PREVIOUS"):
        monkeypatch.delenv(f"RINGRIFT_PROMOTION_{name}_WIN_RATE", raising=False)
    monkeypatch.delenv("RINGRIFT_GAUNTLET_GAMES", raising=False)


def wish(out: Path) -> GauntletArguments:
    return GauntletArguments(
        game="hex8_2p",
        candidate="heuristic",
        champion=None,
        anchors=(),
        games=4,
        games_max=40,
        candidate_number=1,
        sims=64,
        seed=1,
        out=out,
        deterministic=True,
    )


def test_the_exit_code_is_the_verdict(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys):
    asked = replace(wish(tmp_path), games_max=120)
    assert run_gauntlet_command(asked, as_json=False) == 1
    said = capsys.readouterr().out.splitlines()
    assert said[0] == "heuristic-v1 on hex8_2p, seed 1, hex8_2p v1"
    assert [line.split()[0] for line in said[2:4]] == ["random", "heuristic"]
    kept = read_gauntlet(Path(said[-1]))
    assert said[-2] == f"{kept.verdict}: {kept.reason}"
    monkeypatch.setenv("RINGRIFT_PROMOTION_HEURISTIC_WIN_RATE", "0.05")
    assert run_gauntlet_command(replace(asked, anchors=("random",)), as_json=True) == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["verdict"], [row["h0"] for row in result["rows"]]) == ("passed", [0.85, 0.05])


def test_options_go_before_variables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    asked = replace(wish(tmp_path), games=None, games_max=None)
    assert build_gauntlet_settings(asked) == GauntletSettings()
    monkeypatch.setenv("RINGRIFT_GAUNTLET_GAMES", "30")
    monkeypatch.setenv("RINGRIFT_PROMOTION_VS_PREVIOUS_WIN_RATE", "0.6")
    assert build_gauntlet_settings(asked) == GauntletSettings(games=30, thresholds=GateThresholds(champion=0.6))
    assert build_gauntlet_settings(replace(asked, games=7)).games == 7
    assert build_gauntlet_settings(replace(asked, games_max=20)).games_min == 20
    with pytest.raises(RulesError, match="is below the minimum"):
        build_gauntlet_settings(replace(asked, games=30, games_max=20))


def test_ctrl_c_gives_no_verdict(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys):
    def interrupted(*_: object) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(GameGauntlet, "run", interrupted)
    assert run_gauntlet_command(wish(tmp_path), as_json=True) == 130
    captured = capsys.readouterr()
    assert captured.out == ""
    assert "stopped without a result" in captured.err


def test_results_are_checked_with_the_matches_they_name(tmp_path: Path, capsys):
    run_gauntlet_command(wish(tmp_path), as_json=False)
    (tmp_path / "gate.json").write_text("{}")
    said: list[str] = []
    assert check_results([tmp_path], said.append, as_json=False) == 0
    assert said[-1] == "files=2 wrong=0"
    match = next(tmp_path.glob("?" * 16 + ".json"))
    game = read_match(match).games[0]
    liar = read_match(match).model_copy(
        update={"games": (game.model_copy(update={"plies": 1}), *read_match(match).games[1:])}
    )
    path = write_match(tmp_path, liar)
    assert check_results([path], said.append, as_json=False) == 1
    assert said[-2].startswith(f"WRONG {path}: game 0 does not match its record: plies 1 recorded")
    match.unlink()
    assert check_results([tmp_path], said.append, as_json=True) == 1
    report = json.loads(said[-1])
    assert report["wrong"] == 2
    assert [Path(one["path"]).parent.name for one in report["results"] if one["fault"]][-1] == "gauntlets"
    with pytest.raises(StorageError, match="no matches or gauntlets under"):
        check_results([folder_of_others(tmp_path)], said.append, as_json=False)


def test_a_node_may_hold_a_gauntlet_without_its_matches_but_not_with_damaged_ones(tmp_path: Path, capsys):
    results, lines = tmp_path / "data" / "results" / "hex8_2p", []
    run_gauntlet_command(wish(results), as_json=False)
    (tmp_path / "data" / "node.sqlite").touch()
    match = next(results.glob("*.json"))
    match.write_text("{}")
    assert check_results([results / "gauntlets"], lines.append, as_json=False) == 1
    match.unlink()
    assert check_results([tmp_path], lines.append, as_json=False) == 0
    assert lines[-2].endswith("matches not on this node and not replayed: 1 of 1")


def folder_of_others(folder: Path) -> Path:
    other = folder / "other"
    other.mkdir()
    (other / "gate.json").write_text("{}")
    return other


def test_a_game_of_a_match_is_shown_at_any_ply(tmp_path: Path):
    path = write_match(tmp_path, stored_match())
    game = stored_match().games[3]
    replayed = Game.start("hex8_2p")
    for decision in game.decisions:
        replayed.decide(decision)
    text = show_position(f"{path}:3", None)
    assert f"won by {game.reason}" in text
    assert replayed.text() in text
    assert "ply 6, " in show_position(f"{path}:3:6", None)
    assert show_position(str(path), None) == show_position(f"{path}:0", None)
    for suffix in ("6", "x", "-1", "9" * 100):
        with pytest.raises(StorageError, match="its 6 games are numbered from 0"):
            show_position(f"{path}:{suffix}", None)
    with pytest.raises(RulesError, match="plies, not 9999"):
        show_position(f"{path}:3:9999", None)


def test_a_match_of_the_second_format_is_shown(tmp_path: Path):
    path = write_match(tmp_path, stored_match().model_copy(update={"form": "ringrift.match/2"}))
    assert "ply 6, " in show_position(f"{path}:3:6", None)


def test_a_match_with_an_illegal_decision_is_not_shown(tmp_path: Path):
    match = stored_match()
    broken = match.games[0].model_copy(update={"decisions": (65_535,)})
    path = write_match(tmp_path, match.model_copy(update={"games": (broken, *match.games[1:])}))
    with pytest.raises(StorageError, match="cannot replay game 0"):
        show_position(str(path), None)
    path = path.rename(path.with_name("0123456789abcdef.json"))
    with pytest.raises(StorageError, match="damaged or renamed"):
        show_position(str(path), None)


def test_a_passed_gauntlet_is_saved_and_printed_as_a_table(tmp_path, monkeypatch, capsys):
    result = short_gauntlet(rows=[matchup((0, 0, 50))], verdict="passed", reason="all won")
    monkeypatch.setattr(GameGauntlet, "run", lambda *_: result)
    assert run_gauntlet_command(wish(tmp_path), as_json=False) == 0
    *_, row, verdict, path = capsys.readouterr().out.splitlines()
    assert row.split()[:5] == ["random", "random", "100", "100", "100.0%"]
    assert verdict == "passed: all won"
    assert read_gauntlet(Path(path)) == result
