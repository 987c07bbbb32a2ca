"""`ringrift match`, `net`, `bench search`, and computers at the table."""

import io
import json
from pathlib import Path

import pytest
from rich.console import Console

from ringrift_core.commands.bench.search import bench_search
from ringrift_core.commands.bench.search import format_search_report as search_text
from ringrift_core.commands.match import run_match_command
from ringrift_core.commands.net import create_net_file, describe_checkpoint
from ringrift_core.commands.play import play_in_terminal
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.game import Game


def test_a_match_reports_every_player_with_bounds():
    report = json.loads(run_match_command("hex8_3p", "heuristic:2,random", 6, 1, as_json=True))
    assert [player["agent"] for player in report["players"]] == ["heuristic:2", "random", "random"]
    assert sum(player["wins"] for player in report["players"]) == report["games"] == 6
    assert all(player["low"] <= player["share"] <= player["high"] for player in report["players"])
    assert run_match_command("hex8_3p", "heuristic:2,random", 6, 1, as_json=True) == json.dumps(report)
    assert "[" in run_match_command("hex8_2p", "greedy,random", 2, 1, as_json=False)


def test_a_match_ends_with_a_verdict():
    assert "\nheuristic is better than random: " in run_match_command(
        "hex8_2p", "heuristic,random", 40, 1, as_json=False
    )
    assert (
        json.loads(run_match_command("hex8_3p", "random,heuristic", 90, 1, as_json=True))["comparison"]["verdict"]
        == "worse"
    )


@pytest.mark.parametrize("agents", ["random", "random,random,random", ""])
def test_a_match_needs_two_agents_or_as_many_as_seats(agents):
    with pytest.raises(RulesError, match="two agents"):
        run_match_command("hex8_2p", agents, 2, 1, as_json=False)


def test_a_net_is_made_once_and_shown(tmp_path: Path):
    path = tmp_path / "models" / "nano.pth"
    assert "nano net for square8_3p" in create_net_file(path, "square8_3p", "nano", 4)
    with pytest.raises(StorageError, match="already exists"):
        create_net_file(path, "square8_3p", "nano", 4)
    form = json.loads(describe_checkpoint(path, as_json=True))
    assert (form["config_key"], form["arch"], form["version"]) == ("square8_3p", "nano", 0)
    assert form["sha256"] in describe_checkpoint(path, as_json=False)
    with pytest.raises(RulesError, match="unknown net size 'pico'"):
        create_net_file(tmp_path / "x.pth", "square8_3p", "pico", 4)


def test_a_net_grows_from_a_smaller_one(tmp_path: Path):
    create_net_file(tmp_path / "nano.pth", "hex8_2p", None, 1)
    assert "micro net for hexagonal_2p" in create_net_file(
        tmp_path / "micro.pth", "hexagonal_2p", "Micro", 1, tmp_path / "nano.pth"
    )
    assert "nano net for hex8_3p" in create_net_file(tmp_path / "same.pth", "hex8_3p", None, 1, tmp_path / "nano.pth")


@pytest.mark.parametrize("agents", [["heuristic", "greedy"], ["heuristic:4", "random:2"]])
def test_computers_of_all_kinds_play_whole_games(agents):
    game = Game.start("square8_2p")
    play_in_terminal(game, agents, 3, None, Console(file=io.StringIO(), width=120))
    assert game.over
    again = Game.from_json(game.to_json("again"))
    assert again.hash() == game.hash()


def test_a_net_plays_with_and_without_search(tmp_path: Path):
    path = tmp_path / "nano.pth"
    create_net_file(path, "hex8_3p", "nano", 1)
    game = Game.start("hex8_3p")
    play_in_terminal(game, [f"{path}:2", f"{path}:0", "random"], 3, None, Console(file=io.StringIO(), width=120))
    assert game.over
    with pytest.raises(StorageError, match="config_key is 'hex8_3p'"):
        run_match_command("hex8_2p", f"{path},random", 2, 1, as_json=False)


def test_the_search_benchmark_counts_no_forced_position():
    report = bench_search("hex8_2p", "random", [0, 4], 8, 1)
    results = report["results"]
    assert isinstance(results, list)
    assert [result["sims"] for result in results] == [0, 4]
    assert [result["forced_judged"] for result in results] == [0, 0]
    assert results[0]["judged_per_decision"] == 1
    assert results[1]["distinct_per_decision"] > 4
    assert "uniform" in search_text(report)
