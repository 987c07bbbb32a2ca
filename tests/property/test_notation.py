"""Plies and id sequences: a bijection on the legal lists of random play. test_parity.py checks the recorded games."""

import pytest

from ringrift_core.game.notation import Position, format_ply, iter_legal_plies
from tests.property.programs.random_games import KEYS, random_game


def check_bijection(position: Position) -> None:
    """Every sequence has its own text, and playing it id by id is legal at each step and completes one ply."""
    ids_of: dict[str, tuple[int, ...]] = {}
    for ids in iter_legal_plies(position):
        assert 1 <= len(ids) <= 3
        text = format_ply(position, ids)
        assert text not in ids_of
        ids_of[text] = ids
    assert len(set(ids_of.values())) == len(ids_of)
    for ids in ids_of.values():
        if len(ids) > 1:
            step = Position(position.board, position.state.copy())
            for number, action_id in enumerate(ids, 1):
                assert action_id in step.legal_decisions()
                assert step.leaves_ply_unfinished(action_id) == (number < len(ids))
                step.apply(action_id)


@pytest.mark.parametrize("key", KEYS)
def test_sequences_are_legal_step_by_step(key):
    for number, game in enumerate(random_game(key, 2, plies=300)):
        if number % 3 == 0:
            check_bijection(Position(game.board, game.row))
