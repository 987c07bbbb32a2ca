"""The searches that a move needs and the response to their results, with made-up results."""

import numpy as np
import pytest

from ringrift_core.game import Game
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.search.search_limit import FIRST_SIMS
from ringrift_core.serving.move_request import resolve_move_spec
from ringrift_core.serving.move_response import GROWTH_MAX, compute_move
from ringrift_core.serving.schemas import MoveRequest
from ringrift_core.serving.search_scheduler import SearchResult
from tests.support.builders.positions import play

GAME = "hex8_2p"


def respond(game, task="move", *, spent=lambda sims: sims, values=(0.25, 0.75), **fields):
    """Return the response and the budgets of its searches, of which FIRST_SIMS simulations take a second."""
    budgets = []
    spec = resolve_move_spec(MoveRequest(game=GAME, **fields), task, None, 100)
    steps = compute_move(game, spec, None, task, lambda: 100 + sum(budgets) / FIRST_SIMS)
    result = None
    while True:
        try:
            query = steps.send(result)
        except StopIteration as stop:
            return stop.value, budgets
        budgets.append(query.sims)
        ids = query.game.legal_decisions()
        branches = {ids[0]: RootBranch(5, [0.4, 0.6], [ids[0]]), ids[-1]: RootBranch(2, [0.1, 0.9], [ids[-1]])}
        result = SearchResult(ids, np.linspace(0.5, 0.1, len(ids)), list(values), ids[0], branches, spent(query.sims))


@pytest.mark.parametrize(("ms", "factors"), [(2500, [1]), (5000, [1, 4]), (30_000, [1, GROWTH_MAX, 29 - GROWTH_MAX])])
def test_a_timed_search_is_repeated_while_twice_as_many_simulations_fit(ms, factors):
    response, budgets = respond(Game.start(GAME), ms=ms)
    assert budgets == [factor * FIRST_SIMS for factor in factors]
    assert response.sims == budgets[-1]


def test_a_repeat_that_was_cut_short_does_not_replace_a_longer_search():
    response, _ = respond(Game.start(GAME), ms=5000, spent=lambda sims: sims if sims == FIRST_SIMS else 1)
    assert response.sims == FIRST_SIMS


@pytest.mark.parametrize(("values", "searches"), [((1, 0), 1), ((0.9, 0.1), 2)])
def test_a_proven_result_is_not_searched_again(values, searches):
    _, budgets = respond(Game.start(GAME), ms=5000, spent=lambda _sims: 1, values=values)
    assert len(budgets) == searches


def test_the_chosen_ply_comes_first_with_its_forced_plies_and_the_others_follow_by_visits():
    response, budgets = respond(play(Game.start(GAME), "P 0,0 1"), sims=7)
    assert budgets == [7]
    assert [(ply.visits, ply.chances) for ply in response.considered] == [(5, (0.4, 0.6)), (2, (0.1, 0.9)), (0, None)]
    assert (response.forced, response.to_move, response.end) == (("NL", "NT"), 2, None)
    assert all(ply.line == (ply.text, "NL", "NT") for ply in response.considered)
    assert len({ply.text for ply in response.considered}) == 3


@pytest.mark.parametrize(("task", "sims"), [("move", 0), ("analysis", 7)])
def test_a_forced_ply_is_searched_only_for_an_analysis(task, sims):
    response, budgets = respond(play(Game.start(GAME), "P 0,0 1", "M 0,0>1,0"), task, sims=7)
    assert (response.ply.text, response.chances, budgets) == ("NL", (0.25, 0.75), [sims])
