"""Which positions become puzzles, given what the searches find."""

import pytest

from ringrift_core.play.puzzle_finder import PRESCREEN_DIVISOR, find_puzzles
from tests.unit.play.scripted_engine import GAME, ScriptedEngine, game_after

SIMS = 32
PLIES = ("P -4,0 3", "M -4,0>-1,0", "NL", "NT", "P 4,-4 3", "M 4,-4>4,-1")  # few moves are legal in a corner


def add_winning_ply(engine, number, prior):
    chance = 0.95 if number < 4 else 0.05
    engine.rate(PLIES[:number], chance, best=PLIES[number], priors={PLIES[number]: prior})
    engine.rate(PLIES[: number + 1], chance)


def puzzles_of(engine, report=lambda _progress: None):
    return find_puzzles(GAME, PLIES, engine, report, SIMS).puzzles


@pytest.mark.parametrize(("prior", "difficulty"), [(0.9, "easy"), (0.2, "medium"), (0.01, "hard")])
def test_the_only_winning_ply_is_a_puzzle_that_is_harder_the_less_the_net_expects_it(prior, difficulty):
    engine = ScriptedEngine()
    add_winning_ply(engine, 1, prior)
    (puzzle,) = puzzles_of(engine)
    assert (puzzle.ply, puzzle.seat, puzzle.solution, puzzle.difficulty) == (1, 1, PLIES[1], difficulty)
    options = {option.ply.text: option for option in puzzle.tries}
    assert sorted(options) == game_after(PLIES[:1]).legal_plies()
    assert options[PLIES[1]].chance == 0.95
    assert sorted(options[PLIES[1]].changes.values()) == ["m1", "s111"]


def test_a_game_gives_only_the_hardest_puzzle_of_each_difficulty():
    engine = ScriptedEngine()
    add_winning_ply(engine, 1, 0.9)
    add_winning_ply(engine, 5, 0.6)
    progress = []
    assert [(puzzle.ply, puzzle.seat) for puzzle in puzzles_of(engine, progress.append)] == [(5, 2)]
    assert 0 < progress[0] < progress[1] < 1


@pytest.mark.parametrize(
    ("sims", "best", "second", "is_puzzle"),
    [(SIMS, 0.82, 0.5, False), (SIMS, 0.95, 0.7, False), (SIMS // PRESCREEN_DIVISOR, 0.82, 0.6, True),
     (SIMS // PRESCREEN_DIVISOR, 0.95, 0.9, False)],
)  # fmt: skip
def test_the_solution_must_clearly_win_and_lead_but_the_prescreen_is_lenient(sims, best, second, is_puzzle):
    engine = ScriptedEngine()
    add_winning_ply(engine, 1, 0.9)
    engine.rate(PLIES[:2], best, sims=sims)
    engine.rate([PLIES[0], "M -4,0>0,0"], second, sims=sims)
    assert bool(puzzles_of(engine)) == is_puzzle


def test_a_position_with_too_many_plies_is_not_a_puzzle():
    engine = ScriptedEngine()
    add_winning_ply(engine, 0, 0.9)
    assert puzzles_of(engine) == ()
