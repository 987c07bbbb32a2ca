"""Training through a graph. A CPU stands in: it records the operations of a step, and repeats them on the same memory.

As on a GPU, a number that Python passes to an operation stays as it was recorded, and reading a result is an error.
"""

from contextlib import contextmanager, nullcontext
from copy import deepcopy
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves

from ringrift_core.game.config_key import ConfigKey
from ringrift_core.game.rules import jit
from ringrift_core.nn.net import Net
from ringrift_core.training import step_graph
from ringrift_core.training import trainer as trainer_module
from ringrift_core.training.loading.tensors import BatchTensorBuilder
from ringrift_core.training.trainer import Trainer, TrainerSettings
from tests.support.builders.training_shards import KEY, all_samples, games, shard

CPU = torch.device("cpu")
READING = ("_local_scalar_dense", "nonzero", "masked_select", "equal", "is_nonzero")


class CpuGraph(TorchDispatchMode):
    """Recording runs the operations, so they are undone afterwards."""

    def __init__(self):
        super().__init__()
        self.operations = []
        self.overwritten = []

    def __torch_dispatch__(self, operation, types, args=(), kwargs=None):
        if operation.__name__.split(".")[0] in READING:
            raise RuntimeError("operation not permitted when stream is capturing")
        for parameter, value in zip(operation._schema.arguments, args, strict=False):
            if parameter.alias_info and parameter.alias_info.is_write:
                self.overwritten += [(tensor.detach(), tensor.detach().clone()) for tensor in tree_leaves(value)]
        result = operation(*args, **kwargs or {})
        if not operation.is_view:
            self.operations.append((operation, args, kwargs or {}, result))
        return result

    @contextmanager
    def capture(self, **_options):
        try:
            with self:
                yield
        finally:
            for tensor, content in reversed(self.overwritten):
                tensor.copy_(content)

    @torch.no_grad()
    def replay(self):
        for operation, args, kwargs, result in self.operations:
            for recorded, new in zip(tree_leaves(result), tree_leaves(operation(*args, **kwargs)), strict=True):
                if recorded is not None:
                    recorded.copy_(new)


@pytest.fixture
def gpu(monkeypatch):
    """Gives the CPU graphs. Has the `graphs` that were made, and the number of `waits` for a queued step."""
    gpu = SimpleNamespace(graphs=[], waits=0)
    stream = SimpleNamespace(wait_stream=lambda _other: None)
    event = SimpleNamespace(record=lambda: None, synchronize=lambda: setattr(gpu, "waits", gpu.waits + 1))
    functions = {
        "CUDAGraph": lambda: gpu.graphs.append(CpuGraph()) or gpu.graphs[-1],
        "graph": CpuGraph.capture,
        "Event": lambda **_options: event,
        "current_stream": lambda: stream,
        "stream": nullcontext,
        "device": nullcontext,
    }
    for name, function in functions.items():
        monkeypatch.setattr(torch.cuda, name, function)
    monkeypatch.setattr(step_graph, "recording_stream", lambda _device: stream)
    monkeypatch.setattr(trainer_module, "conv_memory_format", lambda _device: torch.channels_last)
    return gpu


@pytest.fixture(scope="module")
def batches(tmp_path_factory):
    """Four padded batches of 4 samples, then three of 6."""
    folder = tmp_path_factory.mktemp("data")
    shard(folder, games(count=6))
    samples = all_samples(folder)
    builder = BatchTensorBuilder(ConfigKey.parse(KEY), CPU)
    builder.pads = True
    batches = []
    for shape in ((4, 4), (3, 6)):
        draws = np.random.default_rng(1).integers(len(samples), size=shape)
        plan = builder.plan_batches(samples, draws, 0 * draws)
        batches += builder.split_batches(plan, builder.build_arrays(plan))
    return batches


def make_trainer(*, has_graphs=True, **options):
    """A trainer with autograd, whose learning rate differs at each step."""
    torch.manual_seed(1)
    net = Net(ConfigKey.parse(KEY), "1x8")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(trainer_module, "supports_graphs", lambda _weight: has_graphs)
        patch.setattr(jit, "COMPILED", False)
        return Trainer(net, TrainerSettings(steps=8), CPU, **options)


def train(trainer, batches):
    """The losses of all steps, read after the last, and the matrices. Some biases follow only rounding errors."""
    losses = [trainer.step(*batch) for batch in batches]
    weights = (*trainer.net.parameters(), *trainer.average.parameters())
    return [(step.total, step.value) for step in losses], [weight for weight in weights if weight.ndim > 1]


def assert_same_training(one, other):
    torch.testing.assert_close(one, other, rtol=1e-3, atol=5e-5)


def test_a_graph_trains_as_plain_steps_do_and_is_recorded_once_for_each_shape(gpu, batches):
    assert_same_training(train(make_trainer(), batches), train(make_trainer(has_graphs=False), batches))
    assert len(gpu.graphs) == 2
    assert gpu.waits == 1, "three replays of the first graph are one more than may be queued"


def test_a_loaded_state_replaces_what_a_graph_has_recorded(gpu, batches):
    plain, recorded = make_trainer(has_graphs=False), make_trainer()
    train(plain, batches[:1])
    train(recorded, batches[:3])
    recorded.load_state_dict(deepcopy(plain.state_dict()))
    assert_same_training(train(recorded, batches[1:4]), train(plain, batches[1:4]))
    assert recorded.state_dict()["optimiser"]["param_groups"] == plain.state_dict()["optimiser"]["param_groups"]


@pytest.mark.parametrize(("fault", "warnings"), [("reads", ["NoCudaKernels"]), ("memory", ["SmallerBatch"] * 2)])
def test_a_step_that_cannot_be_recorded_is_made_without_a_graph(gpu, batches, caplog, fault, warnings):
    def disturb(_net, arguments):
        counts = arguments[0].counts
        if fault == "reads":
            counts.sum().item()
        elif len(counts) > 3:
            raise torch.OutOfMemoryError("CUDA out of memory")

    trainer = make_trainer()
    trainer.net.register_forward_pre_hook(disturb)
    assert_same_training(train(trainer, batches[:3]), train(make_trainer(has_graphs=False), batches[:3]))
    assert [record.fallback for record in caplog.records] == warnings


def test_fp16_has_no_graph_because_the_host_decides_on_each_overflow(gpu, batches):
    train(make_trainer(fp16=True), batches[:2])
    assert not gpu.graphs
