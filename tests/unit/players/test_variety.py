"""Opponents of people vary their decisions, but only among nearly equal ones."""

import numpy as np
import pytest
from rich.console import Console

from ringrift_core.commands.play import make_agents
from ringrift_core.game import Game
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.play.engine import PlayEngine, PositionSnapshot
from ringrift_core.players import variety
from ringrift_core.players.names import EXPERT_V2, expert_net_path
from ringrift_core.players.variety import DecisionEstimate, allows_winning_reply, is_nearly_equal

NET_FILE = expert_net_path(ConfigKey("hex8", 2), EXPERT_V2)


@pytest.mark.parametrize(
    ("best_chance", "chance", "visits", "target", "expected"),
    [
        (0.5, 0.475, 20, 0.1, True),
        (0.5, 0.46, 100, 0.5, False),
        (0.5, 0.6, 5, 0.5, False),
        (0.5, 0.5, 12, 0.01, False),
        (1.0, 1.0, 100, 0.0, False),
        (1.0, 0.999, 100, 0.5, False),
        (0.01, 0.0, 100, 0.5, False),
    ],
)
def test_an_alternative_needs_a_similar_value_and_enough_support(best_chance, chance, visits, target, expected):
    best = DecisionEstimate(best_chance, visits=100, target=0.5)
    assert is_nearly_equal(DecisionEstimate(chance, visits, target), best) == expected


def test_a_long_search_keeps_alternatives_with_a_small_share_of_its_visits():
    best = DecisionEstimate(0.865, visits=756, target=0.8)
    assert is_nearly_equal(DecisionEstimate(0.858, visits=55, target=0.05), best)
    assert not is_nearly_equal(DecisionEstimate(0.846, visits=30, target=0.05), best)


def test_the_first_placement_differs_by_more_than_a_symmetry():
    game = Game.start("hex8_2p")
    computer, _ = make_agents(["expert:8", "human"], game.config_key, 1, Console(), input)
    placements = [game.board.decode(*game.ids_of(computer.choose(game))) for _ in range(20)]
    openings = {(game.board.symmetries[:, placement.cell].min(), placement.number) for placement in placements}
    assert len(openings) >= 10


def test_the_first_reply_varies_although_one_placement_is_clearly_best():
    game = Game.start("square8_2p", swap=False)
    for ply in ("P 3,5 1", "M 3,5>5,3", "NL", "NT"):
        game.play(ply)
    _, computer = make_agents(["human", "expert-v3:64"], game.config_key, 1, Console(), input)
    assert len({computer.choose(game) for _ in range(10)}) >= 4


def test_a_winning_reply_is_found_only_at_the_end_of_a_losing_turn():
    game = Game.start("square8_2p", swap=False)
    verdicts = []
    for turn in (["P 7,1 1", "M 7,1>6,0"], ["P 3,4 1", "M 3,4>3,5"]):
        state = game.row
        line = []
        for ply in turn:
            line += game.ids_of(ply)
            game.play(ply)
            verdicts.append(allows_winning_reply(game.board, state, line))
        game.advance()
    assert verdicts == [False, False, False, True]


@pytest.mark.parametrize(("who", "sims"), [("expert-v2", 24), ("level:advanced", None)])
def test_the_dashboard_varies_unless_the_alternative_loses_at_once(who, sims, monkeypatch):
    game = Game.start("hex8_2p")
    game.play("P 0,0 1")
    position = PositionSnapshot.from_game(game)
    engine = PlayEngine(np.random.default_rng(1))

    def draw_decisions() -> set[int]:
        return {engine.choose_move(position, who, sims, varies=True).decision for _ in range(3)}

    assert len(draw_decisions()) > 1
    monkeypatch.setattr(variety, "allows_winning_reply", lambda *_: True)
    assert draw_decisions() == {engine.choose_move(position, who, sims).decision}


@pytest.mark.parametrize(
    ("names", "varies"), [([f"{NET_FILE}:24"], True), (["expert-v2:24", "human"], True), (["expert-v2:24"], False)]
)
def test_in_the_terminal_frozen_players_vary_only_against_a_person(names, varies):
    game = Game.start("hex8_2p")
    game.play("P 0,0 1")
    computer, _ = make_agents(names, game.config_key, 1, Console(), input)
    plies = {computer.choose(game) for _ in range(4)}
    assert (len(plies) > 1) == varies


@pytest.mark.parametrize(
    ("opponent", "seed", "repeats"), [("human", None, False), ("human", 0, True), ("random", None, True)]
)
def test_without_a_seed_only_games_with_a_person_differ(opponent, seed, repeats):
    game = Game.start("hex8_2p")

    def draw_plies() -> list[str]:
        computer, _ = make_agents(["random", opponent], game.config_key, seed, Console(), input)
        return [computer.choose(game) for _ in range(5)]

    assert (draw_plies() == draw_plies()) == repeats
