"""The simulated GPU shows the faults that it is meant to find."""

import subprocess
import sys
from contextlib import ExitStack

import pynvml
import pytest
import torch

from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator, random_positions
from ringrift_core.nn.net_evaluator import NetEvaluator
from tests.fake_gpu import fake_torch
from tests.fake_gpu.cost_model import CONTEXT_BYTES, NETS, SEARCH_S, activation_bytes, process_bytes, time_shares
from tests.fake_gpu.count_nets import SIZES, count_net
from tests.fake_gpu.driver import FOLDER, Driver
from tests.fake_gpu.fake_cuda import STREAM_POOL
from tests.fake_gpu.nvml import SimulatedNvml
from tests.fake_gpu.simulated_gpu import UUID, SimulatedGpu
from tests.support.system.waiting import wait_until
from tests.unit.registry.nets import KEY, random_net

NAME = "NVIDIA GeForce RTX 3070"
CUDA = torch.device("cuda")
PROGRAM = f"""
from tests.fake_gpu.driver import Driver
gpu = Driver({UUID!r}, "test")
gpu.call("context")
while True:
"""
TRAIN = "gpu.launch(0.01, backward=True)"
SEARCH = "gpu.compute(0.02); gpu.launch(0.002); gpu.wait()"


@pytest.fixture
def gpu(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER, str(tmp_path))
    monkeypatch.setattr(fake_torch, "LOADING_S", 0.0)
    with SimulatedGpu(tmp_path, NAME) as gpu:
        yield gpu


@pytest.fixture
def cuda(gpu, monkeypatch):
    fake_torch.install([Driver(UUID, "test")], monkeypatch.setattr)


@pytest.fixture
def start(gpu):
    def start_loop(body):
        child = children.enter_context(subprocess.Popen([sys.executable, "-c", f"{PROGRAM} {body}"]))
        children.callback(child.kill)
        wait_until(lambda: child.pid in gpu.processes and gpu.processes[child.pid].finished, process=child)
        return child

    with ExitStack() as children:
        yield start_loop


def test_the_table_has_the_costs_of_the_shipped_nets():
    assert NETS.keys() == {(board, size) for board in SEARCH_S for size in SIZES}
    assert vars(count_net("hex8", "micro")) == pytest.approx(vars(NETS["hex8", "micro"]), rel=0.05)


@pytest.mark.parametrize("others", [0, 2])
def test_busy_processes_get_equal_shares(gpu, start, others):
    for _ in range(others):
        start("gpu.launch(0.03)")
    training = gpu.processes[start(TRAIN).pid]
    wait_until(lambda: len(training.steps) > 30)
    assert training.training_speed == pytest.approx(1 / (1 + others), abs=0.03)
    assert time_shares(NAME, "hex8", "huge", others, training=True)[0] == pytest.approx(1 / (1 + others), abs=0.03)


def test_each_process_has_a_core_of_its_own(gpu, start):
    for _ in range(5):
        start(SEARCH)
    started_at, busy_s = gpu.device.now, gpu.device.busy_s
    wait_until(lambda: gpu.device.now > started_at + 0.3)
    assert (gpu.device.busy_s - busy_s) / (gpu.device.now - started_at) == pytest.approx(5 * 2 / 22, abs=0.06)


@pytest.mark.parametrize("host_cpu", [False, True])
def test_real_cpu_time_is_charged_only_on_request(tmp_path, monkeypatch, host_cpu):
    monkeypatch.setenv(FOLDER, str(tmp_path))
    code = """import time, tests.fake_gpu.driver as driver
(gpu,) = driver.connect_visible("test")
before = gpu.clock()
end = time.process_time() + 0.2
while time.process_time() < end: pass
print(gpu.clock() - before)"""
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", UUID)
    with SimulatedGpu(tmp_path, NAME, host_cpu=host_cpu):
        assert (float(subprocess.check_output([sys.executable, "-c", code])) > 0.15) == host_cpu


def test_an_exclusive_gpu_has_one_context_until_its_process_is_killed(gpu, start, cuda):
    gpu.device.exclusive = True
    child, nvml = start(TRAIN), SimulatedNvml(gpu)
    nvml.nvmlInit()
    (handle,) = nvml.cards
    assert nvml.nvmlDeviceGetComputeMode(handle) == pynvml.NVML_COMPUTEMODE_EXCLUSIVE_PROCESS
    (process,) = nvml.nvmlDeviceGetComputeRunningProcesses(handle)
    assert (process.pid, process.usedGpuMemory) == (child.pid, CONTEXT_BYTES)
    wait_until(lambda: nvml.nvmlDeviceGetUtilizationRates(handle).gpu == 100)
    with pytest.raises(RuntimeError, match="busy or unavailable"):
        NetEvaluator(random_net(KEY), CUDA)
    child.kill()
    wait_until(lambda: nvml.nvmlDeviceGetMemoryInfo(handle).used == 0)
    NetEvaluator(random_net(KEY), CUDA)


def test_each_stream_of_the_pool_has_its_own_cache(gpu, cuda):
    positions, reserved = random_positions(random_net(KEY), 64), []
    for _ in range(STREAM_POOL + 2):
        with torch.cuda.stream(torch.cuda.Stream()):
            NetEvaluator(random_net(KEY), CUDA).evaluate(positions)
        reserved.append(torch.cuda.memory_reserved())
    assert reserved[-3:] == 3 * [STREAM_POOL * reserved[0]]
    assert reserved[0] >= activation_bytes("hex8", "nano", 64, "fp32")
    torch.cuda.empty_cache()
    assert gpu.device.memory_bytes - gpu.device.free_bytes == CONTEXT_BYTES


def test_an_evaluator_keeps_its_memory_over_40_nets(gpu, cuda):
    net = random_net(KEY)
    evaluator, positions, free = NetEvaluator(net, CUDA, torch.bfloat16), random_positions(net, 256), set()
    for _ in range(40):
        load_net_into_evaluator(evaluator, net)
        evaluator.evaluate(positions)
        free.add(gpu.device.free_bytes)
    assert (len(free), evaluator.computed_on) == (1, UUID)


def test_an_evaluator_halves_its_batch_on_a_full_gpu(gpu, cuda):
    gpu.device.memory_bytes = process_bytes("hex8", "nano", 100, "fp32")
    evaluator = NetEvaluator(random_net(KEY), CUDA)
    evaluator.evaluate(random_positions(evaluator.net, 256))
    assert evaluator.batch == 64
