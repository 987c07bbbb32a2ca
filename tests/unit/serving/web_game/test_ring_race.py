"""The top difficulties leave a race to eliminate rings that they would lose."""

from dataclasses import replace
from math import inf

import numpy as np
import pytest

from benchmarks.web_game_matches import RunningGame, ServedContestant, run_concurrently
from ringrift_core.game import Game
from ringrift_core.game.notation import Position
from ringrift_core.players.factory import load_evaluator
from ringrift_core.serving.web_game.difficulty_ladder import LADDER
from ringrift_core.serving.web_game.request_schemas import WebCallerKind
from ringrift_core.serving.web_game.ring_race import list_race_exits
from ringrift_core.serving.web_game.tier_player import TierPlayer

OPENING = ["P -1,8 2", "M -1,8>-3,8", "P 2,8 1", "M 2,8>-1,8", "SP", "M -3,8>2,8"]
RING_TRADE = ["P 2,8 1", "M 2,8>-3,8", "SP", "M -3,8>2,8"]
ROUND = ["P -6,11 1", "M -6,11>-3,8", "P -3,8 1", "M -3,8>-6,11"]  # each player lands a new ring on the only marker


def build_race(plies, key="hexagonal_2p"):
    game = Game.start(key, swap=False)
    for ply in plies:
        game.play(ply)
        game.advance()
    return Position(game.board, game.row)


RACE = OPENING + RING_TRADE + ROUND * 16 + ROUND[:2]  # seat 1 is to move, and one ring behind


@pytest.mark.parametrize(("checked_replies", "rings"), [(0, 1), (LADDER[9].checked_replies, 3)])
def test_the_net_races_along_unless_its_turn_is_checked(checked_replies, rings):
    position = build_race(RACE)
    net = load_evaluator("expert-v3", Game.start("hexagonal_2p").config_key)
    player = TierPlayer(replace(LADDER[9], sims=16, checked_replies=checked_replies), net, inf)
    steps = ServedContestant(player, WebCallerKind.SERVER).choose(RunningGame(position, np.random.default_rng(1)))
    [decision] = run_concurrently([steps])
    assert position.board.decode(decision).number == rings


@pytest.mark.parametrize("plies", [RACE[:-2], RACE[: -len(ROUND) * 8]], ids=["the leader", "a short race"])
def test_other_positions_keep_the_choice_of_the_search(plies):
    position = build_race(plies)
    assert list_race_exits(position, position.legal_decisions()) == []


def test_a_leader_leaves_the_race_if_its_hand_will_run_out():
    opening = ["P 8,16 2", "M 8,16>8,14", "P 0,1 1", "M 0,1>0,0"]
    race_round = ["P 0,17 1", "M 0,17>0,1", "P 0,1 1", "M 0,1>0,17"]
    position = build_race(opening + race_round * 18, "square19_2p")  # seat 1 is to move, needs 54 rings, and holds 52
    assert list_race_exits(position, position.legal_decisions())
