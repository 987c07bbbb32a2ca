"""The selfplay benchmark, on a clock that advances only with evaluated positions."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import torch

from ringrift_core.commands.bench import selfplay
from ringrift_core.commands.bench.selfplay import SelfplayBenchOptions, bench_selfplay, create_benchmark_net
from ringrift_core.errors import InvalidArgumentError
from ringrift_core.nn.autotune.inference_settings import random_positions
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.selfplay.slots import timing
from tests.unit.selfplay.slots.test_runners import KEY, load_expert

SLOTS = 4
OPTIONS = SelfplayBenchOptions(sims=2, search_version=2, seconds=8)


@pytest.fixture(autouse=True)
def timed_nets(monkeypatch):
    """A position takes 0.5 s in the evaluator and 0.25 s in the net alone."""
    clock = SimpleNamespace(now=100.0)

    class TimedEvaluator(NetEvaluator):
        def evaluate(self, positions):
            clock.now += 0.5 * len(positions)
            return super().evaluate(positions)

        def get_device_net(self):
            return forward, None

    def forward(inputs, **_):
        clock.now += 0.25 * len(inputs.counts)

    monkeypatch.setattr(timing, "perf_counter", lambda: clock.now)
    monkeypatch.setattr(timing, "WARM_UP_TICKS", 0)
    monkeypatch.setattr(selfplay, "make_evaluator", lambda net, _: TimedEvaluator(net, batch=SLOTS))
    with torch.random.fork_rng(devices=[]):
        yield


def test_rates_are_positions_per_second_and_shares_compare_them():
    (result,) = bench_selfplay(["hex8_2p"], ["nano"], ["auto"], OPTIONS)
    assert (result.judged_per_s, result.evaluate_per_s, result.forward_per_s) == (2, 2, 4)
    assert (result.share_of_evaluate, result.share_of_forward) == (1, 0.5)
    assert (result.search_on, result.slots, result.forced_judged, result.forward_is_graph) == ("cores", SLOTS, 0, False)
    assert 0 < result.samples_per_s == result.decisions_per_s, "all searches are full"
    assert 2 <= result.legal_per_position <= 3 * 61 + 2, "at most three placements a cell, a skip and a swap"

    row = list(selfplay.format_selfplay_table(OPTIONS, iter([result])))[-1].split()
    assert (row[:5], row[6:]) == (["hex8_2p", "nano", "float32", "cores", "4"], ["2", "4", "50%", "2"])
    report = selfplay.build_selfplay_report(["hex8_2p"], OPTIONS, [result])
    assert (report["game"], report["sims"], report["results"][0]["judged_per_s"]) == ("hex8_2p", 2, 2)


def test_each_game_is_measured_with_each_size():
    options = replace(OPTIONS, seconds=1, slots=2)
    results = bench_selfplay(["hex8_2p", "hex8_4p"], ["1x8", "2x8"], ["cores"], options)
    assert [f"{result.game} {result.arch} {result.slots}" for result in results] == [
        "hex8_2p 1x8 2",
        "hex8_2p 2x8 2",
        "hex8_4p 1x8 2",
        "hex8_4p 2x8 2",
    ]


def test_the_cuda_way_is_refused_without_a_gpu(monkeypatch):
    monkeypatch.setattr(selfplay.cuda_devices, "gpu_count", lambda: 0)
    with pytest.raises(InvalidArgumentError, match="finds no GPU"):
        next(bench_selfplay(["hex8_2p"], ["nano"], ["cores", "cuda"], OPTIONS))


def test_a_larger_net_plays_like_the_bundled_one_and_has_no_empty_layer():
    net = create_benchmark_net(KEY, "5x40", seed=1)
    positions = random_positions(net, 4)
    assert (net.arch.name, all(parameter.any() for parameter in net.parameters())) == ("5x40", True)
    expected = load_expert().evaluate(positions).logits
    np.testing.assert_allclose(NetEvaluator(net).evaluate(positions).logits, expected, atol=0.1)
