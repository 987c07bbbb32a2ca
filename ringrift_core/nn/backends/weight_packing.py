"""The weights of a net as our kernels read them; kernels/arrays.py describes the layout."""

from typing import Any

import numpy as np
import numpy.typing as npt
import torch
import torch.nn.functional as F  # noqa: N812 - its usual name
from torch import Tensor, nn

from ringrift_core.game.board import Board
from ringrift_core.game.rules import jit
from ringrift_core.nn.kernels.arrays import NONE, TAPS, Int8Trunk, Scratch, TrunkWeightArrays
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS
from ringrift_core.nn.kernels.int8_tile import BYTE_MAX, CELLS, CHANNELS, QUAD
from ringrift_core.nn.net import Net, ResidualBlock

Array = npt.NDArray[Any]
NeighbourTaps = list[list[tuple[int, int]]]  # for each cell, other cells with the tap between them


class PackedMatrices:
    """Matrices one after the other."""

    def __init__(self) -> None:
        self.parts: list[Tensor] = []
        self._count = 0

    def add(self, weight: Tensor) -> int:
        """Add weights [output, input, taps...] as [part][tap][input][output of the part]; returns their offset."""
        weight = weight.reshape(*weight.shape[:2], -1)
        weight = F.pad(weight, (0, 0, 0, 0, 0, -len(weight) % OUTPUTS))
        parts = weight.view(-1, OUTPUTS, *weight.shape[1:]).permute(0, 3, 2, 1).flatten()
        start = self._count
        self._count = self._count + len(parts)
        self.parts.append(parts)
        return start


def aligned_zeros(*shape: int) -> Array:
    """Floats that begin at a cache line, unlike those of numpy: a register that lies across two takes twice as long."""
    return torch.zeros(shape).numpy()


def padded_channels(net: Net) -> int:
    """The channels that the kernels compute: they work on whole registers, and check no bounds."""
    return net.arch.channels + -net.arch.channels % LANES


def pad_channels(net: Net, tensor: Tensor, *axes: int) -> Tensor:
    """Pad each set of channels along the axes with zeros to `padded_channels`; pooled features are two such sets."""
    missing = padded_channels(net) - net.arch.channels
    for axis in axes if missing else ():
        sets = torch.unflatten(tensor.movedim(axis, -1), -1, (-1, net.arch.channels))
        tensor = F.pad(sets, (0, missing)).flatten(-2).movedim(-1, axis).contiguous()
    return tensor


def trim_channels(net: Net, tensor: Tensor) -> Tensor:
    """Undo `pad_channels` on the last axis."""
    if padded_channels(net) == net.arch.channels:
        return tensor
    return torch.unflatten(tensor, -1, (-1, padded_channels(net)))[..., : net.arch.channels].flatten(-2)


def pack_residual_blocks(net: Net, matrices: PackedMatrices) -> tuple[Array, Tensor]:
    """Add the matrices of the residual blocks; returns their offsets, and the biases [2 * blocks, channels]."""
    offsets: list[list[int]] = []
    biases: list[Tensor] = []
    for block in net.blocks:
        assert isinstance(block, ResidualBlock)
        pool = block.pool
        bias = block.first.bias
        assert bias is not None and block.second.bias is not None  # noqa: PT018 - for the type checker
        first, second = (matrices.add(pad_channels(net, conv.weight, 0, 1)) for conv in (block.first, block.second))
        pool_offset = NONE if pool is None else matrices.add(pad_channels(net, pool.weight, 0, 1))
        offsets.append([first, second, pool_offset])
        biases += [bias if pool is None else bias + pool.bias, block.second.bias]
    return np.array(offsets, np.int64), pad_channels(net, torch.stack(biases), 1)


def cell_embedding_table(net: Net) -> Tensor:
    """What each value of each cell field adds to a cell, [values, channels]."""
    return pad_channels(net, net.stem.planes @ net.stem.cells.weight.t(), 1)


def pack_trunk(
    net: Net, table: Tensor, matrices: Tensor, blocks: Array, biases: Tensor, seen: tuple[Array, Array]
) -> TrunkWeightArrays:
    """The trunk with these weights; `seen` as from `pack_neighbour_taps`."""
    stem = net.stem
    arrays = {
        "table": table.detach().numpy(),
        "fields": torch.stack([stem.start, stem.last, ~stem.planes[stem.start].any(1)], 1).long().numpy(),
        "matrices": matrices.detach().numpy(),
        "blocks": blocks,
        "biases": biases.detach().repeat_interleave(LANES, 1).numpy(),
        "seen": seen[0],
        "first": seen[1],
    }
    return TrunkWeightArrays(**{name: jit.as_kernel_arg(array) for name, array in arrays.items()})


def allocate_scratch(net: Net, planes: int = 0) -> Scratch:
    """Scratch memory of a forward pass, with that many numbers for the planes of a cell."""
    cells = net.grid.cells
    size = padded_channels(net) * LANES
    shapes: dict[str, tuple[int, ...]] = {
        "x": (cells, size),
        "active": (cells, size),
        "hidden": (cells, size),
        "pooled": (2, size),
        "shift": (size,),
        "turned": (size,),
        "planes": (cells + 1, planes),
    }
    return Scratch(**{name: jit.as_kernel_arg(aligned_zeros(*shape)) for name, shape in shapes.items()})


def pack_int8_trunk(net: Net, pairs: NeighbourTaps, *, used: bool) -> Int8Trunk:
    """The blocks of a net in int8, given the neighbours of its cells; without matrices unless they are `used`."""
    channels = padded_channels(net)
    cells = len(pairs)
    taps = sorted({tap for it in pairs for _, tap in it})
    blocks = net.blocks if used else net.blocks[:1]  # unused arrays need only the right types
    weights = torch.stack([it.weight for it in blocks.modules() if isinstance(it, nn.Conv2d)]).flatten(3)[..., taps]
    whole, scales, input_scales = quantize_weights(pad_channels(net, weights, 1, 2))
    parts = whole.reshape(-1, CHANNELS, channels // QUAD, QUAD, len(taps)).permute(0, 4, 2, 1, 3).flatten(1)
    no_pool = torch.zeros(net.arch.channels, 2 * net.arch.channels)
    pools = [pad_channels(net, getattr(block.pool, "weight", no_pool), 0, 1).t() for block in blocks]
    around = torch.full((cells + -cells % CELLS, len(taps)), cells)
    around[:cells] = torch.tensor([[{tap: cell for cell, tap in it}.get(tap, cells) for tap in taps] for it in pairs])
    tensors = {  # of torch, for the same reason as `aligned_zeros`
        "matrices": parts[: None if used else 0].view(torch.int32),
        "weight_scales": scales,
        "input_scales": input_scales,
        "pools": torch.cat(pools),
        "around": channels * around.view(-1, CELLS, len(taps)).transpose(1, 2),
        "x": torch.zeros(len(around) * channels),
        "hidden": torch.zeros(len(around) * channels),
        "scaled": torch.zeros(cells * channels),
        "rounded": torch.zeros((cells + 1) * channels, dtype=torch.int8),
        "pooled": torch.zeros(2 * channels),
        "shift": torch.zeros(channels),
        "scale": torch.zeros(channels),
    }
    return Int8Trunk(**{name: jit.as_kernel_arg(it.contiguous().numpy()) for name, it in tensors.items()})


def quantize_weights(weights: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Weights [convolution, output, input, tap] as bytes, and the scales of their outputs and of their inputs.

    Training leaves some input channels with large values and small weights, and others the reverse; their scales even
    that out. Neighbouring cells often have similar values, so the taps are rounded such that their sum changes least.
    """
    input_scales = weights.square().mean((1, 3)).sqrt()
    even = (weights / input_scales[:, None, :, None]).nan_to_num(0)  # a new block has only zeros
    scales = even.abs().amax((2, 3)) / BYTE_MAX
    exact = (even / scales[:, :, None, None]).nan_to_num(0).clamp(-BYTE_MAX, BYTE_MAX)
    rest = exact - exact.floor()
    is_raised = rest.argsort(dim=3, descending=True, stable=True).argsort(3) < rest.sum(3, keepdim=True).round()
    return (exact.floor() + is_raised).to(torch.int8), scales, input_scales


def list_neighbour_taps(board: Board) -> NeighbourTaps:
    """What a convolution reads for each cell: the cells around it and itself."""
    number = {tuple(cell): at for at, cell in enumerate(board.cells)}
    taps = [(tap, tap // 3 - 1, tap % 3 - 1) for tap in range(TAPS)]
    if board.shape.hexagonal:
        taps = [(tap, x, y) for tap, x, y in taps if x != y or x == 0]  # (-1, -1) and (1, 1) are not neighbours
    around = ([(number.get((at_x + x, at_y + y)), tap) for tap, x, y in taps] for at_x, at_y in board.cells)
    return [[(cell, tap) for cell, tap in cells if cell is not None] for cells in around]


def pack_neighbour_taps(pairs: NeighbourTaps, net: Net) -> tuple[Array, Array]:
    """`seen` and `first` of a trunk."""
    size = padded_channels(net) * LANES
    seen = [(cell * size, tap) for cells in pairs for cell, tap in cells]
    return np.array(seen, np.int64), np.cumsum([0, *map(len, pairs)])
