"""The search benchmark, on a clock that advances only with evaluated positions."""

from types import SimpleNamespace

from ringrift_core.commands.bench import search
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.search.evaluator import UniformEvaluator


def test_rates_are_per_second_and_counts_per_decision(monkeypatch):
    clock = SimpleNamespace(now=100.0)

    def evaluate(positions):
        clock.now += 0.25 * len(positions)
        return UniformEvaluator().evaluate(positions)

    monkeypatch.setattr(search, "perf_counter", lambda: clock.now)
    evaluator = search.TimedEvaluator(SimpleNamespace(evaluate=evaluate))
    result = search.measure_search(ConfigKey("hex8", 2), evaluator, sims=3, slots=2, seed=1)
    assert (result.judged_per_decision, result.decisions_per_s, result.simulations_per_s) == (4, 1, 3)
    assert result.judge_share == 1
    assert 0 < result.batch_fill <= 1
