"""Opponents of people vary their opening, but only among nearly equal decisions."""

import numpy as np
import pytest
from rich.console import Console

from ringrift_core.commands.play import make_agents
from ringrift_core.game import Game, GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import array_layout as at
from ringrift_core.play.engine import PlayEngine, PositionSnapshot
from ringrift_core.players import variety
from ringrift_core.players.factory import build_player
from ringrift_core.players.names import EXPERT_V2, expert_net_path
from ringrift_core.players.variety import (
    DecisionEstimate,
    allows_winning_reply,
    compute_allowed_loss,
    select_candidates,
)

NET_FILE = expert_net_path(ConfigKey("hex8", 2), EXPERT_V2)


@pytest.mark.parametrize(
    ("best_chance", "chance", "visits", "target", "is_candidate"),
    [
        (0.5, 0.485, 8, 0.1, True),
        (0.5, 0.475, 100, 0.5, False),
        (0.5, 0.6, 5, 0.01, False),
        (0.865, 0.858, 55, 0.01, True),
        (1.0, 1.0, 100, 0.0, False),
        (1.0, 0.999, 100, 0.5, False),
        (0.01, 0.0, 100, 0.5, False),
    ],
)
def test_an_alternative_needs_a_similar_value_and_enough_support(best_chance, chance, visits, target, is_candidate):
    estimates = {7: DecisionEstimate(best_chance, visits=100, target=0.5), 8: DecisionEstimate(chance, visits, target)}
    assert select_candidates(estimates, 7, loss_max=0.01) == ([7, 8] if is_candidate else [7])


def test_the_candidates_are_few_and_share_one_allowance():
    def select(*chances: float) -> list[int]:
        estimates = {i: DecisionEstimate(chance, 20, 1 / (i + 1)) for i, chance in enumerate(chances)}
        return select_candidates(estimates, 0, loss_max=0.01)

    assert select(0.5, 0.482, 0.482, 0.495) == [0, 1, 3]
    assert select(*[0.5] * 6) == [0, 1, 2, 3]


@pytest.mark.parametrize(
    ("key", "turn", "varies"), [("hex8_4p", 2, True), ("hex8_4p", 18, False), ("hex8_2p", 22, False)]
)
def test_after_the_opening_a_player_with_variety_takes_the_best_decision(key, turn, varies):
    game = Game.start(key, swap=False)
    for ply in ("P 0,0 1", "M 0,0>0,2", "NL", "NT"):
        game.play(ply)
    states = np.stack([game.row] * 8)
    states[:, at.TURN] = turn
    batch = GameBatch(game.board, game.variant, states)
    varied, plain = (build_player("expert:32", game.config_key, np.random.default_rng(1)) for _ in range(2))
    varied.enable_variety()
    rows = np.arange(len(states))
    assert (varied.choose(batch, rows) != plain.choose(batch, rows)).any() == varies


def test_the_first_placement_is_one_ring_and_differs_by_more_than_a_symmetry():
    game = Game.start("hex8_2p")
    computer, _ = make_agents(["expert:8", "human"], game.config_key, 1, Console(), input)
    placements = [game.board.decode(*game.ids_of(computer.choose(game))) for _ in range(20)]
    assert {placement.number for placement in placements} == {1}
    assert len({game.board.symmetries[:, placement.cell].min() for placement in placements}) >= 6  # of 9


def test_more_players_have_smaller_allowances():
    def list_allowances(key: str) -> list[float]:
        game = Game.start(key, swap=False)
        allowances = []
        for ply in ("P 3,5 1", "M 3,5>5,3"):
            allowances.append(compute_allowed_loss(game.row))
            game.play(ply)
        game.advance()
        return [*allowances, compute_allowed_loss(game.row)]

    assert list_allowances("square8_2p") == [0.01, 0.01, 0.02]
    assert list_allowances("square8_3p") == [0.007] * 3
    assert list_allowances("square8_4p") == [0.005] * 3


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
