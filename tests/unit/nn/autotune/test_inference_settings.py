"""Devices by name; how nets judge: measured once for each game and size."""

from pathlib import Path

import pytest
import torch

from ringrift_core.errors import StorageError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.autotune import inference_settings
from ringrift_core.nn.autotune.inference_settings import (
    CUDA_BATCHES,
    DETERMINISTIC,
    benchmark_inference,
    choose_device,
    get_tuned_settings,
    make_evaluator,
)
from ringrift_core.nn.autotune.speed_measurement import CPU_PRECISIONS, TunedSettings
from ringrift_core.nn.formats.checkpoint import load_checkpoint
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from tests.unit.nn.positions import random_net
from tests.unit.nn.timed_gpu import CARD

CPU = torch.device("cpu")


@pytest.fixture
def measured(tuning_folder: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The nets that were measured; the measurement itself is a fake."""
    asked: list[str] = []

    def fake(net: object, device: torch.device) -> TunedSettings:
        asked.append(str(net.key))  # type: ignore[attr-defined]
        return TunedSettings("fp32", 64, 100.0 * len(asked))

    monkeypatch.setattr(inference_settings, "benchmark_inference", fake)
    return asked


def test_it_is_measured_once_for_each_game_and_size(measured):
    net, other = random_net("hex8_2p"), random_net("hex8_3p")
    assert get_tuned_settings(net, CPU) == get_tuned_settings(net, CPU) == TunedSettings("fp32", 64, 100.0)
    assert get_tuned_settings(other, CPU).positions_per_s == 200
    assert get_tuned_settings(net, CPU).positions_per_s == 100
    assert measured == ["hex8_2p", "hex8_3p"]


def test_the_measurement_finds_a_choice_that_runs(tuning_folder, monkeypatch):
    monkeypatch.setattr(inference_settings, "CPU_BATCHES", (2, 4))
    choice = get_tuned_settings(random_net("hex8_2p"), CPU)
    assert choice.precision in CPU_PRECISIONS
    assert choice.batch in {2, 4}
    assert choice.positions_per_s > 0


@pytest.mark.parametrize(("is_fast", "precision"), [(True, "int8"), (False, "fp32")])
def test_a_disturbed_measurement_does_not_replace_fast_int8_by_fp32(monkeypatch, is_fast, precision):
    speeds = {"int8": 100.0, "fp32": 150.0, "bf16": 10.0}
    monkeypatch.setattr(inference_settings, "measure_throughput", lambda once, *_: speeds[once.func.__self__.precision])
    monkeypatch.setattr(inference_settings, "HAS_FAST_INT8", is_fast)
    assert benchmark_inference(random_net("hex8_2p"), CPU).precision == precision


def test_a_net_that_int8_would_change_too_much_runs_in_fp32(monkeypatch):
    monkeypatch.setattr(inference_settings, "get_tuned_settings", lambda *_: TunedSettings("int8", 64, 100.0))
    key = ConfigKey.parse("hex8_2p")
    net = load_checkpoint(expert_net_path(key, EXPERT_V1), key).net
    assert make_evaluator(net, CPU).dtype == torch.int8
    with torch.no_grad():  # two large channels that cancel each other leave the others no precision
        for block in net.blocks:
            block.first.bias[:2] = 1000
            block.second.weight[:, 1] = -block.second.weight[:, 0]
    evaluator = make_evaluator(net, CPU)
    assert (evaluator.dtype, evaluator.batch, evaluator.traffic.positions) == (torch.float32, 64, 0)


def test_deterministic_is_fixed_and_measures_nothing(measured):
    evaluator = make_evaluator(random_net("hex8_2p"), CPU, deterministic=True)
    assert (evaluator.dtype, evaluator.batch) == (torch.float32, DETERMINISTIC.batch)
    assert measured == []


@pytest.mark.parametrize("name", ["gpu", "", "cpu:x", "meta7"])
def test_a_device_that_does_not_exist_is_refused(name):
    with pytest.raises(StorageError):
        choose_device(name)


def test_devices_by_name():
    assert choose_device("cpu") == CPU
    assert choose_device("auto").type == ("cuda" if torch.cuda.is_available() else "cpu")


@pytest.mark.parametrize("load_s", [0.0, 0.6, 30.0])
def test_a_precision_whose_first_call_loads_kernels_is_not_slower_for_that(card, load_s):
    card.load_s = load_s
    assert benchmark_inference(random_net("hex8_2p"), CARD).precision == "bf16"


@pytest.mark.parametrize(
    ("launch_s", "position_s", "batch"),
    [
        (0.0, 1e-5, CUDA_BATCHES[0]),
        (3e-4, 1e-5, 1024),  # 2048 would be 1.5 % faster
        (1e-2, 1e-5, CUDA_BATCHES[-1]),
        (1e-1, 1.5e-3, 512),  # 1024 would take more than a second
    ],
)
def test_a_card_gets_the_smallest_batch_that_keeps_it_busy(card, launch_s, position_s, batch):
    card.launch_s, card.position_s[torch.bfloat16] = launch_s, position_s
    card.position_s[torch.float32] = 2 * position_s
    card.position_s[torch.float16] = position_s
    assert benchmark_inference(random_net("hex8_2p"), CARD).batch == batch


def test_a_job_on_a_card_uses_what_was_measured_there(card, tuning_folder, monkeypatch):
    net, device = random_net("hex8_2p"), choose_device("auto")
    assert device == CARD
    evaluator = make_evaluator(net, device)
    found = evaluator.evaluate(inference_settings.random_positions(net, 300))
    assert (evaluator.dtype, evaluator.computed_on, len(found.values)) == (torch.bfloat16, "GPU-timed", 300)
    monkeypatch.setattr(inference_settings, "benchmark_inference", lambda *_: pytest.fail("measured again"))
    assert make_evaluator(net, device).dtype == torch.bfloat16


@pytest.mark.parametrize(
    ("bf16_s", "fp16_s", "precision"),
    [(9e-5, 5e-6, "fp16"), (1.9e-5, 5e-6, "fp16"), (1.6e-5, 1.5e-5, "bf16"), (9e-5, 3e-5, "fp32")],
)
def test_fp16_is_chosen_and_cached_only_where_clearly_faster(card, tuning_folder, bf16_s, fp16_s, precision):
    card.position_s |= {torch.bfloat16: bf16_s, torch.float16: fp16_s}
    net = random_net("hex8_2p")
    assert make_evaluator(net, CARD).precision == precision
    took_s = card.now_s
    assert (get_tuned_settings(net, CARD).precision, card.now_s) == (precision, took_s)
