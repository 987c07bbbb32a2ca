"""`python -m tests.fake_gpu.count_nets` rewrites net_costs.csv, by running each net on PyTorch's `meta` device."""

import weakref
from dataclasses import astuple, fields

import torch
from torch.utils._python_dispatch import TorchDispatchMode
from torch.utils._pytree import tree_leaves
from torch.utils.flop_counter import FlopCounterMode

from managers.deciders.learning.growth import FIRST_SIZE
from ringrift_core.game.board_types import SHAPES
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.architecture_presets import ARCHS
from ringrift_core.nn.autotune.inference_settings import random_positions
from ringrift_core.nn.net import Net, NetInputs
from ringrift_core.nn.net_evaluator import NetEvaluator
from tests.fake_gpu.cost_model import TABLE, NetCost

POSITIONS = 64
SIZES = (FIRST_SIZE, *ARCHS)


class KernelCounter(TorchDispatchMode):
    """Counts kernels, the bytes that they move, and the peak of the memory that they allocate."""

    def __init__(self) -> None:
        super().__init__()
        self.kernels = self.moved = self.peak = 0
        self._live: dict[int, int] = {}

    def __torch_dispatch__(self, func, types, args=(), kwargs=None):
        result = func(*args, **(kwargs or {}))
        if func.is_view or func is torch.ops.aten._unsafe_view.default:
            return result
        self.kernels += 1
        self.moved += sum(leaf.nbytes for leaf in tree_leaves((args, result)) if isinstance(leaf, torch.Tensor))
        for tensor in tree_leaves(result):
            storage = tensor.untyped_storage()
            self._live[id(storage)] = storage.nbytes()
            weakref.finalize(storage, self._live.pop, id(storage), None)
        self.peak = max(self.peak, sum(self._live.values()))
        return result


def count_net(board: str, size: str) -> NetCost:
    """The costs of a net for two players in bf16."""
    key = ConfigKey.parse(f"{board}_2p")
    nano = Net(key, "nano", version=2)
    inputs = NetInputs.of(NetEvaluator(nano).encode(random_positions(nano, POSITIONS)), torch.device("meta"))
    net = Net(key, size, version=2).to("meta", torch.bfloat16)
    net.grid.folded = True  # masked weights do not grow with the batch
    with KernelCounter() as training:
        net(inputs, auxiliary=True)
    with torch.no_grad(), KernelCounter() as inference:
        net(inputs)
    with torch.no_grad(), FlopCounterMode(display=False) as flops:
        net(inputs)
    totals = flops.get_total_flops(), inference.moved, inference.peak, training.peak
    weights = sum(weight.numel() for weight in net.parameters())
    return NetCost(weights, inference.kernels, *(total // POSITIONS for total in totals))


if __name__ == "__main__":
    header = ("board", "size", *(field.name for field in fields(NetCost)))
    rows = [(board, size, *astuple(count_net(board, size))) for board in SHAPES for size in SIZES]
    TABLE.write_text("".join(",".join(map(str, row)) + "\n" for row in (header, *rows)))
