"""What affects the speed of nets, and how it is measured."""

import pytest
import torch

from ringrift_core.nn.autotune import speed_measurement
from ringrift_core.nn.autotune.speed_measurement import PASSES_MIN, describe_hardware, measure_throughput

CPU = torch.device("cpu")


def test_a_machine_is_its_processor_with_the_instructions_that_torch_uses(monkeypatch):
    monkeypatch.delenv("ONEDNN_MAX_CPU_ISA", raising=False)
    monkeypatch.delenv("DNNL_MAX_CPU_ISA", raising=False)
    known = {describe_hardware(CPU)}
    monkeypatch.setenv("ONEDNN_MAX_CPU_ISA", "AVX2")
    known.add(describe_hardware(CPU))
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: "DEFAULT")
    known.add(describe_hardware(CPU))
    monkeypatch.setattr(speed_measurement, "get_host_cpu_name", lambda: "znver9")
    known.add(describe_hardware(CPU))
    monkeypatch.setattr(speed_measurement, "get_host_cpu_features", lambda: {"avx512bf16": True})
    known.add(describe_hardware(CPU))
    monkeypatch.setattr(torch, "__version__", "9.0")
    known.add(describe_hardware(CPU))
    assert len(known) == 6


class Work:
    """Passes that take as long as they are given, by a clock of their own."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *seconds: float) -> None:
        self.now, self.passes, self._seconds = 0.0, 0, iter(seconds)
        monkeypatch.setattr(speed_measurement, "perf_counter", lambda: self.now)

    def __call__(self) -> None:
        self.passes += 1
        self.now += next(self._seconds)


@pytest.mark.parametrize("first_s", [0.01, 0.6, 90.0])
def test_the_first_pass_does_not_count_however_long_it_takes(monkeypatch, first_s):
    assert measure_throughput(Work(monkeypatch, first_s, *[0.0625] * PASSES_MIN), 100) == pytest.approx(1600)


def test_of_disturbed_passes_the_fastest_counts(monkeypatch):
    assert measure_throughput(Work(monkeypatch, 0.1, 0.3, 0.125, 0.2), 100) == 800


def test_long_passes_are_timed_once(monkeypatch):
    work = Work(monkeypatch, 9.0, 4.0)
    assert measure_throughput(work, 100) == 25
    assert work.passes == 2


def test_short_passes_are_repeated_because_anything_disturbs_them(monkeypatch):
    work = Work(monkeypatch, *[0.001] * 100)
    assert measure_throughput(work, 1) == pytest.approx(1000)
    assert work.passes > 10 * PASSES_MIN


def test_what_prepares_can_be_less_work(monkeypatch):
    work, prepared = Work(monkeypatch, *[0.2] * PASSES_MIN), []
    assert measure_throughput(work, 1, lambda: prepared.append(work.passes)) == pytest.approx(5)
    assert (prepared, work.passes) == ([0], PASSES_MIN)
