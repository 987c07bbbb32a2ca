"""JSON states in the middle of a turn, and counts that no game can have."""

import pytest

from ringrift_core.errors import RulesError
from ringrift_core.game import Board
from ringrift_core.game.rules import array_layout as at
from ringrift_core.game.state_vector import GameVariant, initial_state, load_json_state, seat_values, state_to_json

STATE = {"s": {"0,0": "11"}, "m": {"1,1": 2}, "c": {}, "h": [0, 9, 0], "e": [15, 14, 14], "t": [0, 0, 0]}


def load(state, **options):
    board = Board.of("square8")
    vector = initial_state(board, GameVariant(3, 3, swap=False))
    load_json_state(board, vector, state, **options)
    return vector


def test_the_flags_of_an_unfinished_turn_survive_a_round_trip():
    state = STATE | {"mm": "0,0", "cc": "0,0", "le": 1, "rt": 1}
    vector = load(state | {"f": "cc"})
    assert state_to_json(Board.of("square8"), vector) == state
    assert vector[at.ACTED]


def test_only_a_seat_without_any_ring_starts_as_eliminated():
    assert seat_values(load(STATE), at.OUT_TURN) == [at.NONE, at.NONE, 0]


@pytest.mark.parametrize(
    ("changes", "message"),
    [({"h": 9}, "must be a list"), ({"p": "1"}, "must be a seat"), ({"h": [17, 9, 0]}, "seat 1 has 19 rings")],
)
def test_an_impossible_count_is_named(changes, message):
    with pytest.raises(RulesError, match=message):
        load(STATE | changes)


def test_even_an_incomplete_state_leaves_room_for_a_placement():
    with pytest.raises(RulesError, match="none is left to place"):
        load(STATE | {"s": {"0,0": "12" * 26}}, complete=False)
