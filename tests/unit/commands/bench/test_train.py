"""The training benchmark, with a trainer whose steps only advance a virtual clock."""

from itertools import repeat
from types import SimpleNamespace

import pytest
import torch

from ringrift_core.commands.bench import train

BATCH = 10
CPU = torch.device("cpu")
BATCHES = [(None, SimpleNamespace(value=[0] * BATCH), None)]


@pytest.fixture
def machine(monkeypatch):
    """A step on one thread takes 0.25 s in fp32 and 2 s in bf16; more threads divide the time."""
    machine = SimpleNamespace(now=100.0, threads=1, slow_steps=0)

    def create_trainer(*_arguments, bf16=False, **_options):
        def step(_inputs, _targets, _starts):
            machine.now += (2 if bf16 else 0.25) / machine.threads
            machine.slow_steps += bf16
            return SimpleNamespace(total=0)

        return SimpleNamespace(step=step)

    monkeypatch.setattr(train, "Trainer", create_trainer)
    monkeypatch.setattr(train, "perf_counter", lambda: machine.now)
    monkeypatch.setattr(torch, "set_num_threads", lambda threads: setattr(machine, "threads", threads))
    return machine


def test_every_precision_and_thread_count_is_measured_but_slow_ones_only_once(machine):
    speeds = train.measure_all_combinations(None, CPU, BATCHES, threads_max=2, runs=3)
    rates = {(speed.precision, speed.threads): speed.samples_per_s for speed in speeds}
    assert rates == {("fp32", 1): 40, ("fp32", 2): 80, ("bf16", 1): 5, ("bf16", 2): 10}
    assert machine.slow_steps == 4, "one step to warm up and one turn, for each thread count"


def test_the_trainer_is_compared_with_a_bare_loop_that_really_trains(machine, monkeypatch):
    class OneWeight(torch.nn.Module):
        arch = SimpleNamespace(name="tiny")

        def __init__(self):
            super().__init__()
            self.weight = torch.nn.Parameter(torch.ones(()))

        def forward(self, _inputs, **_options):
            machine.now += 0.125
            return 3 * self.weight

    monkeypatch.setattr(train, "compute_losses", lambda outputs, *_, **_weights: SimpleNamespace(total=outputs))
    feed = SimpleNamespace(stream=SimpleNamespace(batch=BATCH), batches=lambda: repeat(BATCHES[0]))
    net = OneWeight()
    optimizer = SimpleNamespace(zero_grad=net.zero_grad, step=lambda: net.weight.data.sub_(net.weight.grad))
    monkeypatch.setattr(torch.optim, "AdamW", lambda *_, **_options: optimizer)  # a real one takes a second to import
    result = train.compare_with_bare_loop(net, CPU, feed, steps=2, runs=1)
    assert (result.trainer_per_s, result.bare_per_s, result.share) == (40, 80, 0.5)
    assert net.weight == 1 - 3 * (train.WARM_UP_STEPS + 4), "each step has a fresh gradient"


def test_the_report_compares_the_choice_of_a_job_with_the_fastest_options():
    speeds = [train.PrecisionThreadsSpeed(*mode) for mode in (("fp32", 1, 40), ("bf16", 1, 50), ("bf16", 2, 100))]
    result = {"arch": "nano", "trainer_per_s": 40, "bare_per_s": 80, "share": 0.5, "batch": BATCH, "training_per_s": 35}
    result |= train.tuning_report(speeds, speeds[0])
    text = train.format_train_report({"cpu": "cpu", "instructions": {}, "game": "hex8_2p", "results": [result]})
    assert "trainer 40 samples/s, bare loop 80" in text
    assert "whole training with that choice: 35 samples/s, bare step 40" in text
    assert "bf16, threads 2: 100" in text
    assert "0.400 of the fastest option and 0.800 of the faster precision" in text
