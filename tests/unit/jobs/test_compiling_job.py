"""A job on a GPU compiles its nets once it has gone on for a while."""

import pytest
import torch

from ringrift_core.jobs.runtime import device_reporter
from ringrift_core.jobs.runtime.device_reporter import COMPILE_AFTER_S, COMPILE_EVERY_S, DeviceReporter
from ringrift_core.nn.autotune import compilation, result_cache
from ringrift_core.nn.autotune.inference_settings import make_evaluator, random_positions
from ringrift_core.nn.autotune.speed_measurement import TunedSettings
from ringrift_core.nn.net_evaluator import NetEvaluator
from ringrift_core.players.factory import NamedEvaluator
from tests.unit.nn.positions import random_net
from tests.unit.nn.timed_gpu import CARD, plug_in


class Job:
    """A job with a net on a device, and a clock."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, device: torch.device, *, deterministic: bool) -> None:
        self.now, self.reports, self.ends = 0.0, [], False
        monkeypatch.setattr(device_reporter, "monotonic", lambda: self.now)
        self.evaluator: NetEvaluator = make_evaluator(random_net("hex8_2p"), device, deterministic=deterministic)
        judge = NamedEvaluator("net", "0" * 64, self.evaluator, 64)
        self.stopped = DeviceReporter(lambda: self.ends, self.reports.append, [None, judge])

    def work(self, seconds: float) -> bool:
        self.evaluator.evaluate(random_positions(self.evaluator.net, 4))
        self.now += seconds
        return self.stopped()


@pytest.fixture(autouse=True)
def fast_when_compiled(tmp_path, monkeypatch):
    monkeypatch.setattr(result_cache, "cache_dir", lambda: tmp_path)
    plug_in(monkeypatch).compiled_gain = 1.4


def test_a_job_on_a_gpu_reports_it_once_and_compiles_after_a_while(monkeypatch):
    job = Job(monkeypatch, CARD, deterministic=False)
    assert not job.stopped()
    assert job.reports == []
    job.work(1.0)
    assert not job.evaluator.compiled
    job.work(COMPILE_AFTER_S)
    assert job.evaluator.compiled
    job.work(1.0)
    assert job.reports == [{"event": "device", "device": "GPU-timed"}]


def test_a_job_learns_later_what_another_one_has_measured(monkeypatch):
    plug_in(monkeypatch).compiled_gain = 1.0
    job = Job(monkeypatch, CARD, deterministic=False)
    job.work(COMPILE_AFTER_S)
    assert not job.evaluator.compiled
    monkeypatch.setattr(compilation, "load_or_measure", lambda *_, **__: TunedSettings("bf16", 256, 1.0, compiled=True))
    job.work(COMPILE_EVERY_S - 1)
    assert not job.evaluator.compiled
    job.work(1.0)
    assert job.evaluator.compiled


def test_a_job_that_is_to_end_compiles_nothing(monkeypatch):
    job = Job(monkeypatch, CARD, deterministic=False)
    job.ends = True
    assert job.work(2 * COMPILE_AFTER_S)
    assert not job.evaluator.compiled


@pytest.mark.parametrize("device", [CARD, torch.device("cpu")])
def test_deterministic_jobs_and_cpus_never_compile(monkeypatch, device):
    job = Job(monkeypatch, device, deterministic=True)
    job.work(2 * COMPILE_AFTER_S)
    assert not job.evaluator.compiled
    assert job.reports == [{"event": "device", "device": "cpu" if device.type == "cpu" else "GPU-timed"}]
