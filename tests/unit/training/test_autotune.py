"""Precision and threads of a run: what is allowed, timed, and chosen."""

from types import SimpleNamespace

import pytest
import torch

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune.speed_measurement import PRECISIONS, TunedSettings
from ringrift_core.nn.net import Net
from ringrift_core.training import autotune
from ringrift_core.training.autotune import (
    ThreadTuner,
    TrainingStepBenchmark,
    TuningOptions,
    benchmark_training,
    tune_training_settings,
)
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from tests.support.builders.training_shards import KEY, all_samples, shard

CPU = torch.device("cpu")
NEW = {"fp32": 100.0, "bf16": 190.0}  # samples/s on one thread of a processor with bf16 instructions
OLD = {"fp32": 100.0, "bf16": 9.0}  # and of one without
FOUR_CORES = {1: 1.0, 2: 1.8, 4: 2.9, 6: 2.8}  # speed by threads


@pytest.fixture
def steps() -> TrainingStepBenchmark:
    """Steps whose rows nobody needs."""
    return TrainingStepBenchmark(
        Net(ConfigKey.parse(KEY), "nano", version=2), CPU, 256, lambda _count: pytest.fail("these steps are not made")
    )


def machine(monkeypatch: pytest.MonkeyPatch, precisions: dict[str, float], threads: dict[int, float]) -> list[int]:
    """Steps as fast as on some machine; the numbers of threads that are timed."""
    timed = []

    def fake(self: TrainingStepBenchmark, precision: str, count: int, _rows: int, _best: float = 0.0) -> TunedSettings:
        timed.append(count)
        return TunedSettings(precision, self.batch, precisions[precision] * threads[count], count)

    monkeypatch.setattr(TrainingStepBenchmark, "time_steps", fake)
    return timed


@pytest.mark.parametrize(
    ("precisions", "asked", "chosen"),
    [(NEW, "auto", "bf16"), (OLD, "auto", "fp32"), (OLD, "bf16", "bf16"), (NEW, "fp32", "fp32")],
)
def test_the_faster_precision_is_taken_unless_one_is_asked_for(monkeypatch, steps, precisions, asked, chosen):
    machine(monkeypatch, precisions, FOUR_CORES)
    assert benchmark_training(steps, TuningOptions(asked, 1)).precision == chosen


@pytest.mark.parametrize(
    ("speeds", "allowed", "chosen"), [(OLD, "auto", "fp16"), (NEW, "auto", "bf16"), (OLD, "fp32", "fp32")]
)
def test_a_gpu_with_slow_bf16_trains_in_fp16(monkeypatch, steps, speeds, allowed, chosen):
    machine(monkeypatch, speeds | {"fp16": 200.0}, FOUR_CORES)
    on_gpu = TrainingStepBenchmark(steps.net, torch.device("cuda"), steps.batch, steps.sample)
    assert benchmark_training(on_gpu, TuningOptions(allowed, 1)).precision == chosen


@pytest.mark.parametrize(
    ("allowed", "speeds", "chosen"),
    [
        (1, FOUR_CORES, 1),
        (2, FOUR_CORES, 2),
        (6, FOUR_CORES, 4),
        (3, {1: 1.0, 2: 1.8, 3: 2.5}, 3),
        (8, {1: 1.0, 2: 0.1, 4: 0.1}, 1),  # the second core is busy with something else
    ],
)
def test_threads_are_added_while_that_makes_it_faster(monkeypatch, steps, allowed, speeds, chosen):
    timed = machine(monkeypatch, OLD, speeds)
    assert benchmark_training(steps, TuningOptions("auto", allowed)).threads == chosen
    assert max(timed) <= allowed


def test_where_there_is_no_choice_nothing_is_timed_or_written(tmp_path, steps):
    assert tune_training_settings(steps, TuningOptions("bf16", 1), tmp_path / "tuned.json") == TunedSettings(
        "bf16", 256, 0.0
    )
    assert list(tmp_path.iterdir()) == []


def test_real_steps_are_timed_and_leave_the_net_as_it_is(tmp_path):
    shard(tmp_path)
    rows, assembler = all_samples(tmp_path), BatchTensorBuilder(ConfigKey.parse(KEY), CPU)
    asked: list[int] = []

    def sample(count: int):
        asked.append(count)
        which = torch.arange(count).numpy()
        return assembler.build_tensors(rows.select(which), 0 * which)

    net = Net(ConfigKey.parse(KEY), "nano", version=2)
    before = [weight.clone() for weight in net.parameters()]
    choice = benchmark_training(TrainingStepBenchmark(net, CPU, 8, sample), TuningOptions("auto", 1))
    assert choice.precision in PRECISIONS
    assert choice.positions_per_s > 0
    assert set(asked) == {1, 8}
    assert all(map(torch.equal, before, net.parameters(), strict=True))


class Machine:
    """Makes steps whose time depends on the number of threads; `speeds` are steps per second, by threads."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, speeds: dict[int, float]) -> None:
        self.now_s, self.speeds, self.used = 0.0, speeds, [0]
        monkeypatch.setattr(autotune, "monotonic", lambda: self.now_s)
        monkeypatch.setattr(torch, "set_num_threads", self.used.append)

    def learn(self, threads: ThreadTuner, seconds: float) -> float:
        """Make steps for so long; the share of the time in which the fastest number of threads was used."""
        ends_s, best, best_s = (
            self.now_s + seconds,
            max(self.speeds, key=lambda it: self.speeds[it]),
            0.0,
        )
        while self.now_s < ends_s:
            step_s = 1 / self.speeds[self.used[-1]]
            best_s += step_s if self.used[-1] == best else 0.0
            self.now_s += step_s
            threads.after_step()
        return best_s / seconds


@pytest.mark.parametrize(
    ("begun", "speeds"),
    [
        (1, {1: 8.0, 2: 11.0}),  # the second core was busy when the way was measured
        (2, {1: 8.0, 2: 4.0}),  # it is busy now
        (1, {1: 3.0, 2: 5.0, 4: 8.0, 6: 9.5, 3: 7.0}),
        (4, {1: 3.0, 2: 2.0, 4: 1.0}),
    ],
)
def test_a_run_finds_the_fastest_number_of_threads_and_mostly_uses_it(monkeypatch, begun, speeds):
    machine = Machine(monkeypatch, speeds)
    assert machine.learn(ThreadTuner(begun, max(speeds)), 600.0) > 0.9


def test_a_short_run_spends_little_time_on_trying_slower_numbers_of_threads(monkeypatch):
    machine = Machine(monkeypatch, {1: 17.0, 2: 30.0, 4: 52.0})
    assert machine.learn(ThreadTuner(4, 4), 15.0) > 0.94


def test_a_run_follows_when_cores_become_busy_and_free_again(monkeypatch):
    machine = Machine(monkeypatch, {1: 8.0, 2: 11.0})
    threads = ThreadTuner(2, 2)
    machine.learn(threads, 300.0)
    for speeds in ({1: 8.0, 2: 3.0}, {1: 8.0, 2: 11.0}):
        machine.speeds = speeds
        assert machine.learn(threads, 300.0) > 0.7


def test_a_run_that_may_have_one_thread_keeps_what_it_began_with(monkeypatch):
    machine = Machine(monkeypatch, {1: 8.0})
    machine.learn(ThreadTuner(1, 1), 100.0)
    assert machine.used == [0, 1]


@pytest.mark.parametrize(("speed", "samples"), [(10.0, 16), (500.0, 100), (10_000.0, 256)])
def test_a_slow_net_is_timed_with_part_of_a_batch(monkeypatch, steps, speed, samples):
    sizes = []

    def time_steps(_steps, precision, _threads, rows):
        sizes.append(rows)
        return TunedSettings(precision, 256, speed)

    monkeypatch.setattr(TrainingStepBenchmark, "time_steps", time_steps)
    benchmark_training(steps, TuningOptions("fp32", 1))
    assert sizes == [16, samples]


@pytest.mark.parametrize(("allowed", "chosen"), [(("auto", 1), ("bf16", 1)), (("fp32", 2), ("fp32", 2))])
def test_a_choice_of_either_precision_or_threads_is_measured(tmp_path, monkeypatch, steps, allowed, chosen):
    machine(monkeypatch, NEW, FOUR_CORES)
    monkeypatch.setattr(autotune, "load_or_measure", lambda _key, _device, measure: measure())
    tuned = tune_training_settings(steps, TuningOptions(*allowed), tmp_path / "tuned.json")
    assert (tuned.precision, tuned.threads) == chosen


@pytest.mark.parametrize(("device", "expected"), [("cpu", [1, 8]), ("cuda", [8, "wait", 8, "wait", 8, "wait"])])
def test_steps_are_timed_after_a_warm_up_and_a_gpu_is_waited_for(monkeypatch, device, expected):
    events = []
    threads = []
    monkeypatch.setattr(autotune, "Trainer", lambda *_, **__: SimpleNamespace(step=lambda rows, _: events.append(rows)))
    monkeypatch.setattr(autotune, "measure_throughput", lambda once, *_, **__: once())
    monkeypatch.setattr(autotune.cuda_devices, "synchronize", lambda _: events.append("wait"))
    monkeypatch.setattr(torch, "set_num_threads", threads.append)
    TrainingStepBenchmark(None, torch.device(device), 256, lambda rows: (rows, None)).time_steps("fp32", 3, 8)
    assert (events, threads) == (expected, [3])
