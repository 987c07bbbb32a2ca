"""Decisions that are made again: rounding does not make an honest player odd, another net does."""

import numpy as np
import torch

from ringrift_core.evaluation import second_look
from ringrift_core.evaluation.second_look import BlurredEvaluator, by_search
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.heuristic import HeuristicEvaluator
from ringrift_core.players.names import expert_net
from ringrift_core.players.search_player import SearchPlayer
from tests.unit.nn.positions import random_positions

KEY = ConfigKey.parse("hex8_2p")
SIMS = 64
POSITIONS = 600


def test_decisions_in_int8_are_not_odd_in_fp32(monkeypatch):
    net, batch = load_checkpoint(expert_net(KEY), KEY).net, GameBatch.start(str(KEY), POSITIONS)
    batch.play_random(np.arange(1, POSITIONS + 1) * 7919, 24)
    batch.advance()
    batch = batch.copy(np.flatnonzero(~batch.over))

    def made_by(evaluator, games):
        return SearchPlayer("net", evaluator, SIMS, np.random.default_rng(1)).choose(games, np.arange(len(games)))

    examine, few = by_search(NetEvaluator(net), SIMS), batch.copy(np.arange(30))
    assert examine(few, made_by(HeuristicEvaluator(), few)).mean() > 0.3
    made = made_by(NetEvaluator(net, dtype=torch.int8), batch)
    with monkeypatch.context() as patch:
        patch.setattr(second_look, "TRIES", 0)
        doubted = np.flatnonzero(examine(batch, made))
    assert len(doubted) >= 3, "a single search takes rounding for a lie"
    assert examine(batch.copy(doubted), made[doubted]).sum() <= len(doubted) / 2


def test_blurred_results_have_errors_like_those_of_int8():
    net, positions = load_checkpoint(expert_net(KEY), KEY).net, random_positions(str(KEY), 200, 30)
    exact = NetEvaluator(net)
    others = NetEvaluator(net, dtype=torch.int8), BlurredEvaluator(exact, np.random.default_rng(1))
    rounded, blurred = (np.std(it.evaluate(positions).values - exact.evaluate(positions).values) for it in others)
    assert 0.5 < rounded / blurred < 2
