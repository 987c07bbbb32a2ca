"""A proven win is shown to the end of the game."""

import pytest

from ringrift_core.play.winning_line import extend_winning_line
from ringrift_core.search.principal_variation import RootBranch
from tests.support.builders.positions import position


@pytest.mark.parametrize(("chance", "is_over"), [(1, True), (0.99, False)])
def test_a_line_is_completed_only_if_the_win_is_proven(chance, is_over):
    """Seat 1 has to place its last ring and then land on the marker."""
    game = position("hex8_2p", {"3,1": "2"}, {"1,0": 2}, hands=[1, 0])
    for decision in extend_winning_line(game.board, game.row, RootBranch(1, [chance, 1 - chance], [])):
        game.decide(decision)
        game.advance()
    assert game.over == is_over
    assert game.state()["e"] == [17 + is_over, 17]
