"""Matches in which both nets have the same time: the slower one searches less."""

import time

import numpy as np
import pytest
import torch

from ringrift_core.evaluation import equal_time
from ringrift_core.evaluation.equal_time import equal_sims, equal_time_match, is_weaker
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.player import RandomPlayer
from ringrift_core.players.roster import BATCH, NamedEvaluator, judge_of
from ringrift_core.players.search_player import SearchPlayer
from ringrift_core.search.evaluator import UniformEvaluator
from tests.unit.nn.positions import random_net

KEY = ConfigKey.parse("hex8_2p")


class SlowEvaluator(UniformEvaluator):
    """Takes a while for each position."""

    def evaluate(self, *asked, **named):
        time.sleep(0.005)
        return super().evaluate(*asked, **named)


def judge(name: str, evaluator: UniformEvaluator) -> NamedEvaluator:
    return NamedEvaluator(name, "0" * 64, evaluator, BATCH)


def test_the_slower_one_has_fewer_simulations():
    quick, slow = judge("quick", UniformEvaluator()), judge("slow", SlowEvaluator())
    first, second = equal_sims(KEY, slow, quick, 1, lambda: None)
    assert first < 48 < second == 64


@pytest.mark.parametrize(
    ("larger", "smaller", "sims"),
    [
        (torch.int8, torch.int8, 16),
        (torch.int8, torch.float32, 16),
        (torch.int8, torch.bfloat16, 16),
        (torch.float32, torch.int8, 8),
    ],
)
def test_a_larger_net_gains_nothing_if_the_other_has_a_slow_precision_by_mistake(monkeypatch, larger, smaller, sims):
    clock = [0.0]

    def choose(player, batch, rows):
        cost = {"nano": 1, "micro": 4}[player.name.partition(":")[0]]
        clock[0] += len(rows) * cost * (1 if player._evaluator.dtype == torch.int8 else 2)
        return RandomPlayer(np.random.default_rng(1)).choose(batch, rows)

    monkeypatch.setattr(SearchPlayer, "choose", choose)
    monkeypatch.setattr(equal_time, "perf_counter", lambda: clock[0])
    one = judge("micro", NetEvaluator(random_net("hex8_2p", "micro"), dtype=larger))
    other = judge("nano", NetEvaluator(random_net("hex8_2p"), dtype=smaller))
    assert equal_time_match(KEY, one, other, 2, 1, lambda: None).sims == (sims, 64)


@pytest.mark.parametrize(("one", "wanted"), [("random", True), ("heuristic", False)])
def test_a_net_is_weaker_only_if_it_clearly_loses_at_equal_simulations(one, wanted):
    assert is_weaker(KEY, judge_of(one, KEY), judge_of("heuristic", KEY), 1, lambda: None) is wanted


def test_a_net_wins_half_of_the_games_against_itself():
    one = judge("one", UniformEvaluator())
    calls = []
    result = equal_time_match(KEY, one, one, 100, 1, lambda: calls.append(1))
    assert result.share == pytest.approx(0.5, abs=0.2)
    assert min(result.sims) > 32
    assert np.sum(calls) > 40
