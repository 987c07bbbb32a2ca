"""Public objects copy and pickle with their state, and a copy is independent."""

import copy
import pickle

import numpy as np
import pytest

import ringrift
from ringrift.pettingzoo import RingRiftEnv, env
from ringrift_core.game.rules import jit

GAME = "hex8_2p"


def through_pickle(value):
    return pickle.loads(pickle.dumps(value))


every_way = pytest.mark.parametrize("clone", [copy.copy, copy.deepcopy, through_pickle])


@every_way
def test_a_game_goes_on_in_its_copy_after_every_decision(clone):
    rng = np.random.default_rng(1)
    game = ringrift.Game.start(GAME)
    while not game.over:
        before = game.hash(), game.decisions
        other = clone(game)
        other.decide(int(rng.choice(other.legal_decisions())))
        assert (game.hash(), game.decisions) == before
        game = other
    assert game.board is ringrift.Board.of("hex8")
    assert ringrift.Game.from_json(game.to_json("copied")).outcome == game.outcome
    game.undo()
    assert not game.over


@every_way
def test_a_batch_and_its_copy_move_separately(clone):
    batch = ringrift.GameBatch.start(GAME, 2)
    batch.apply([0, 1])
    other = clone(batch)
    assert np.array_equal(other.states, batch.states)
    legal = other.legal()
    other.apply(legal.ids[legal.offsets[:-1]])
    assert np.array_equal(batch.legal().ids, legal.ids)
    assert not np.array_equal(other.states, batch.states)


@every_way
@pytest.mark.parametrize("create", [env, RingRiftEnv])
def test_an_environment_is_copied_in_the_middle_of_a_game(clone, create):
    original = clone(create(GAME))
    original.reset()
    original.step(0)
    before = copy.deepcopy(original.last())
    other = clone(original)
    np.testing.assert_equal(other.last(), before)
    while not other.terminations[other.agent_selection]:
        other.step(other.game.legal_decisions()[0])
    np.testing.assert_equal(original.last(), before)


@pytest.mark.parametrize("clone", [copy.deepcopy, through_pickle])
@pytest.mark.parametrize(
    "name", ["random", "heuristic", "heuristic:8", "expert:8", "expert:8:search=1", "level:beginner"]
)
def test_a_copied_player_makes_the_same_choices(clone, name):
    game = ringrift.Game.start(GAME)
    player = ringrift.load_player(name, GAME, seed=1)
    game.decide(ringrift.choose_action(player, game))
    other = clone(player)
    for _ in range(8):
        action = ringrift.choose_action(player, game)
        assert ringrift.choose_action(other, game) == action
        game.decide(action)
    for kernel, entry in jit.ENTRIES.items():
        assert set(entry.compiled.signatures) <= {entry.arguments}, f"the copy has compiled {kernel} again"
