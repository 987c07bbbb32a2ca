"""Matches in which both nets have the same time: the slower one searches less."""

import time

import numpy as np
import pytest

from ringrift_core.evaluation.equal_time import equal_sims, equal_time_match, is_weaker
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.players.roster import BATCH, NamedEvaluator, judge_of
from ringrift_core.search.evaluator import UniformEvaluator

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
