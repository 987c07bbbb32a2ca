"""A job on a GPU changes to a compiled net where that is faster, and shows signs of work meanwhile."""

import os
from threading import Event

import pytest
import torch

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune import compilation as torch_compile
from ringrift_core.nn.autotune.compilation import background_heartbeat, compile_if_faster
from ringrift_core.nn.autotune.inference_settings import make_evaluator, random_positions
from ringrift_core.nn.net import Net
from ringrift_core.nn.net_evaluator import NetEvaluator
from tests.unit.nn.positions import random_net
from tests.unit.nn.timed_gpu import CARD


def beat() -> None:
    """Nobody watches."""


@pytest.fixture
def evaluator(card, tuning_folder) -> NetEvaluator:
    return make_evaluator(random_net("hex8_2p"), CARD)


@pytest.mark.parametrize(("gain", "compiled"), [(1.4, True), (1.02, False), (0.5, False)])
def test_a_compiled_net_is_used_only_where_it_pays(card, evaluator, gain, compiled):
    card.compiled_gain = gain
    compile_if_faster(evaluator, beat)
    assert evaluator.compiled == compiled


def test_slow_cores_do_not_hide_the_gain(card, evaluator, monkeypatch):
    encode = NetEvaluator.encode

    def encode_slowly(self, positions):
        card.now_s += 1e-3 * len(positions)
        return encode(self, positions)

    monkeypatch.setattr(NetEvaluator, "encode", encode_slowly)
    card.compiled_gain = 1.4
    compile_if_faster(evaluator, beat)
    assert evaluator.compiled, "CUDA kernels encode their positions themselves"


def test_the_next_job_measures_nothing(card, evaluator):
    card.compiled_gain = 1.4
    compile_if_faster(evaluator, beat)
    card.compiled_gain = 0.5
    other = make_evaluator(random_net("hex8_2p"), CARD)
    compile_if_faster(other, beat)
    assert other.compiled


def test_a_compiler_that_ends_the_process_does_not_end_the_next_one(card, evaluator, monkeypatch):
    child = os.fork()
    if not child:
        monkeypatch.setattr(torch_compile, "benchmark_compiled", lambda *_: os._exit(0))
        compile_if_faster(evaluator, beat)
    os.waitpid(child, 0)
    monkeypatch.setattr(torch_compile, "benchmark_compiled", lambda *_: pytest.fail("it is tried again"))
    compile_if_faster(evaluator, beat)
    assert not evaluator.compiled


def test_signs_of_work_are_shown_for_a_limited_time(monkeypatch):
    monkeypatch.setattr(torch_compile, "HEARTBEAT_S", 0.01)
    monkeypatch.setattr(torch_compile, "HEARTBEATS_MAX", 3)
    beats, enough = [], Event()

    def show() -> None:
        beats.append(1)
        if len(beats) == 3:
            enough.set()

    with background_heartbeat(show):
        assert enough.wait(60)
        assert not Event().wait(0.1)
    assert len(beats) == 3


@pytest.mark.usefixtures("tuning_folder")
@pytest.mark.parametrize(("gain", "batch_s"), [(2, 0.5), (1.02, 1)])
def test_batches_take_the_compiled_time_until_the_gpu_is_released(card, monkeypatch, gain, batch_s):
    def time_batch():
        began = card.now_s
        evaluator.evaluate(random_positions(evaluator.net, 4))
        return round(card.now_s - began, 2)

    monkeypatch.setattr("gc.collect", lambda: 0)  # a real collection takes longer than this test
    torch.manual_seed(1)
    card.launch_s = 1
    card.compiled_gain = gain
    evaluator = NetEvaluator(Net(ConfigKey.parse("hex8_2p"), "1x8", 2), CARD, batch=4)
    compile_if_faster(evaluator, beat)
    assert time_batch() == batch_s
    evaluator.release_gpu_memory()
    assert time_batch() == 1
