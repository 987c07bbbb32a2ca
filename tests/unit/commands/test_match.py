"""`ringrift match`: its seats, its starts and its processes."""

import json

import pytest

from ringrift_core.commands import match
from ringrift_core.commands.match import run_match_command
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.evaluation.matches.runner import MatchGameRecord, MatchResult


def test_the_last_agent_fills_the_remaining_seats():
    _, *rows, seats, verdict = run_match_command("hex8_3p", "greedy,random", 3, 1, as_json=False).splitlines()
    assert [row.split()[0] for row in rows] == ["greedy", "random", "random"]
    assert sum(int(row.split()[2]) for row in rows) == 3
    assert seats.startswith("won from seat 1 ")
    assert verdict.startswith("greedy against random is undecided")


def test_wins_are_counted_by_the_seat_in_which_a_player_began():
    # In rotation 1, seat 1 belongs to player 1, seat 2 to player 2, and seat 3 to player 0.
    games = [MatchGameRecord(winner, (1, 2, 3), "ring", 9, 0, 1, ()) for winner in (0, 0, 2)]
    result = MatchResult("hex8_3p", ("a", "b", "c"), tuple(games))
    assert [result.wins_by_seat(player) for player in range(3)] == [[0, 0, 2], [0, 0, 0], [0, 1, 0]]


def test_games_from_the_empty_board_vary_and_do_not_depend_on_the_processes(monkeypatch):
    monkeypatch.setattr(match, "CHUNK_GAMES_MIN", 2)
    options = {"as_json": True, "from_empty_board": True, "varied": [1, 2]}
    alone, shared = (
        run_match_command("hex8_2p", "heuristic:2,heuristic:2", 6, 1, processes=count, **options) for count in (1, 2)
    )
    assert alone == shared
    assert json.loads(alone)["distinct_games"] == 6


@pytest.mark.parametrize(
    ("agents", "varied", "message"),
    [
        ("heuristic:2,heuristic:4", [], "would repeat the same games"),
        ("heuristic:2,random", [2], "random has no search"),
        ("heuristic:2,random", [3], "from 1 to 2"),
    ],
)
def test_a_match_that_cannot_vary_is_refused(agents, varied, message):
    with pytest.raises(InvalidArgumentError, match=message):
        run_match_command("hex8_2p", agents, 4, 1, as_json=False, from_empty_board=True, varied=varied)
