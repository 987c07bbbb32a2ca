"""Searches and playouts for people, with a uniform evaluator in place of every net."""

import numpy as np
import pytest

from ringrift_core.play import engine as engine_module
from ringrift_core.play.engine import PlayEngine, PositionSnapshot, compute_hint
from ringrift_core.players.factory import load_evaluator
from tests.support.builders.positions import play, position

WIN = "M 0,0>1,0"


@pytest.fixture
def loaded():
    return []


@pytest.fixture
def engine(monkeypatch, loaded):
    def load_uniform(who, key):
        loaded.append(who)
        return load_evaluator("random", key)

    monkeypatch.setattr(engine_module, "load_move_evaluator", load_uniform)
    return PlayEngine(np.random.default_rng(1))


def about_to_win(seat):
    """The seat to move needs one more ring, and can land on a marker."""
    return play(position("hex8_2p", {"0,0": str(seat), "3,1": str(3 - seat)}, {"1,0": 2}, player=seat), "NP")


def test_positions_are_analysed_in_order_across_batches(engine, monkeypatch):
    monkeypatch.setattr(engine_module, "SLOTS_MAX", 2)
    games = [about_to_win(seat) for seat in (1, 2, 2)]
    analyses = list(engine.analyse([PositionSnapshot.from_game(game) for game in games], 4))
    assert [analysis.values for analysis in analyses] == [[1, 0], [0, 1], [0, 1]]
    (win,) = games[0].ids_of(WIN)
    assert [(analysis.line, analysis.chances[win]) for analysis in analyses] == [([win], 1)] * 3
    assert list(engine.analyse([], 4)) == []


def test_a_hint_names_the_winning_ply_and_the_chance_of_the_seat_to_move(engine):
    hint = compute_hint(about_to_win(2), engine, "net")
    assert (hint.plies, hint.searched[0].text) == ((WIN,), WIN)
    assert "win 100% of the games" in hint.says


@pytest.mark.parametrize(
    ("who", "sims", "seconds", "searches"),
    [("greedy", None, None, False), ("level:beginner", None, None, False), ("random", 2, None, True),
     ("random", None, 1e-9, True), ("net", None, None, True)],
)  # fmt: skip
def test_built_in_players_and_levels_report_a_search_only_if_they_have_a_budget(engine, who, sims, seconds, searches):
    game = about_to_win(1)
    move = engine.choose_move(PositionSnapshot.from_game(game), who, sims, seconds, varies=True)
    assert move.decision in game.legal_decisions()
    assert (move.findings is not None) == searches


def test_the_least_recently_used_net_is_unloaded(engine, loaded, monkeypatch):
    monkeypatch.setattr(engine_module, "CACHED_EVALUATORS_MAX", 2)
    snapshot = PositionSnapshot.from_game(about_to_win(1))
    for who in "abacab":
        engine.choose_move(snapshot, who, 1)
    assert loaded == list("abcb")


def test_playouts_count_the_wins_of_the_given_agent(engine):
    """Both legal moves land on a marker, and win."""
    walls = {"-3,-1": 2, "-2,0": 2, "-4,2": 2}
    game = position("hex8_2p", {"-4,0": "1", "3,1": "2"}, {"-3,0": 2, "-4,1": 2}, walls)
    game.advance()
    assert [engine.playout_win_rate(game, agent, "beginner", 2) for agent in (1, 2)] == [1, 0]


def test_a_varied_move_has_no_line(engine):
    game = position("hex8_2p", {"3,1": "2"}, {"1,0": 2}, hands=[1, 0])
    assert engine.choose_move(PositionSnapshot.from_game(game), "net", 2, varies=True).line == ()


def test_a_hint_covers_the_whole_turn(engine):
    game = position("hex8_2p", {"3,1": "2"}, {"1,0": 2}, hands=[1, 0])
    play(game, *compute_hint(game, engine, "net").plies)
    game.advance()
    assert game.outcome.winner == 1
