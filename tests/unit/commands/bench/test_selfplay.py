"""The selfplay benchmark, on a clock that advances only with evaluated positions."""

from types import SimpleNamespace

import torch

from ringrift_core.commands.bench import selfplay
from ringrift_core.nn.net_evaluator import NetEvaluator

SLOTS = 4


def test_rates_are_positions_per_second_and_shares_compare_them(monkeypatch):
    """A position takes 0.5 s in the evaluator and 0.25 s in the bare net."""
    clock = SimpleNamespace(now=100.0)

    class TimedEvaluator(NetEvaluator):
        def evaluate(self, positions):
            clock.now += 0.5 * len(positions)
            return super().evaluate(positions)

    class BareNet(torch.nn.Module):
        def freeze(self):
            return self.forward

        def forward(self, _inputs):
            clock.now += 0.25 * SLOTS

    monkeypatch.setattr(selfplay, "RECORDED_BATCHES", 1)
    monkeypatch.setattr(selfplay, "RECORD_EVERY", 2)
    monkeypatch.setattr(selfplay, "OPENING_MAX", 8)
    monkeypatch.setattr(selfplay, "perf_counter", lambda: clock.now)
    monkeypatch.setattr(selfplay, "deepcopy", lambda _net: BareNet())
    monkeypatch.setattr(
        selfplay, "make_evaluator", lambda net, _: TimedEvaluator(net, torch.device("cpu"), batch=SLOTS)
    )
    with torch.random.fork_rng(devices=[]):
        report = selfplay.bench_selfplay("hex8_2p", ["nano"], sims=2, seconds=8, runs=1, seed=1)

    (result,) = report["results"]
    assert (result["judged_per_s"], result["evaluate_per_s"], result["forward_per_s"]) == (2, 2, 4)
    assert (result["share_of_evaluate"], result["share_of_forward"]) == (1, 0.5)
    assert 0 <= result["cached_share"] < 1
    assert 1 <= result["distinct_per_decision"] <= 3, "the root and two simulations"
    assert 0 < result["decisions_per_s"] <= 2
    assert 2 <= result["legal_per_position"] <= 3 * 61 + 2, "at most three placements a cell, a skip and a swap"
    assert ["forward_per_s", "4.0"] in [line.split() for line in selfplay.format_selfplay_report(report).splitlines()]
