"""Positions in which the new net chose differently from the old one, and won."""

import pytest

from ringrift_core.evaluation.matches.match_file import StoredGame, StoredMatch, write_match
from ringrift_core.game import Game
from ringrift_core.play.deciding_positions import find_decisive_positions
from tests.support.builders.positions import play
from tests.unit.evaluation.match_fixtures import NOW, weak

START = ("P 0,0 1", "M 0,0>1,0", "NL", "NT", "P 2,2 1")
LEFT = "M 2,2>1,2"
RIGHT = "M 2,2>3,1"


def write_block(folder, moves, winners):
    """Three games that differ in a move of seat 2, which belongs to old, older and new in this order."""
    games = []
    for rotation, (move, winner) in enumerate(zip(moves, winners, strict=True)):
        decisions = play(Game.start("hex8_3p"), *START, move).decisions
        ranks = [1 if player == winner else 2 for player in range(3)]
        games.append(
            StoredGame(
                opening=0, rotation=rotation, winner=winner, ranks=ranks, reason="ring", plies=6, decisions=decisions
            )
        )
    agents = [weak(name=name).identity for name in ("new:64", "old", "older")]
    match = StoredMatch(
        config_key="hex8_3p", agents=agents, book=None, seed=1, purpose="match", created_at=NOW, games=games
    )
    return write_match(folder, match)


def test_a_decisive_position_shows_what_each_net_played(tmp_path):
    path = write_block(tmp_path, (LEFT, RIGHT, LEFT), winners=(0, 0, 0))
    (position,) = find_decisive_positions(path).positions
    assert (position.id, position.ply, position.seat) == (f"{path.stem}.2", 5, 2)
    assert (position.new.text, position.old.text) == (LEFT, RIGHT)
    assert position.says == "new moves a ring from 2,2 to 1,2 and wins. older moves a ring from 2,2 to 3,1 and loses."


@pytest.mark.parametrize("winners", [(0, 2, 0), (0, 0, 1)], ids=["both moves win", "both moves lose"])
def test_a_difference_that_leaves_the_result_of_the_seat_unchanged_is_not_decisive(tmp_path, winners):
    path = write_block(tmp_path, (LEFT, RIGHT, LEFT), winners)
    assert find_decisive_positions(path).positions == ()
