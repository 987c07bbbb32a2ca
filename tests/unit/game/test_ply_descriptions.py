"""What a ply does in words, for every kind of ply; what is asked in every phase."""

import re

import numpy as np
import pytest

from ringrift_core.game import Game
from ringrift_core.game.illegal_plies import PLY_MEANINGS
from ringrift_core.game.ply_descriptions import describe_gains, describe_ply, turn_prompt
from ringrift_core.play.lesson_attempt import LessonAttempt
from ringrift_core.play.lessons import find_lesson
from tests.support.builders.positions import play, position


def test_every_legal_ply_of_random_games_is_described_and_every_phase_asks_something():
    rng, seen, asked = np.random.default_rng(1), dict[str, str](), set[str]()
    for number in range(60):
        game = Game.start(("hex8_2p", "square8_3p")[number % 2])
        while not game.over:
            legal = game.legal_plies()
            asked.add(re.sub(r"-?\d+,-?\d+", "x,y", turn_prompt(game, legal)))
            letters = {text.partition(" ")[0]: text for text in legal}
            for letter, text in letters.items():
                seen[letter] = describe_ply(game.board, game.row, text)
            game.play(legal[rng.integers(len(legal))])
        assert turn_prompt(game, []) == "The game is over."
    assert PLY_MEANINGS.keys() - seen.keys() <= {"RL1", "RL2", "RS", "O1", "O2"}
    assert all(re.match("[a-z]+ ", says + " ") for says in seen.values())
    assert len(asked) >= 10


@pytest.mark.parametrize(
    ("text", "territory", "eliminated", "words"),
    [
        ("M 0,0>0,4", 0, 0, ""),
        ("M 0,0>0,4", 1, 0, "; a marker on the way becomes territory"),
        (
            "K 0,0*0,1>0,4",
            2,
            1,
            "; 2 markers on the way become territory; landing on a marker eliminates the top ring, which scores for "
            "the mover",
        ),
        ("T 1,1 1,2", 2, 0, ""),
        ("T 1,1 1,2", 5, 1, "; 3 markers around it become territory too; a ring in it is eliminated"),
        ("ET 1,1", 0, 3, ""),
    ],
)
def test_what_a_ply_brought_follows_what_it_does(text: str, territory: int, eliminated: int, words: str):
    assert describe_gains(text, territory, eliminated) == words


def test_two_legal_plies_never_read_alike():
    """People choose among plies at one cell by these words."""
    rng = np.random.default_rng(3)
    for _ in range(30):
        game = Game.start("hex8_2p")
        while not game.over:
            legal = game.legal_plies()
            described = {describe_ply(game.board, game.row, text) for text in legal}
            assert len(described) == len(legal), legal
            game.play(legal[rng.integers(len(legal))])


def test_words_name_the_stack_as_it_was_before_the_ply():
    game = position("square8_2p", {"0,0": "1122", "7,7": "221", "3,0": "11"})
    row, board = game.row, game.board
    assert describe_ply(board, row, "M 3,0>3,4") == "moves a stack of 2 from 3,0 to 3,4"
    assert describe_ply(board, row, "C 3,0*0,0>4,0").startswith("captures a ring on 0,0 with the stack on 3,0")
    assert describe_ply(board, row, "ET 0,0") == "pays for the region with the cap of the stack on 0,0 (2 rings)"
    assert describe_ply(board, row, "P 0,0 1") == "places a ring on the stack on 0,0"
    assert describe_ply(board, row, "P 1,1 1") == "places a ring on 1,1"
    assert describe_ply(board, row, "T 1,1") == "claims the cell 1,1"
    assert describe_ply(board, row, "L 1,1 1,2 1,3 1,4") == "turns the line of 4 markers from 1,1 to 1,4 into territory"


def test_the_prompt_offers_what_each_step_of_the_first_turns_allows():
    game = Game.start("hex8_2p")
    steps = {
        (): "one ring on any stack.",
        ("P 0,0 1",): "Move the stack on 0,0",
        ("M 0,0>1,0", "NL", "NT"): "or swap sides.",
        ("P 2,2 1", "M 2,2>1,2"): "Capture with the stack that just moved",
        ("SC", "NL", "NT"): "or place nothing.",
        ("SP",): "Move a stack in a straight line",
    }
    for plies, words in steps.items():
        play(game, *plies)
        assert words in turn_prompt(game, game.legal_plies())


@pytest.mark.parametrize(
    ("lesson", "plies", "words"),
    [
        ("long-line", ["O1 -2,0 -1,0 0,0 1,0 2,0"], "pay for the line"),
        ("score", [], "pay for the region: it loses all rings of your colour on top"),
        ("recovery", [], "Slide one of your markers"),
    ],
)
def test_the_prompt_explains_payments_and_recovery(lesson, plies, words):
    game = play(LessonAttempt(find_lesson(lesson)).replay.game, *plies)
    assert words in turn_prompt(game, game.legal_plies())
