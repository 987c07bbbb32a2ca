"""Decisions of a net that are made again: rounding does not make an honest player odd, another player does."""

import numpy as np
import torch

from benchmarks.audited_players import evaluator_in
from ringrift_core.audit.match_moves import make_search_checker
from ringrift_core.game import GameBatch
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.jobs import verification
from ringrift_core.jobs.verification import make_decision_checker
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.settings import default_settings

KEY = ConfigKey.parse("hex8_2p")
SIMS = 64
CLOSE = [97, 105, 255, 270, 469]  # of `positions`: rounding decides between their best decisions


def positions(count: int) -> GameBatch:
    batch = GameBatch.start(str(KEY), count)
    batch.play_random(np.arange(1, count + 1) * 7919, 24)
    batch.advance()
    return batch.copy(np.flatnonzero(~batch.over))


def made_by(evaluator, batch: GameBatch, version: int = 1):
    return SearchPlayer("net", evaluator, SIMS, np.random.default_rng(1), default_settings(version)).choose(
        batch, np.arange(len(batch))
    )


def test_decisions_in_int8_are_not_odd():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(600)
    made = made_by(NetEvaluator(net, dtype=torch.int8), batch)
    doubted = np.flatnonzero(make_search_checker(NetEvaluator(net), SIMS, 1)(batch, made))
    assert len(doubted) >= 2, "fp32 alone takes rounding for a lie"
    assert not make_decision_checker(net, SIMS, 1)(batch.copy(doubted), made[doubted]).any()


def test_close_decisions_that_a_gpu_rounds_the_other_way_are_not_odd(monkeypatch):
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(600).copy(CLOSE)
    made = made_by(evaluator_in("limit", net), batch)
    odd = make_decision_checker(net, SIMS, 1)(batch, made).sum()
    monkeypatch.setattr(verification, "NOISY_SEARCHES", 0)
    assert odd < make_decision_checker(net, SIMS, 1)(batch, made).sum()


def test_decisions_of_another_player_are_odd():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(30)
    assert make_decision_checker(net, SIMS, 1)(batch, made_by(HeuristicEvaluator(), batch)).mean() > 0.3


def test_search_2_accepts_the_rounding_of_a_gpu_but_not_the_decisions_of_search_1():
    net, batch = load_checkpoint(expert_net_path(KEY, EXPERT_V1), KEY).net, positions(100)
    examine = make_decision_checker(net, SIMS, 2)
    assert examine(batch, made_by(evaluator_in("bf16", net), batch, 2)).sum() <= 1
    assert examine(batch, made_by(NetEvaluator(net, dtype=torch.int8), batch, 1)).sum() >= 3
