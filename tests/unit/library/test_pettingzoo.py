"""The PettingZoo environment."""

import pickle
import warnings

import numpy as np
import pytest

from ringrift import GameBatch, RulesError
from ringrift.pettingzoo import PLANES, env
from ringrift_core.game.config_key import CONFIG_KEYS

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):  # about its own example environments
    from pettingzoo.test import api_test, seed_test


@pytest.mark.parametrize("game", list(map(str, CONFIG_KEYS)))
def test_pettingzoos_own_tests_pass(game):
    api_test(env(game))
    seed_test(lambda: env(game))


@pytest.mark.parametrize("game", ["hex8_2p", "square8_4p"])
def test_observations_and_rewards_follow_the_agent_through_a_swap(game):
    environment, rng = pickle.loads(pickle.dumps(env(game))), np.random.default_rng(1)
    environment.reset()
    position, agent_in_seat = environment.unwrapped.game, {}
    while not position.over:
        agent_in_seat[position.player] = mover = environment.agent_selection
        for agent in environment.agents:
            planes, mask = environment.observe(agent).values()
            assert np.flatnonzero(mask).tolist() == (position.legal_decisions() if agent == mover else [])
            assert planes[..., PLANES.index("observer")].any() == (agent != mover)
        cells, values = GameBatch.of(position).observe()
        for cell, (x, y) in enumerate(np.array(position.board.cells) - np.min(position.board.cells)):
            assert planes[x, y, :-2].tolist() == [*cells[0, :, cell], *values[0]]
        environment.step(rng.choice(position.legal().get("SW") or position.legal_decisions()))
    assert agent_in_seat[1] == ("player_1" if game == "hex8_2p" else "player_0")
    assert environment.rewards[agent_in_seat[position.outcome.winner]] == 1
    assert sum(environment.rewards.values()) == pytest.approx(0)


def test_an_illegal_action_changes_nothing():
    environment = env(render_mode="ansi")
    environment.reset()
    before = environment.render()
    for action in (None, -1, environment.last()[0]["action_mask"].argmin()):
        with pytest.raises(RulesError):
            environment.step(action)
    assert environment.render() == before


def test_each_agent_collects_its_reward_and_a_reset_starts_over():
    environment = env("hex8_3p")
    environment.reset()
    first = environment.observe("player_0")
    assert environment.observation_space("player_0").contains(first)
    assert environment.action_space("player_0").n == len(first["action_mask"])
    assert environment.observe("player_1")["observation"][..., PLANES.index("observer")].max() == 1
    rng = np.random.default_rng(1)
    rewards = []
    for _ in environment.agent_iter():
        _, reward, is_over, _, _ = environment.last(observe=False)
        if is_over:
            rewards.append(reward)
        environment.step(None if is_over else rng.choice(environment.unwrapped.game.legal_decisions()))
    assert sorted(rewards) == [-0.5, -0.5, 1]
    environment.reset()
    assert np.array_equal(environment.observe("player_0")["observation"], first["observation"])
    assert list(environment.rewards.values()) == [0, 0, 0]


def test_the_human_render_mode_prints_the_board(capsys):
    environment = env(render_mode="human")
    environment.reset()
    assert capsys.readouterr().out == environment.unwrapped.game.text() + "\n"


def test_an_unknown_render_mode_is_refused():
    with pytest.raises(RulesError, match="unknown render mode"):
        env(render_mode="rgb_array")
