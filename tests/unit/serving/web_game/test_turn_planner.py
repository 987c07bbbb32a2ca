"""The top difficulties choose turns that an online game lets them finish."""

from dataclasses import replace

import numpy as np
import pytest

from benchmarks.web_game_matches import RunningGame, ServedContestant, list_winning_decisions, run_concurrently
from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.game.rules import array_layout as at
from ringrift_core.search.principal_variation import RootBranch
from ringrift_core.serving.evaluator_cache import EvaluatorCache
from ringrift_core.serving.search_scheduler import SearchQuery, SearchResult
from ringrift_core.serving.web_game import turn_planner
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.safe_moves import list_accepted_moves
from ringrift_core.serving.web_game.tier_player import TierPlayer
from ringrift_core.serving.web_game.turn_planner import LATE_SEARCHES_MAX, SEARCHES_MAX, TurnPlanner
from tests.support.builders import positions

# Games of square8_2p. In each, the best turn by our rules cannot be played online.
TRAPS = {
    "forced capture": "P 3,5 1; M 3,5>5,3; NL; NT; P 0,1 1; M 0,1>7,1; C 7,1*5,3>3,5; NL; NT; P 0,0 1; M 0,0>7,0; "
    "NL; NT; P 0,3 1; M 0,3>0,0; NL; NT; P 1,0 3; M 1,0>1,5; SC; NL; ST",
    "forced claim": "P 6,2 2; M 6,2>4,2; NL; NT; P 7,6 3; M 7,6>0,6; C 0,6*4,2>6,0; K 6,0*4,2>0,6; NL; NT; "
    "P 7,0 3; M 7,0>0,7; C 0,7*0,6>0,4; NL; NT; P 7,1 3",
    "order of claims": "P 3,4 3; M 3,4>6,4; NL; NT; P 1,7 3; M 1,7>1,1; NL; NT; P 1,0 3; M 1,0>6,5; C 6,5*6,4>6,1",
}


@pytest.fixture(scope="module")
def player():
    net = EvaluatorCache("cpu").get(Game.start("square8_2p").config_key, "expert-v3")
    return TierPlayer(replace(LADDER[9], sims=32), net, 1e18)


def build_position(plies):
    game = Game.start("square8_2p", swap=False)
    for ply in plies.split("; "):
        game.play(ply)
    return Position(game.board, game.row)


def choose_online(player, position):
    accepted = list_accepted_moves(position, WebCallerKind.SERVER)
    return player.choose(position, accepted, WebCallerKind.SERVER, np.random.default_rng(1))


def play_turn_online(player, position):
    seat = position.fields[at.PLAYER]
    computer = ServedContestant(player, WebCallerKind.SERVER)
    game = RunningGame(position, np.random.default_rng(1))
    while position.fields[at.PLAYER] == seat and not position.fields[at.REASON]:
        (decision,) = run_concurrently([computer.choose(game)])
        position.apply(decision)


def test_a_win_that_needs_a_skipped_capture_is_replaced_by_a_playable_one(player):
    position = build_position(TRAPS["forced capture"])
    play_turn_online(player, position)
    assert position.fields[at.WINNER] == 2


@pytest.mark.parametrize("trap", ["forced claim", "order of claims"])
def test_the_claims_that_the_game_makes_do_not_give_the_opponent_a_win(player, trap):
    position = build_position(TRAPS[trap])
    play_turn_online(player, position)
    assert not position.fields[at.REASON]
    assert not list_winning_decisions(position)


def record_queries(steps, queries, has_slots=True):
    """Pass on the searches of a generator. Without slots, those after the main search expire unless they can wait."""
    result = None
    try:
        while True:
            query = steps.send(result)
            queries.append(query)
            has_expired = not has_slots and len(queries) > 2 and query.until < float("inf")
            result = None if has_expired else (yield query)
    except StopIteration as stop:
        return stop.value


def test_a_playable_turn_costs_no_further_search(player):
    queries = []
    position = build_position("P 3,4 3; M 3,4>6,4; NL; NT")
    position.state[at.TURN] = 100  # past the opening, in which variety may draw a turn that was hardly searched
    run_concurrently([record_queries(choose_online(player, position), queries)])
    assert [query.sims for query in queries] == [0, player.tier.sims]


@pytest.mark.parametrize(("deadline", "has_slots"), [(0, True), (1e18, False)])
def test_a_busy_server_still_returns_an_accepted_move(player, deadline, has_slots):
    position = build_position(TRAPS["forced capture"])
    queries = []
    steps = choose_online(replace(player, deadline=deadline), position)
    (choice,) = run_concurrently([record_queries(steps, queries, has_slots)])
    assert choice.decision in list_accepted_moves(position, WebCallerKind.SERVER)
    assert len(queries) > 2


def test_few_alternatives_are_tried_after_the_deadline(player, monkeypatch):
    monkeypatch.setattr(TurnPlanner, "_is_below_expectation", lambda *_: True)
    queries = []
    steps = choose_online(replace(player, deadline=0), build_position(TRAPS["forced capture"]))
    run_concurrently([record_queries(steps, queries)])
    assert LATE_SEARCHES_MAX < len(queries) < SEARCHES_MAX / 2


LINE_MOVE = "M 0,0>0,1"
QUIET_MOVE = "M 7,5>7,4"


def plan_a_line(worst_chance, quiet_chance):
    """The search expects 80 % from a line, but only `worst_chance` remains if the game pays with the stack on 7,5.

    Return the planned ply, its win chance, and the budgets of the further searches.
    """
    markers = dict.fromkeys(["1,0", "2,0", "3,0"], 1)
    game = positions.position("square8_2p", {"0,0": "1", "7,5": "1", "5,7": "2"}, markers, hands=[9, 0])
    game.play("SP")
    plies = {game.ids_of(ply)[0]: ply for ply in (LINE_MOVE, QUIET_MOVE)}
    line, quiet = plies

    def result(decision, chance):
        values = [chance, 1 - chance]
        return SearchResult([decision], np.ones(1), values, decision, {decision: RootBranch(1, values, [decision])}, 1)

    steps = TurnPlanner(SearchQuery(game, None, 1000, 1e18, dict.fromkeys(plies, 0.0))).revise(result(line, 0.8))
    budgets = []
    response = None
    while True:
        try:
            query = steps.send(response)
        except StopIteration as stop:
            return plies[stop.value.decision], stop.value.chances[0], budgets
        assert len(query.game.legal_decisions()) > 1
        budgets.append(query.sims)
        ending_chance = 0.8 if "7,5" in query.game.state()["s"] else worst_chance
        response = result(quiet, quiet_chance if query.root_logits else ending_chance)


@pytest.mark.parametrize(
    ("worst", "quiet", "ply", "chance", "alternatives"),
    [(0.78, 0.79, LINE_MOVE, 0.78, []), (0.76, 0.79, QUIET_MOVE, 0.79, [500]), (0.5, 0.4, LINE_MOVE, 0.5, [500])],
)
def test_a_line_is_worth_its_worst_payment_and_a_clear_loss_starts_another_search(
    worst, quiet, ply, chance, alternatives
):
    assert plan_a_line(worst, quiet) == (ply, chance, [turn_planner.CONTINUATION_SIMS] * 2 + alternatives)


def test_no_alternative_is_tried_once_the_searches_of_a_request_are_used_up(monkeypatch):
    monkeypatch.setattr(turn_planner, "SEARCHES_MAX", 2)
    assert plan_a_line(0.1, 0.79)[0] == LINE_MOVE
