"""The simulated GPU shows the faults that it is meant to find."""

import subprocess
import sys

import pytest
import torch

from ringrift_core.game.board_types import SHAPES
from ringrift_core.nn.autotune.inference_settings import load_net_into_evaluator, random_positions
from ringrift_core.nn.net_evaluator import NetEvaluator
from tests.fake_gpu import fake_torch
from tests.fake_gpu.cost_model import CONTEXT_BYTES, NETS, activation_bytes, process_bytes
from tests.fake_gpu.count_nets import SIZES, count_net
from tests.fake_gpu.driver import FOLDER, UUID, Driver, SimulatedGpu
from tests.fake_gpu.fake_cuda import STREAM_POOL
from tests.support.system.waiting import wait_until
from tests.unit.registry.nets import KEY, random_net

NAME = "NVIDIA GeForce RTX 3070"
CUDA = torch.device("cuda")
PROGRAM = f"from tests.fake_gpu.driver import Driver; Driver({UUID!r}).create_context(); input()"


@pytest.fixture
def gpu(tmp_path, monkeypatch):
    monkeypatch.setenv(FOLDER, str(tmp_path))
    return SimulatedGpu(tmp_path, NAME)


@pytest.fixture
def cuda(gpu, monkeypatch):
    fake_torch.install([Driver(UUID)], monkeypatch.setattr)


def test_the_table_has_the_costs_of_the_shipped_nets():
    assert NETS.keys() == {(board, size) for board in SHAPES for size in SIZES}
    assert vars(count_net("hex8", "micro")) == pytest.approx(vars(NETS["hex8", "micro"]), rel=0.05)


def test_a_gpu_has_one_context_until_its_process_is_killed(gpu, cuda):
    with subprocess.Popen([sys.executable, "-c", PROGRAM], stdin=subprocess.PIPE) as child:
        wait_until(lambda: gpu.used_bytes == CONTEXT_BYTES, process=child)
        with pytest.raises(RuntimeError, match="busy or unavailable"):
            NetEvaluator(random_net(KEY), CUDA)
        child.kill()
    assert gpu.used_bytes == 0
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
    assert gpu.used_bytes == CONTEXT_BYTES


def test_an_evaluator_keeps_its_memory_over_40_nets(gpu, cuda):
    net = random_net(KEY)
    evaluator, positions, free = NetEvaluator(net, CUDA, torch.bfloat16), random_positions(net, 256), set()
    for _ in range(40):
        load_net_into_evaluator(evaluator, net)
        evaluator.evaluate(positions)
        free.add(gpu.free_bytes)
    assert (len(free), evaluator.computed_on) == (1, UUID)


def test_an_evaluator_halves_its_batch_on_a_full_gpu(gpu, cuda):
    gpu.state["memory_bytes"] = process_bytes("hex8", "nano", 100, "fp32")
    evaluator = NetEvaluator(random_net(KEY), CUDA)
    evaluator.evaluate(random_positions(evaluator.net, 256))
    assert evaluator.batch == 64
