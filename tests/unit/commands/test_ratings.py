"""`ringrift tournament` and `ringrift curve`."""

import json
from pathlib import Path
from xml.etree import ElementTree

import pytest

from ringrift_core.commands.learning_curve import show_learning_curve
from ringrift_core.commands.net import create_net_file
from ringrift_core.commands.tournament import (
    TournamentArguments,
    champion_and_newest_nets,
    format_standings,
    run_tournament_command,
)
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.matches.match_file import write_match
from ringrift_core.registry import ModelRegistry
from tests.unit.evaluation.simulated_matches import HEURISTIC, net, stored
from tests.unit.registry.nets import KEY, NOW, saved_net


def test_a_tournament_is_played_stored_and_rated(tmp_path: Path):
    lines: list[str] = []
    run_tournament_command(
        TournamentArguments("hex8_2p", "greedy,greedy", 2, 1, baselines=True), tmp_path / "results", lines.append
    )
    assert lines[0] == "greedy is the same agent as greedy, so it plays only once"
    assert len(lines) == 1 + 3
    form = json.loads(format_standings("hex8_2p", tmp_path / "results", as_json=True))
    assert {row["name"] for row in form["agents"]} == {"random", "greedy", "heuristic-v1"}
    assert form["games"] == 6
    assert "heuristic-v1 has 1200 Elo" in format_standings("hex8_2p", tmp_path / "results", as_json=False)


def test_without_baselines_only_those_named_play(tmp_path: Path):
    run_tournament_command(
        TournamentArguments("hex8_2p", "greedy,random", 2, 1, baselines=False), tmp_path, lambda _: None
    )
    assert len(list(tmp_path.iterdir())) == 1
    with pytest.raises(RulesError, match="at least two different agents, not 0"):
        run_tournament_command(TournamentArguments("hex8_2p", "", 2, 1, baselines=False), tmp_path, lambda _: None)


def test_nets_with_the_same_file_name_get_distinct_rows(tmp_path: Path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for seed in (1, 2):
        Path(str(seed)).mkdir()
        create_net_file(Path(f"{seed}/net.pth"), "hex8_2p", "nano", seed, None)
        run_tournament_command(
            TournamentArguments("hex8_2p", f"{seed}/net.pth:0,random", 2, 1, baselines=False), Path("apart"), print
        )
    assert format_standings("hex8_2p", Path("apart"), as_json=False).count("net v0:0 (") == 2
    run_tournament_command(
        TournamentArguments("hex8_2p", "1/net.pth:0,2/net.pth:0", 2, 1, baselines=False), Path("together"), print
    )
    rows = json.loads(format_standings("hex8_2p", Path("together"), as_json=True))["agents"]
    assert {row["name"] for row in rows} == {"1/net.pth:0", "2/net.pth:0"}


def test_a_leaderboard_of_nothing_is_an_error(tmp_path: Path):
    with pytest.raises(StorageError, match="no stored matches"):
        format_standings("hex8_2p", tmp_path, as_json=False)


def test_a_curve_is_text_json_and_a_picture(tmp_path: Path):
    for version in (1, 2):
        agent = net(version, version=version, evaluations=1000 * version)
        write_match(tmp_path / "results", stored([agent, HEURISTIC], [0] * 5 * version + [1] * (20 - 5 * version)))
    picture = tmp_path / "pictures" / "curve.svg"
    text = show_learning_curve([tmp_path / "results"], str(picture), None, as_json=False)
    assert "v2" in text
    assert "heuristic-v1 25.0% of 20" in text
    assert ElementTree.parse(picture).getroot().tag.endswith("svg")
    assert show_learning_curve([tmp_path / "results"], "-", None, as_json=False) == picture.read_text()
    form = json.loads(show_learning_curve([tmp_path / "results"], None, "hex8_2p", as_json=True))
    assert [(point["version"], point["x"], point["games"]) for point in form["points"]] == [
        (1, 1000, 20),
        (2, 2000, 20),
    ]
    assert form["points"][0]["against"]["heuristic-v1"]["won"] == 5
    with pytest.raises(StorageError, match="no stored matches of hex8_3p"):
        show_learning_curve([tmp_path / "results"], None, "hex8_3p", as_json=True)


def test_a_picture_that_cannot_be_written_is_an_error(tmp_path: Path):
    write_match(tmp_path, stored([net(1, version=1), HEURISTIC], [0, 1]))
    (tmp_path / "file").write_text("")
    with pytest.raises(StorageError, match="the path is a file, not a folder"):
        show_learning_curve([tmp_path], str(tmp_path / "file" / "curve.svg"), None, as_json=False)


def test_the_champion_and_the_newest_nets_of_a_folder_are_found(tmp_path: Path):
    assert champion_and_newest_nets(tmp_path / "none", "hex8_2p") == ()
    registry = ModelRegistry(tmp_path / "models")
    nets = [registry.register(saved_net(tmp_path, label).path, NOW) for label in range(1, 7)]
    registry.install(KEY, nets[0].version, NOW, "first", force=True)
    found = [Path(it).read_bytes() for it in champion_and_newest_nets(tmp_path / "models", "hex8_2p")]
    assert found == [registry.content(nets[at].sha256) for at in (0, 3, 4, 5)]
