"""Plies and id sequences: a bijection on the legal lists of recorded games and of random play."""

from itertools import islice
from pathlib import Path

import pytest

from ringrift_core.game import Game
from ringrift_core.game.notation import Position, format_ply, iter_legal_plies
from ringrift_core.game.record_reader import read_records
from tests.property import SCALE
from tests.property.programs.random_games import KEYS, random_game

PARITY = Path(__file__).parents[1] / "conformance" / "parity"
FILES = sorted(path for path in PARITY.glob("*.jsonl.gz") if "-raw" not in path.name)
EVERY = 3 if SCALE == 1 else 1  # of the recorded games one in so many is played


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


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name.removesuffix(".jsonl.gz"))
def test_ply_and_ids_are_a_bijection_on_recorded_lists(path):
    """That the texts are the recorded ones is tested in conformance; here, that no two share ids and back."""
    lists = 0
    for _, record in islice(read_records(path), None, None, EVERY):
        game = Game.from_json(record, plies=0)
        for ply in record["plies"]:
            legal = game.legal()
            assert len(set(legal.values())) == len(legal) == len(ply["l"])
            for action_id in legal[ply["l"][ply["i"]]]:
                game.decide(action_id)
            lists += 1
    assert lists > 500


@pytest.mark.parametrize("key", KEYS)
def test_sequences_are_legal_step_by_step(key):
    for number, game in enumerate(random_game(key, 2, plies=300)):
        if number % 3 == 0:
            check_bijection(Position(game.board, game.row))
