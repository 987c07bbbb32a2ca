"""The gauntlet: order, stopping, what is kept, what is refused. Nets are replaced by players that need none."""

from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.gate import gauntlet as gauntlets
from ringrift_core.evaluation.gate.gauntlet import (
    GameGauntlet,
    GauntletOpponent,
    GauntletSettings,
    MatchupProgress,
    gauntlet_opponents,
)
from ringrift_core.evaluation.gate.gauntlet_result import GauntletResult, read_gauntlet
from ringrift_core.evaluation.gate.roles import OpponentRole
from ringrift_core.evaluation.gate.sprt import SprtOutcome
from ringrift_core.evaluation.gate.thresholds import GateThresholds
from ringrift_core.evaluation.gate.verification import check_gauntlet
from ringrift_core.evaluation.matches import series
from ringrift_core.evaluation.matches.match_file import read_match, read_rated_matches
from ringrift_core.evaluation.matches.runner import MatchGameRecord, MatchResult
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.factory import Agent, load_agent
from tests.unit.evaluation.match_fixtures import NOW, IllegalMovePlayer, agent, strong, weak

HEX = ConfigKey.parse("hex8_2p")

EASY = GateThresholds(random=0.3, heuristic=0.05, champion=0.2)


def run(
    folder: Path, candidate: Agent, opponents: list[GauntletOpponent], key: ConfigKey = HEX, **settings: Any
) -> GauntletResult:
    """One gauntlet."""
    return GameGauntlet(key, GauntletSettings(**settings), folder).run(candidate, opponents, NOW)


def test_opponents_are_met_cheap_ones_first(tmp_path: Path):
    shuffled = gauntlet_opponents(HEX, weak("1"), [weak("2"), weak("3")])[::-1]
    result = run(tmp_path, strong(), shuffled, games=2, games_max=40, thresholds=EASY)
    assert [row.opponent for row in result.rows] == ["random", "heuristic", "champion", "anchor", "anchor"]
    assert result.verdict is SprtOutcome.PASSED
    assert result.reason == "passed against random, heuristic, champion, anchor, anchor"


def test_nobody_is_met_twice():
    champion, anchor = weak("1"), weak("2")
    found = gauntlet_opponents(HEX, champion, [anchor, champion, anchor, load_agent("heuristic", HEX)])
    assert [(one.role, one.agent.identity.sha256[0]) for one in found[2:]] == [("champion", "1"), ("anchor", "2")]


@pytest.mark.parametrize("key", [HEX, ConfigKey.parse("square8_3p")], ids=str)
def test_the_first_row_that_is_not_passed_ends_the_gauntlet(tmp_path: Path, key):
    result = run(tmp_path, weak(), gauntlet_opponents(key, strong("d")), key)
    assert [row.opponent for row in result.rows] == ["random"]
    assert result.verdict is SprtOutcome.FAILED
    row = result.rows[0]
    assert row.games == sum(row.blocks) * key.players >= 50
    assert row.low < row.share < row.high < row.h1
    assert result.reason.startswith(f"won {row.wins} of {row.games} games against random (")


def test_undecided_at_the_cap_is_not_passed(tmp_path: Path):
    result = run(tmp_path, strong(), [GauntletOpponent(OpponentRole.CHAMPION, strong("d"))], games=4, games_max=8)
    assert (result.verdict, result.rows[0].games, result.rows[0].passes) == (SprtOutcome.UNDECIDED, 8, False)
    assert "a win rate above 50.0% was not proven within the game limit" in result.reason


def test_an_anchor_stops_only_who_is_proven_weaker(tmp_path: Path):
    result = run(tmp_path, strong(), [GauntletOpponent(OpponentRole.ANCHOR, strong("d"))], games=4, games_max=8)
    assert (result.rows[0].outcome, result.verdict) == (SprtOutcome.UNDECIDED, SprtOutcome.PASSED)
    result = run(tmp_path, weak(), [GauntletOpponent(OpponentRole.ANCHOR, strong("d"))])
    assert (result.rows[0].outcome, result.verdict) == (SprtOutcome.FAILED, SprtOutcome.FAILED)


@pytest.mark.parametrize(("settings", "blocks"), [
    ({}, (25, 150)),
    ({"games": 400}, (200, 200)),
    ({"games_max": 20}, (10, 10)),
    ({"games": 7, "games_max": 20}, (4, 10)),
    ({"games": 7, "games_max": 8}, (4, 4)),
    ({"games_max": 51}, (25, 25)),
])  # fmt: skip
def test_the_least_and_the_most_games_are_whole_blocks(settings, blocks, tmp_path: Path):
    asked = GauntletSettings(**settings)
    rule = GameGauntlet(HEX, asked, tmp_path)._rules[OpponentRole.RANDOM]
    assert asked.blocks(rule, 2) == blocks


def test_no_test_is_looked_at_before_the_least_number_of_games(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(gauntlets, "CHUNK_GAMES", 10)
    seen: list[MatchupProgress] = []
    runner = GameGauntlet(HEX, GauntletSettings(games=45), tmp_path)
    result = runner.run(
        weak(), [GauntletOpponent(OpponentRole.HEURISTIC, load_agent("heuristic", HEX))], NOW, seen.append
    )
    assert [standing.games for standing in seen] == [10, 20, 30, 40, 46]
    assert result.rows[0].games == 46
    assert seen[-1].llr < seen[-1].bounds[0]
    assert (seen[0].opponent, seen[0].name, seen[0].cap) == ("heuristic", "heuristic-v1", 400)


def test_every_match_is_kept_and_no_opening_is_used_twice(tmp_path: Path):
    result = run(tmp_path, strong(), gauntlet_opponents(HEX), games_max=80, thresholds=GateThresholds(heuristic=0.9))
    assert len(result.rows) == 2
    for row in result.rows:
        match = read_match(tmp_path / f"{row.match}.json")
        openings = [game.opening for game in match.games]
        assert len(set(openings)) * 2 == len(openings) == row.games
        assert tuple(match.blocks_by_wins()) == row.blocks
        assert match.agents == (result.candidate, row.agent)
        assert (match.purpose, match.book) == ("gauntlet", OpeningBook.of(HEX).record)
    assert len(list(read_rated_matches(tmp_path))) == 2
    check_gauntlet(result, tmp_path)


def test_the_same_seed_plays_the_same_gauntlet(tmp_path: Path):
    opponents = [GauntletOpponent(OpponentRole.HEURISTIC, load_agent("heuristic", HEX))]
    results = [run(tmp_path, strong(), opponents, games=4, games_max=8, seed=seed) for seed in (1, 1, 2)]
    assert results[0] == results[1]
    first, other = (read_match(tmp_path / f"{result.rows[0].match}.json") for result in results[1:])
    assert {game.opening for game in first.games} != {game.opening for game in other.games}


def test_later_candidates_of_a_reign_need_more_proof(tmp_path: Path):
    opponents = [GauntletOpponent(OpponentRole.RANDOM, load_agent("random", HEX))]
    first, third = (
        run(tmp_path, strong(), opponents, games=4, games_max=8, candidate_number=number) for number in (1, 3)
    )
    assert third.rows[0].alpha == pytest.approx(first.rows[0].alpha / 9)
    assert third.candidate_number == 3


def test_what_makes_no_gauntlet_is_refused(tmp_path: Path):
    with pytest.raises(RulesError, match="at least one opponent"):
        run(tmp_path, strong(), [])
    with pytest.raises(RulesError, match="the candidate cannot also be the champion: strong"):
        run(tmp_path, strong(), gauntlet_opponents(HEX, strong()))
    with pytest.raises(RulesError, match="the book of hex8_2p has 1024 openings"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), games_max=2050)
    with pytest.raises(RulesError, match="the maximum of 10 games is below the minimum of 20"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), games=20, games_max=10)
    with pytest.raises(RulesError, match=r"multiple of 2, .*; none fits 1 to 1 games"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), games_max=1)
    with pytest.raises(RulesError, match="none fits 7 to 7 games"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), games=7, games_max=7)
    with pytest.raises(RulesError, match="at least one game"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), games=0)
    with pytest.raises(RulesError, match="numbers start at 1"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), candidate_number=0)
    with pytest.raises(RulesError, match=r"a seed must be in"):
        run(tmp_path, strong(), gauntlet_opponents(HEX), seed=-1)


def test_an_illegal_choice_ends_the_gauntlet_without_a_verdict(tmp_path: Path):
    for candidate, opponent in ((agent(IllegalMovePlayer), weak()), (weak(), agent(IllegalMovePlayer))):
        with pytest.raises(RulesError, match="cheat chose an illegal move"):
            run(tmp_path, candidate, [GauntletOpponent(OpponentRole.ANCHOR, opponent)])
    assert list(tmp_path.iterdir()) == []


def test_a_folder_that_cannot_be_made_or_written_is_said_before_the_first_game(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    def refused(*_: object, **__: object) -> None:
        raise PermissionError(13, "Permission denied")

    with monkeypatch.context() as patch:
        patch.setattr(Path, "touch", refused)
        with pytest.raises(StorageError, match="make the folder writable"):
            run(tmp_path / "new", agent(IllegalMovePlayer), [GauntletOpponent(OpponentRole.ANCHOR, weak())])
    (tmp_path / "file").touch()
    with pytest.raises(StorageError, match="the path is a file, not a folder"):
        run(tmp_path / "file", agent(IllegalMovePlayer), [GauntletOpponent(OpponentRole.ANCHOR, weak())])


def test_a_result_is_read_as_it_was_written(tmp_path: Path):
    runner = GameGauntlet(HEX, GauntletSettings(games=4, games_max=8), tmp_path)
    result = runner.run(strong(), gauntlet_opponents(HEX), NOW)
    path = runner.save_result(result)
    assert path.parent == tmp_path / "gauntlets"
    assert read_gauntlet(path) == result
    content = path.read_text()
    path.write_text(content.replace("undecided", "failed   "))
    with pytest.raises(StorageError, match="not a valid gauntlet"):
        read_gauntlet(path)
    path.write_text(content.replace('"seed": 1', '"seed": 2'))
    with pytest.raises(StorageError, match="its content requires the name"):
        read_gauntlet(path)
    path.write_text(content.replace('"config_key": "hex8_2p"', '"config_key": "go"'))
    with pytest.raises(StorageError, match=r"config_key: .*unknown game 'go'"):
        read_gauntlet(path)
    path.write_text(content.replace('"seed": 1', '"seed": 1, "\\u001b[31m": 1'))
    with pytest.raises(StorageError, match=r"not a valid gauntlet: \?\[31m: Extra inputs"):
        read_gauntlet(path)
    with pytest.raises(StorageError, match="this file does not exist"):
        read_gauntlet(tmp_path / "gauntlets" / "0.json")


def test_results_that_cannot_be_are_refused(tmp_path: Path):
    result = run(tmp_path, strong(), gauntlet_opponents(HEX), games=2, games_max=40, thresholds=EASY)
    form = result.model_dump(mode="json")
    first, second = form["rows"]
    lost = {**first, "outcome": "failed"}
    lies: list[tuple[dict[str, Any], str]] = [
        ({"rows": []}, "at least 1 item"),
        ({"verdict": "failed"}, "the recorded verdict does not follow from the results"),
        (
            {"rows": [lost, second], "verdict": "passed"},
            "must stop at the first opponent that the candidate fails to beat",
        ),
        ({"rows": [{**first, "games": 0}]}, "greater than or equal to 1"),
        ({"rows": [{**first, "wins": first["wins"] - 1}]}, "do not add up"),
        ({"rows": [{**first, "share": first["share"] / 2}]}, "the recorded win rate does not match the game counts"),
        ({"rows": [first, {**second, "match": first["match"]}]}, "a match can count for only one opponent"),
        ({"rows": [{**first, "llr": float("nan")}]}, "finite number"),
        ({"config_key": "hex8_3p"}, "do not match hex8_3p"),
        ({"config_key": "go"}, "unknown game 'go'"),
        ({"extra": 1}, "Extra inputs"),
    ]
    for changes, says in lies:
        with pytest.raises((ValidationError, RulesError), match=says):
            GauntletResult.model_validate({**form, **changes})


def win_every_game(key, _players, openings, *_hooks):
    games = [
        MatchGameRecord(0, (1, 2), "ring", 1, opening.number, rotation, ())
        for opening in openings
        for rotation in (0, 1)
    ]
    return MatchResult(str(key), ("candidate", "opponent"), tuple(games))


def test_a_candidate_that_wins_every_game_still_plays_the_minimum_against_each_opponent(tmp_path, monkeypatch):
    monkeypatch.setattr(series, "play_match", win_every_game)
    runner = GameGauntlet(HEX, GauntletSettings(games=100, games_max=200, thresholds=EASY), tmp_path)
    opponents = [GauntletOpponent(OpponentRole.CHAMPION, weak("1")), GauntletOpponent(OpponentRole.RANDOM, weak())]
    progress = []
    result = runner.run(strong(), opponents, NOW, progress.append)
    assert result.reason == "passed against random, champion"
    assert [(step.games, step.wins, step.cap) for step in progress] == [(64, 64, 200), (100, 100, 200)] * 2
