"""The maker repeats the shipped books, and leaves out decided positions."""

import hashlib

import pytest

from ringrift_core.evaluation import book_maker
from ringrift_core.evaluation.openings import OpeningBook
from ringrift_core.game import GameBatch
from tests.support.builders.positions import position


def test_a_short_book_begins_like_the_shipped_one_and_an_unchanged_version_gets_no_file(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(book_maker, "OPENINGS", 3)
    monkeypatch.setattr(book_maker, "SOLVER_EFFORT", 16)
    book_maker.main(str(tmp_path / "books"), "hex8_3p")
    (path,) = (tmp_path / "books").iterdir()
    choices = [tuple(map(int, line.split())) for line in path.read_text().splitlines()[1:]]
    assert choices == [opening.choices for opening in OpeningBook.of("hex8_3p").openings[:3]]
    assert f'"hex8_3p": "{hashlib.sha256(path.read_bytes()).hexdigest()}"' in capsys.readouterr().out


@pytest.mark.parametrize("markers", [{"-3,0": 2}, {"3,1": 2}], ids=["win", "loss"])
def test_a_position_is_decided_if_either_player_is_about_to_eliminate_the_last_ring(markers):
    game = position("hex8_2p", {"-4,0": "1", "2,2": "2"}, markers)
    game.advance()
    assert book_maker.has_forced_win_or_loss(GameBatch.of(game, 1))
