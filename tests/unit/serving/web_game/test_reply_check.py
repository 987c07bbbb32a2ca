"""The top difficulties do not end a turn that lets the next player win at once."""

from dataclasses import replace
from math import inf

import numpy as np
import pytest

from benchmarks.web_game_matches import RunningGame, ServedContestant, run_concurrently
from benchmarks.web_game_tricks import WALL, RulePlayer
from ringrift_core.game import Game
from ringrift_core.game.notation import Position, parse_simple_action_id
from ringrift_core.game.rules import array_layout as at
from ringrift_core.players.factory import load_evaluator
from ringrift_core.search.win_finder import can_win_this_turn
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from ringrift_core.serving.web_game.reply_check import ReplyCheck
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.tier_player import TierPlayer

# Seat 2 threatens to close the wall of its corner with a ring that then lands on a marker, and to claim the rest.
THREATS = {
    "square19_2p": "P 17,5 1; M 17,5>10,5; P 18,1 1; M 18,1>18,0",
    "square8_2p": "P 6,5 1; M 6,5>2,5; P 7,1 1; M 7,1>7,0",
}
FULL_EFFORT = 1 << 14


def build_threat(key, plies=None):
    game = Game.start(key, swap=False)
    for ply in (plies or THREATS[key]).split("; "):
        game.play(ply)
        game.advance()
    return RunningGame(Position(game.board, game.row), np.random.default_rng(1))


def build_player(key, deadline=inf, **changes):
    """A player that sees nothing by itself: it has no net, and its search hardly leaves the root."""
    return TierPlayer(
        replace(LADDER[9], sims=1, **changes), load_evaluator("random", Game.start(key).config_key), deadline
    )


def play_turn(contestant, game):
    position = game.position
    turn = position.fields[at.TURN]
    while position.fields[at.TURN] == turn and (legal := position.legal_decisions()):
        position.apply(legal[0] if len(legal) == 1 else run_concurrently([contestant.choose(game)])[0])


@pytest.mark.parametrize("caller", list(WebCallerKind))
@pytest.mark.parametrize("key", THREATS)
def test_a_wall_is_stopped_whatever_the_simulations(key, caller):
    game = build_threat(key)
    play_turn(ServedContestant(build_player(key), caller), game)
    position = game.position
    assert not can_win_this_turn(position.board, 2, position.state[None], FULL_EFFORT)[0]


def test_the_wall_rule_wins_without_the_check():
    game = build_threat("square19_2p")
    play_turn(ServedContestant(build_player("square19_2p", checked_replies=0), WebCallerKind.SERVER), game)
    play_turn(RulePlayer(WALL), game)
    assert game.position.fields[at.WINNER] == 2


def test_a_late_move_says_that_its_search_and_its_check_were_cut_short():
    position = build_threat("square19_2p").position
    legal = position.legal_decisions()
    steps = build_player("square19_2p", deadline=-inf).choose(
        position, legal, WebCallerKind.SANDBOX, np.random.default_rng(1)
    )
    (choice,) = run_concurrently([steps])
    assert (choice.decision in legal, choice.is_search_cut_short, choice.is_check_cut_short) == (True, True, True)


def test_the_effort_is_limited():
    position = build_threat("square19_2p").position

    def list_defences(solves_max):
        check = ReplyCheck(position, WebCallerKind.SERVER, solves_max, lambda: False)
        return check.list_safe(position.legal_decisions())

    assert (len(list_defences(10)), len(list_defences(LADDER[9].checked_replies))) == (0, 8)


def test_a_reply_that_starts_far_from_all_stacks_is_seen():
    # After the move, three rings on 17,18 wall themselves into that corner with a chain of captures.
    position = build_threat("square19_2p", "P 18,5 3; M 18,5>18,9; P 9,2 1").position
    check = ReplyCheck(position, WebCallerKind.SERVER, LADDER[9].checked_replies, lambda: False)
    assert not check.is_safe(parse_simple_action_id(position.board, "M 9,2>5,2"))
    assert any(map(check.is_safe, position.legal_decisions()))  # the check does not just reject everything


def test_a_decision_with_countless_endings_leaves_effort_for_the_defences():
    plies = (
        "P 11,17 3; M 11,17>11,13; P 0,1 1; M 0,1>0,0; P 18,1 3; M 18,1>0,1; P 17,18 1; M 17,18>18,18; "
        "P 0,1 1; M 0,1>17,18; P 18,17 1; M 18,17>18,1"
    )
    position = build_threat("square19_2p", plies).position
    check = ReplyCheck(position, WebCallerKind.SERVER, LADDER[9].checked_replies, lambda: False)
    assert not check.is_safe(parse_simple_action_id(position.board, "P 1,0 3"))
    assert check.list_safe([parse_simple_action_id(position.board, "P 18,18 1")])
