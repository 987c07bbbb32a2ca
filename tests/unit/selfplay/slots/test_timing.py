"""The timing of selfplay and of its net alone. The CPU stands in for the GPU."""

from types import SimpleNamespace

import pytest
import torch

from ringrift_core.commands.bench.selfplay import SelfplayBenchOptions, measure_selfplay
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.selfplay.slots import cuda_check, net_batches, timing
from tests.unit.selfplay.slots.test_runners import CPU, load_expert


def test_a_rate_includes_queued_work_but_not_the_first_call(monkeypatch):
    spent_s = [100.0]
    queued_s = []
    loading_s = [60.0]

    def launch():
        spent_s.append(0.25)
        queued_s.append(loading_s.pop() if loading_s else 0.75)

    def synchronize(_device):
        spent_s.extend(queued_s)
        queued_s.clear()

    monkeypatch.setattr(timing, "perf_counter", lambda: sum(spent_s))
    monkeypatch.setattr(cuda_devices, "synchronize", synchronize)
    assert timing.NetPass(launch, 64, CPU).measure(2.0) == 64


def test_the_graph_pass_computes_as_many_real_positions_as_it_counts(monkeypatch):
    monkeypatch.setattr(net_batches, "ACTIVATIONS_MAX", 1 << 15)
    monkeypatch.setattr(timing, "GRAPH_POSITIONS", 3)
    evaluator = load_expert()
    net_pass = timing.prepare_graph_pass(evaluator)
    batches = []
    with evaluator.net.stem.register_forward_pre_hook(lambda _stem, inputs: batches.append(inputs[0])):
        net_pass.run()
    assert sum(map(len, batches)) == net_pass.positions
    assert len(batches[0]) > len(batches[0].unique(dim=0)) == 3


@pytest.mark.parametrize("search_on", ["cuda", "cores"])
def test_the_benchmark_takes_the_way_that_it_is_told(monkeypatch, search_on):
    monkeypatch.setattr(torch.cuda, "get_device_properties", lambda _device: SimpleNamespace(multi_processor_count=1))
    monkeypatch.setattr(torch.cuda, "mem_get_info", lambda _device: (1 << 30, 1 << 30))
    monkeypatch.setattr(cuda_check, "GAMES", 4)
    evaluator = load_expert()
    evaluator.batch = 8
    options = SelfplayBenchOptions(sims=4, search_version=2, seconds=0, threads=2, slots=4)
    result = measure_selfplay(evaluator, search_on, options)
    assert (result.search_on, result.slots) == (search_on, 4)
    assert result.distinct_per_decision > 0
    assert (result.to_device_bytes_per_position == 0) == (search_on == "cuda")
