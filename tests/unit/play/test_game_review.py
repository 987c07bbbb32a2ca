"""Which plies a review calls mistakes, given what the searches and playouts find."""

import pytest

from ringrift_core.play import game_review
from ringrift_core.play.game_review import estimate_win_chances, game_after_plies, review_game
from tests.support.builders.positions import position
from tests.unit.play.scripted_engine import GAME, TWO_TURNS, ScriptedEngine, game_after

BETTER = "M 0,0>0,1"  # instead of ply 1


def review(engine, plies=TWO_TURNS):
    return review_game(GAME, plies, engine, lambda _progress: None, sims=8)


def engine_with_two_mistakes():
    """Seat 1 falls from 60 to 30 % at ply 1, and seat 2 from 70 to 20 % at ply 5."""
    engine = ScriptedEngine()
    engine.rate(TWO_TURNS[:1], 0.6, best=BETTER)
    engine.rate([TWO_TURNS[0], BETTER], 0.6)
    engine.rate(TWO_TURNS[:4], 0.3)
    engine.rate(TWO_TURNS[:5], 0.3, best="M 2,2>1,2")
    engine.rate([*TWO_TURNS[:5], "M 2,2>1,2"], 0.3)
    engine.rate(TWO_TURNS, 0.8)
    return engine


def test_mistakes_are_listed_in_the_order_of_the_game_with_the_better_ply():
    engine = engine_with_two_mistakes()
    first, second = review(engine).mistakes
    assert (first.ply, first.seat, first.chance, first.better, first.better_chance) == (1, 1, 0.3, BETTER, 0.6)
    assert (second.ply, second.seat, second.chance, second.better_chance, second.level) == (5, 2, 0.2, 0.7, "")
    assert engine.budgets[-1] > engine.budgets[0] == 8, "a longer search confirms them"
    assert TWO_TURNS[1] not in dict(engine.playouts), "a confirmed mistake needs no playouts"


@pytest.mark.parametrize("limit", ["MISTAKES_MAX", "SUSPECTS_MAX"])
def test_a_limit_keeps_the_largest_loss(monkeypatch, limit):
    monkeypatch.setattr(game_review, limit, 1)
    engine = engine_with_two_mistakes()
    engine.rate(TWO_TURNS, 0.7)
    assert [mistake.ply for mistake in review(engine).mistakes] == [5]


def test_a_forced_ply_has_the_chances_of_the_next_choice():
    curve = review(engine_with_two_mistakes()).values
    assert [chances[0] for chances in curve] == [0.5, 0.6, 0.3, 0.3, 0.3, 0.3, 0.8, 0.8, 0.8]


def test_chances_are_listed_by_the_seats_after_a_swap():
    engine = ScriptedEngine()
    engine.rate([], 0.75)
    assert review(engine, [*TWO_TURNS[:4], "SW"]).values[0] == (0.25, 0.75)


@pytest.mark.parametrize(
    ("first_round", "second_round", "expected"),
    [(0.9, 0.8, [(1, 0.5, 0.8, "intermediate")]), (0.9, 0.6, []), (0.55, 0.9, [])],
)
def test_playouts_find_a_mistake_only_if_both_rounds_agree(first_round, second_round, expected):
    engine = ScriptedEngine()
    engine.rate(TWO_TURNS[:1], 0.5, best=BETTER)
    engine.rate_playouts([TWO_TURNS[0], BETTER], first_round, second_round)
    mistakes = review(engine, TWO_TURNS[:4]).mistakes
    assert [(mistake.ply, mistake.chance, mistake.better_chance, mistake.level) for mistake in mistakes] == expected
    games = [games for ply, games in engine.playouts if ply == BETTER]
    assert games == sorted(set(games))
    assert games[0] > 1


def test_playouts_check_the_least_expected_ply_and_the_one_that_loses_most_odds(monkeypatch):
    monkeypatch.setattr(game_review, "PLAYOUT_PLIES_MAX", 1)
    monkeypatch.setattr(game_review, "SUSPECTS_MAX", 0)
    engine = ScriptedEngine()
    engine.rate([], 0.5, priors={TWO_TURNS[0]: 0.01, "P 1,1 1": 0.02})
    engine.rate(TWO_TURNS[:1], 0.25, best=BETTER, priors={TWO_TURNS[1]: 0.1, BETTER: 0.9})
    engine.rate(TWO_TURNS[:4], 0.0)
    engine.rate(TWO_TURNS[:5], 0.001, best="M 2,2>1,2")
    engine.rate(TWO_TURNS, 0.1)
    review(engine)
    assert [ply for ply, _ in engine.playouts[::2]] == [TWO_TURNS[1], TWO_TURNS[5]]


def test_progress_rises_through_searches_and_playouts_and_stays_below_one():
    progress = []
    review_game(GAME, TWO_TURNS, ScriptedEngine(), progress.append)
    assert progress == sorted(set(progress))
    assert 0 < progress[0] <= 0.1
    assert game_review.SEARCH_SHARE < progress[-1] < 1


def test_a_large_board_gets_shorter_searches_and_no_playouts():
    small = ScriptedEngine()
    large = ScriptedEngine()
    review_game(GAME, ["P 1,1 1"], small, lambda _progress: None)
    review_game("square19_2p", ["P 1,1 1"], large, lambda _progress: None)
    assert large.budgets[0] < small.budgets[0]
    assert small.playouts
    assert not large.playouts


def test_a_finished_game_is_scored_by_its_result_without_a_search():
    start = position(GAME, {"0,0": "1", "3,1": "2"}, {"1,0": 2})
    won = game_after_plies(start, ["NP", "M 0,0>1,0"])
    assert estimate_win_chances([won, game_after([])], ScriptedEngine(), 8) == [[1, 0], (0.5, 0.5)]
