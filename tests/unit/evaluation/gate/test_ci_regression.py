"""The strength regression gate: what passes, what blocks, and that nothing passes without games."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from ringrift_core.commands import gate as command
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.gate import ci_regression
from ringrift_core.evaluation.gate.ci_regression import (
    CI_GAMES,
    NIGHTLY_GAMES,
    GateMatchSpec,
    GateThoroughness,
    build_match_report,
    built_in_match_specs,
    model_match_specs,
    run_gate,
)
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.players.factory import load_agent

MATCH = GateMatchSpec("hex8_2p", "heuristic", "random", 100, 0.5)


def test_a_bound_has_to_exceed_the_rate_where_proof_is_asked_for():
    blocks = [10, 20, 20]  # 60 of 100
    proven, observed = (
        build_match_report(MATCH, blocks),
        build_match_report(replace(MATCH, require_significance=False), blocks),
    )
    assert (proven.win_rate, proven.passes, observed.passes) == (0.6, False, True)
    assert proven.win_rate_ci_low < 0.5 < proven.win_rate_ci_high
    better = build_match_report(MATCH, [0, 20, 30])
    assert better.passes
    assert better.win_rate_ci_low > 0.5
    assert build_match_report(replace(MATCH, require_significance=False, min_win_rate=0.6), blocks).passes
    assert not build_match_report(replace(MATCH, require_significance=False, min_win_rate=0.61), blocks).passes


def test_nothing_passes_without_a_decided_game():
    for match in (MATCH, replace(MATCH, require_significance=False, min_win_rate=0.0)):
        for draws in (0, 100):
            report = build_match_report(match, [0, 0, 0], draws)
            assert (report.games, report.draws, report.decisive_games, report.passes) == (draws, draws, 0, False)
    with pytest.raises(RulesError, match="at least one match"):
        run_gate([], GateThoroughness.CI, 1, None, lambda _: None)


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_every_game_has_frozen_matches_that_can_be_won(key):
    for mode in GateThoroughness:
        matches = built_in_match_specs(key, mode)
        assert {match.opponent for match in matches} >= {"random"}
        for match in matches:
            assert match.games >= 50
            assert build_match_report(match, [0] * key.players + [match.games // key.players]).passes
            fair = [0] * (key.players + 1)
            fair[1] = match.games // key.players
            if match.opponent != "heuristic":
                assert not build_match_report(match, fair).passes


def test_the_default_games_exist():
    assert {str(key) for key in CONFIG_KEYS} >= set(NIGHTLY_GAMES) > set(CI_GAMES)


def test_a_net_meets_the_baselines_and_ablations_at_the_documented_rates():
    ci = model_match_specs(ConfigKey.parse("hex8_2p"), "net", GateThoroughness.CI, GateThresholds())
    assert [(match.opponent, match.min_win_rate, match.require_significance) for match in ci] == [
        ("random", 0.85, False),
        ("heuristic", 0.60, False),
        ("heuristic", 0.60, False),
        ("random:64", 0.60, False),
    ]
    nightly = model_match_specs(ConfigKey.parse("hex8_4p"), "net", GateThoroughness.NIGHTLY, GateThresholds(random=0.9))
    assert [round(match.min_win_rate, 3) for match in nightly] == [0.75, 0.333, 0.333, 0.333]
    assert all(match.require_significance for match in nightly)


def test_the_same_seed_makes_the_same_report():
    matches = [
        GateMatchSpec("square8_3p", "heuristic", "random", 12, 0.3),
        GateMatchSpec("hex8_2p", "greedy", "random", 8, 0.5),
    ]
    reports = [run_gate(matches, GateThoroughness.CI, seed, None, lambda _: None) for seed in (1, 1, 2)]
    assert reports[0] == reports[1]
    assert reports[0].matches != reports[2].matches
    assert [report.games for report in reports[0].matches] == [12, 8]


def test_only_blocking_matches_block():
    lost = GateMatchSpec("hex8_2p", "random", "heuristic", 8, 0.9)
    assert not run_gate([lost], GateThoroughness.CI, 1, None, lambda _: None).passes
    won = GateMatchSpec("hex8_2p", "heuristic", "random", 40, 0.5)
    report = run_gate([won, replace(lost, blocking=False)], GateThoroughness.CI, 1, None, lambda _: None)
    assert [match.passes for match in report.matches] == [True, False]
    assert report.passes


def test_a_model_plays_in_the_place_of_the_named_agent():
    weak = load_agent("random", ConfigKey.parse("hex8_2p"))
    report = run_gate(
        [replace(MATCH, agent="net", opponent="heuristic", games=20)], GateThoroughness.CI, 1, weak, lambda _: None
    )
    assert report.matches[0].wins < 10
    assert report.model_sha256 == weak.identity.sha256


def test_the_report_is_written_when_the_gate_fails_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys):
    monkeypatch.setattr(ci_regression, "GAMES", dict.fromkeys(GateThoroughness, 8))
    monkeypatch.setattr(ci_regression, "SEARCH_GAMES", dict.fromkeys(GateThoroughness, 4))
    monkeypatch.setattr(ci_regression, "SEARCH_RATES", {"hex8_2p": 1.01})
    path = tmp_path / "new" / "gate.json"
    assert command.run_gate_command("ci", "hex8_2p", None, 1, path) == 1
    report = json.loads(path.read_text())
    assert (report["form"], report["passes"], len(report["matches"])) == ("ringrift.gate/1", False, 3)
    assert set(report["matches"][0]) >= {
        *("name", "game", "wins", "losses", "draws", "decisive_games", "win_rate", "win_rate_ci_low"),
        *("win_rate_ci_high", "min_win_rate", "require_significance", "blocking", "passes"),
    }
    assert "FAILED hex8_2p heuristic:16 v heuristic" in capsys.readouterr().out
    assert [file.name for file in path.parent.iterdir()] == ["gate.json"]


def test_what_the_gate_cannot_do_is_said_before_it_plays(tmp_path: Path):
    with pytest.raises(RulesError, match="unknown mode 'weekly'; choose from ci, nightly"):
        command.run_gate_command("weekly", None, None, 1, None)
    with pytest.raises(StorageError, match="this file does not exist"):
        command.run_gate_command("ci", "hex8_2p", tmp_path / "none.pth", 1, None)
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="the path is a file, not a folder"):
        command.run_gate_command("ci", None, None, 1, tmp_path / "file" / "gate.json")
