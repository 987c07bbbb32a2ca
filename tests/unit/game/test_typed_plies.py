"""Plies as people type them."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import Game
from ringrift_core.game.typed_plies import normalise_ply


@pytest.mark.parametrize(
    ("typed", "written"),
    [
        ("m 0,0>1,0", "M 0,0>1,0"),
        ("M 0, 0 -> 1, 0", "M 0,0>1,0"),
        ("M\u00a00,0\u00a0>\u00a01,0", "M 0,0>1,0"),
        ("M 0,0 \u2192 \u22121,0", "M 0,0>-1,0"),
        ("P0,0 1", "P 0,0 1"),
        ("p-1,0 1", "P -1,0 1"),
        ("\uff30\u3000\uff10\uff0c\uff10\u3000\uff11", "P 0,0 1"),
        ("\ufeffsp", "SP"),
        ("c 0,0 \u00d7 1,0 > 2,0", "C 0,0*1,0>2,0"),
        ("rl1 4,1 > 4,0 @ 7,0", "RL1 4,1>4,0 @7,0"),
        ("RL2 4,1>4,0 3,0 1,0 2,0 -4,0", "RL2 4,1>4,0 -4,0 1,0 2,0 3,0"),
        ("o1 10,0 9,0 9,-1", "O1 9,-1 9,0 10,0"),
        ("nonsense", "nonsense"),
        ("", ""),
    ],
)
def test_a_typed_ply_gets_the_spelling_of_the_notation(typed, written):
    assert normalise_ply(typed) == written


def test_a_game_takes_plies_as_people_type_them_and_records_the_notation():
    game = Game.start("hex8_2p")
    game.play("p 0, 0 1")
    game.play("m 0,0 \u2192 1,0")
    assert game.plies == ["P 0,0 1", "M 0,0>1,0"]
    with pytest.raises(RulesError, match="'P 99,0 1' is not legal"):
        game.play("p 99, 0 1")
