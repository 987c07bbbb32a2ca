"""A job checks the CUDA kernels, times both ways and takes the faster. The CPU stands in for the GPU."""

from types import SimpleNamespace

import pytest
import torch

from ringrift_core.cuda import kernel_call
from ringrift_core.errors import CudaError
from ringrift_core.fallback_reports import reporting_fallbacks
from ringrift_core.game.config_key import CONFIG_KEYS, ConfigKey
from ringrift_core.nn.autotune import result_cache
from ringrift_core.nn.backends import cuda_devices
from ringrift_core.players.heuristic_scoring import HeuristicEvaluator
from ringrift_core.search.settings import selfplay_search_settings
from ringrift_core.selfplay.game_loop import SelfplaySettings
from ringrift_core.selfplay.slots import cuda_check, net_batches, placement
from ringrift_core.selfplay.slots.cuda_check import check_cuda_kernels
from ringrift_core.selfplay.slots.kernels import game_arrays as ga
from ringrift_core.selfplay.slots.placement import SearchResources, choose_runner, count_cuda_slots
from tests.unit.selfplay.slots.test_runners import CPU, KEY, load_expert

SETTINGS = SelfplaySettings(sims=64, search=selfplay_search_settings(2, 64))
RTX_3060 = SimpleNamespace(multi_processor_count=28)
RESOURCES = SearchResources(threads=2, slots_max=16)


@pytest.fixture(autouse=True)
def small_gpu(monkeypatch, tmp_path):
    monkeypatch.setattr(torch.cuda, "get_device_properties", lambda _device: RTX_3060)
    monkeypatch.setattr(torch.cuda, "mem_get_info", lambda _device: (11 << 30, 12 << 30))
    monkeypatch.setattr(cuda_devices, "gpu_uuid", lambda _device: "GPU-1")
    monkeypatch.setattr(result_cache, "cache_dir", lambda: tmp_path)
    monkeypatch.setattr(cuda_check, "GAMES", 16)


def plant_fault(monkeypatch, entry_name, spoil):
    """Let `spoil` change the arguments of an entry after each launch."""
    launch = kernel_call.KernelCall.launch

    def launch_and_spoil(call, count):
        launch(call, count)
        if call._entry.__name__ == entry_name:
            spoil(*call._tensors)

    monkeypatch.setattr(kernel_call.KernelCall, "launch", launch_and_spoil)


def test_correct_kernels_pass_the_check():
    check_cuda_kernels(KEY, load_expert(), SETTINGS)


@pytest.mark.parametrize(
    ("entry_name", "spoil", "message"),
    [
        (net_batches.observe_states.__name__, lambda *tensors: tensors[-2].zero_(), "searches agree"),
        (net_batches.read_net_outputs.__name__, lambda *tensors: tensors[-2].neg_(), "searches agree"),
        (net_batches.read_net_outputs.__name__, lambda *tensors: tensors[-2].fill_(torch.nan), "not finite"),
        ("advance_puct_games", lambda _slots, _board, games, *_: games.header[:, ga.NUMBER].add_(1), "random games"),
    ],
    ids=["inputs", "logits", "not finite", "games"],
)
def test_faulty_kernels_fail_the_check(monkeypatch, entry_name, spoil, message):
    plant_fault(monkeypatch, entry_name, spoil)
    with pytest.raises(CudaError, match=message):
        check_cuda_kernels(KEY, load_expert(), SETTINGS)


@pytest.mark.parametrize(("rates", "device"), [((2e6, 1e5), "cuda"), ((1e5, 2e5), "cores")])
def test_the_faster_way_is_taken_and_timed_only_once(monkeypatch, caplog, rates, device):
    remaining = list(rates)
    monkeypatch.setattr(placement, "check_cuda_kernels", lambda *_: None)
    monkeypatch.setattr(placement, "_time_runner", lambda *_: remaining.pop(0))
    for _ in range(2):
        runner = choose_runner(KEY, [load_expert()], SETTINGS, RESOURCES)
        assert (runner.DEVICE, len(runner.status)) == (device, 16)
    assert not caplog.messages


def test_a_failed_check_is_reported_by_this_job_and_the_next_and_both_use_the_cores(monkeypatch):
    checks = []

    def fail(*_):
        checks.append(1)
        raise CudaError("planted")

    monkeypatch.setattr(placement, "check_cuda_kernels", fail)
    reports = []
    with reporting_fallbacks(reports.append):
        runners = [choose_runner(KEY, [load_expert()], SETTINGS, RESOURCES) for _ in range(2)]
    assert [runner.DEVICE for runner in runners] == ["cores", "cores"]
    assert [report["fallback"] for report in reports] == ["NoCudaKernels"] * 2
    assert "planted" in reports[0]["warning"]
    assert checks == [1], "kernels that may end the process are not tried by every job"


def test_an_opponent_without_a_net_needs_the_cores():
    assert choose_runner(KEY, [load_expert(), HeuristicEvaluator()], SETTINGS, RESOURCES).DEVICE == "cores"


@pytest.mark.parametrize("key", CONFIG_KEYS, ids=str)
def test_half_of_a_card_of_12_gb_holds_many_games_of_every_kind(key):
    slots = count_cuda_slots(key, SETTINGS, CPU, SearchResources(4))
    assert slots >= 24 * RTX_3060.multi_processor_count
    assert slots * placement.count_slot_bytes(key, SETTINGS) < 6 << 30


def test_a_search_that_fits_no_memory_is_refused(monkeypatch):
    monkeypatch.setattr(torch.cuda, "mem_get_info", lambda _device: (1 << 20, 12 << 30))
    with pytest.raises(CudaError, match="the 1 MiB of free"):
        count_cuda_slots(ConfigKey.parse("hexagonal_4p"), SETTINGS, CPU, SearchResources(4))
