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
    """Collects weight matrices in the kernels' layout, to be concatenated into one array."""

    def __init__(self) -> None:
        self.parts: list[Tensor] = []
        self._count = 0

    def add(self, weight: Tensor) -> int:
        """Add weights [output, input, taps...] as [part][tap][input][output of the part]; returns their offset."""
        weight = weight.reshape(*weight.shape[:2], -1)
        weight = F.pad(weight, (0, 0, 0, 0, 0, -len(weight) % OUTPUTS))
        parts = weight.view(-1, OUTPUTS, *weight.shape[1:]).permute(0, 3, 2, 1).flatten()
        start = self._count
        self._count += len(parts)
        self.parts.append(parts)
        return start


def aligned_zeros(*shape: int) -> Array:
    """Allocate float32 zeros aligned to a cache line. numpy's are not, and a load across two lines is twice as slow."""
    return torch.zeros(shape).numpy()


def round_up(count: int, multiple: int) -> int:
    """Return the least multiple of `multiple` that is at least `count`."""
    return count + -count % multiple


def padded_channels(net: Net) -> int:
    """Round a net's channels up to a multiple of LANES, because the kernels work on whole registers."""
    return round_up(net.arch.channels, LANES)


def pad_channels(net: Net, tensor: Tensor, *axes: int) -> Tensor:
    """Pad each set of channels along the axes with zeros to `padded_channels`; pooled features are two such sets."""
    missing = padded_channels(net) - net.arch.channels
    if not missing:
        return tensor
    for axis in axes:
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
    """Compute the embedding of each value of each cell field, [values, channels]."""
    return pad_channels(net, net.stem.planes @ net.stem.cells.weight.t(), 1)


def pack_trunk(
    net: Net, table: Tensor, matrices: Tensor, blocks: Array, biases: Tensor, seen: tuple[Array, Array]
) -> TrunkWeightArrays:
    """Assemble the trunk's arrays for the kernels. `seen` is the result of `pack_neighbour_taps`."""
    stem = net.stem
    least_values = ~stem.planes[stem.start].any(1)  # 1 for the fields whose value 0 sets no plane
    arrays = {
        "table": table.detach().numpy(),
        "fields": torch.stack([stem.start, stem.last, least_values], 1).long().numpy(),
        "matrices": matrices.detach().numpy(),
        "blocks": blocks,
        "biases": biases.detach().repeat_interleave(LANES, 1).numpy(),
        "seen": seen[0],
        "first": seen[1],
    }
    return TrunkWeightArrays(**{name: jit.as_kernel_arg(array) for name, array in arrays.items()})


def allocate_scratch(net: Net, planes: int = 0) -> Scratch:
    """Allocate the scratch memory of a forward pass, with `planes` floats per cell for the policy planes."""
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
    """Quantise and pack a net's residual blocks, given the neighbour taps of its cells.

    Unless `used` is set, the result has no matrices, which makes the forward pass run in fp32.
    """
    channels = padded_channels(net)
    cells = len(pairs)
    taps = sorted({tap for cell_pairs in pairs for _, tap in cell_pairs})
    blocks = net.blocks if used else net.blocks[:1]  # unused arrays need only the right types

    # Quantise the convolutions, and arrange their bytes as [part][tap][quad][output][input of the quad].
    convolutions = [module for module in blocks.modules() if isinstance(module, nn.Conv2d)]
    weights = torch.stack([conv.weight for conv in convolutions]).flatten(3)[..., taps]
    int8_weights, scales, input_scales = quantize_weights(pad_channels(net, weights, 1, 2))
    parts = int8_weights.reshape(-1, CHANNELS, channels // QUAD, QUAD, len(taps)).permute(0, 4, 2, 1, 3).flatten(1)
    no_pool = torch.zeros(net.arch.channels, 2 * net.arch.channels)
    pools = [pad_channels(net, getattr(block.pool, "weight", no_pool), 0, 1).t() for block in blocks]

    # Find the neighbour at each tap, for whole tiles of cells. The index `cells` stands for off the board.
    around = torch.full((cells + -cells % CELLS, len(taps)), cells)
    neighbours_by_tap = [{tap: cell for cell, tap in cell_pairs} for cell_pairs in pairs]
    around[:cells] = torch.tensor([[neighbours.get(tap, cells) for tap in taps] for neighbours in neighbours_by_tap])

    tensors = {  # torch aligns these to cache lines, as in `aligned_zeros`
        "matrices": parts[: None if used else 0].view(torch.int32),
        "weight_scales": scales,
        "input_scales": input_scales,
        "pools": torch.cat(pools),
        "around": channels * around.view(-1, CELLS, len(taps)).transpose(1, 2),
        "x": torch.zeros(round_up(len(around), LANES) * channels),
        "hidden": torch.zeros(len(around) * channels),
        "scaled": torch.zeros(cells * channels),
        "rounded": torch.zeros((cells + 1) * channels, dtype=torch.int8),
        "pooled": torch.zeros(2 * channels),
        "shift": torch.zeros(channels),
        "scale": torch.zeros(channels),
    }
    return Int8Trunk(**{name: jit.as_kernel_arg(tensor.contiguous().numpy()) for name, tensor in tensors.items()})


def quantize_weights(weights: Tensor) -> tuple[Tensor, Tensor, Tensor]:
    """Quantise weights [convolution, output, input, tap]. Return the bytes, output scales and input scales.

    Training leaves some input channels with large values and small weights, and others the reverse; their scales even
    that out. Neighbouring cells often have similar values, so the taps are rounded such that their sum changes least.
    """
    input_scales = weights.square().mean((1, 3)).sqrt()
    balanced = (weights / input_scales[:, None, :, None]).nan_to_num(0)  # a new block has only zeros
    scales = balanced.abs().amax((2, 3)) / BYTE_MAX
    exact = (balanced / scales[:, :, None, None]).nan_to_num(0).clamp(-BYTE_MAX, BYTE_MAX)

    # Largest remainder method: round up the taps with the largest fractions, as many as preserve the sum.
    fractions = exact - exact.floor()
    ranks = fractions.argsort(dim=3, descending=True, stable=True).argsort(3)
    is_raised = ranks < fractions.sum(3, keepdim=True).round()
    return (exact.floor() + is_raised).to(torch.int8), scales, input_scales


def list_neighbour_taps(board: Board) -> NeighbourTaps:
    """List the (cell, tap) pairs that a convolution reads for each cell: its neighbours and itself."""
    taps = [(tap, tap // 3 - 1, tap % 3 - 1) for tap in range(TAPS)]
    if board.shape.hexagonal:
        taps = [(tap, x, y) for tap, x, y in taps if x != y or x == 0]  # (-1, -1) and (1, 1) are not neighbours
    return [
        [(board.index[x + dx, y + dy], tap) for tap, dx, dy in taps if (x + dx, y + dy) in board.index]
        for x, y in board.cells
    ]


def pack_neighbour_taps(pairs: NeighbourTaps, net: Net) -> tuple[Array, Array]:
    """Flatten neighbour taps into the arrays `seen` and `first` of `TrunkWeightArrays`."""
    size = padded_channels(net) * LANES
    offsets_and_taps = [(cell * size, tap) for cells in pairs for cell, tap in cells]
    return np.array(offsets_and_taps, np.int64), np.cumsum([0, *map(len, pairs)])
