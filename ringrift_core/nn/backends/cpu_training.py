"""CpuTrainingNet: trains a net with our own kernels for its trunk, on a CPU in fp32.

The heads, the losses and the optimiser are those of torch. Its trunk would make a step up to 2.3 times as long, which
costs a loop on CPUs a fifth of its speed.
"""

from collections.abc import Callable
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from ringrift_core.game.board import Board
from ringrift_core.nn.backends import weight_packing as packing
from ringrift_core.nn.kernels import trunk_backprop
from ringrift_core.nn.kernels.arrays import FIRST, NONE, POOL, SECOND, TAPS
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS
from ringrift_core.nn.net import Net, NetInputs, NetOutputs
from ringrift_core.system.worker_threads import map_in_threads

SliceWorker = Callable[[slice, slice], None]  # takes some groups of a batch, and their positions


class CpuTrainingNet(nn.Module):
    """Wraps a net so that our kernels compute the forward and backward pass of its trunk."""

    def __init__(self, net: Net) -> None:
        super().__init__()
        self.net = net
        self._layout = TrunkLayout(net)

    def forward(self, inputs: NetInputs, *, auxiliary: bool = False) -> NetOutputs:
        """Evaluate positions, as the net does."""
        net = self.net
        matrices = packing.PackedMatrices()
        global_features = net.stem.encode_globals(inputs.globals)
        _, biases = packing.pack_residual_blocks(net, matrices)
        weights = packing.cell_embedding_table(net), torch.cat(matrices.parts), biases
        shift = packing.pad_channels(net, net.stem.globals(global_features), 1)
        cells, pooled = TrunkAutogradFunction.apply(self._layout, inputs.cells.flatten(1), shift, *weights)
        return net.heads(
            packing.trim_channels(net, cells),
            packing.trim_channels(net, pooled),
            global_features,
            inputs,
            auxiliary=auxiliary,
        )


class TrunkLayout:
    """The layout of a net's packed trunk, which stays the same during a training run."""

    def __init__(self, net: Net) -> None:
        self.net = net
        with torch.no_grad():
            self.blocks, _ = packing.pack_residual_blocks(net, packing.PackedMatrices())
        taps = packing.list_neighbour_taps(Board.of(net.key.board_type))
        reverse_taps: packing.NeighbourTaps = [[] for _ in taps]
        for cell, pairs in enumerate(taps):
            for other, tap in pairs:
                reverse_taps[other].append((cell, tap))
        self.neighbours = packing.pack_neighbour_taps(taps, net)  # the cells that each cell reads
        self.reverse_neighbours = packing.pack_neighbour_taps(reverse_taps, net)  # the cells that read it
        self.spare: list[packing.Array] = []  # the last step's activation buffer, reused because allocating is slow

    @property
    def matrix_slices(self) -> list[tuple[slice, int, int]]:
        """The (slice, inputs, taps) of each packed matrix of the blocks. Each has one output per channel."""
        channels = packing.padded_channels(self.net)
        kinds = ((FIRST, channels, TAPS), (SECOND, channels, TAPS), (POOL, 2 * channels, 1))
        return [
            (slice(start, start + inputs * channels * taps), inputs, taps)
            for column, inputs, taps in kinds
            for start in self.blocks[:, column].tolist()
            if start != NONE
        ]

    def transpose_weights(self, weights: Tensor) -> Tensor:
        """Return the packed matrices with inputs and outputs exchanged, at the same offsets."""
        transposed = torch.empty_like(weights)
        for span, inputs, taps in self.matrix_slices:
            matrix = weights[span].view(-1, taps, inputs, OUTPUTS).permute(2, 0, 3, 1).reshape(inputs, -1, taps)
            packed = packing.PackedMatrices()
            packed.add(matrix)
            transposed[span] = packed.parts[0]
        return transposed

    def reorder_gradients(self, gradients: Tensor) -> Tensor:
        """Rearrange the gradients from `trunk_backward` into the layout of the packed matrices."""
        reordered = torch.empty_like(gradients)
        for span, inputs, taps in self.matrix_slices:
            tiles = gradients[span].view(taps, inputs // OUTPUTS, -1, OUTPUTS, LANES).permute(2, 4, 1, 3, 0)
            packed = packing.PackedMatrices()
            packed.add(tiles.reshape(-1, inputs, taps))
            reordered[span] = packed.parts[0]
        return reordered

    def activation_buffer(self, groups: int) -> packing.Array:
        """Return a buffer for the activations that the backward pass needs, reusing the last one if it fits."""
        shape = (groups, 2 * len(self.blocks) + 1, self.net.grid.cells, packing.padded_channels(self.net) * LANES)
        spare = self.spare.pop() if self.spare else np.empty(0)
        return spare if spare.shape == shape else packing.aligned_zeros(*shape)

    def gradient_scratch(self) -> trunk_backprop.GradScratch:
        """Allocate one thread's scratch memory for the backward pass."""
        cells = self.net.grid.cells
        channels = packing.padded_channels(self.net)
        rows = dict.fromkeys(("x", "active", "hidden", "inputs", "outputs"), cells)
        rows |= {"pooled": 2, "of_pooled": 2, "shift": 1}
        arrays: dict[str, Any] = {name: packing.aligned_zeros(count, channels * LANES) for name, count in rows.items()}
        arrays |= {name: packing.aligned_zeros(channels * LANES) for name in ("ties", "nothing", "turned")}
        return trunk_backprop.GradScratch(**arrays)


class TrunkAutogradFunction(torch.autograd.Function):
    """The trunk of a net as a function of its weights, as `pack_trunk` takes them."""

    @staticmethod
    def forward(
        context: Any, layout: TrunkLayout, cells: Tensor, shift: Tensor, *weights: Tensor  # noqa: ANN401
    ) -> tuple[Tensor, Tensor]:  # fmt: skip
        """Return the trunk's output [k, cells, channels] and its pooled features [k, 2 * channels]."""
        table, matrices, biases = weights
        trunk: Any = packing.pack_trunk(layout.net, table, matrices, layout.blocks, biases, layout.neighbours)
        group_count = -(-len(cells) // LANES)  # rounded up
        activations = layout.activation_buffer(group_count)
        observations = cells.numpy()
        channels = packing.padded_channels(layout.net)
        shifts = shift.detach().numpy()
        out, pooled = (np.empty((len(cells), rows * channels), np.float32) for rows in (layout.net.grid.cells, 2))

        def work(groups: slice, rows: slice) -> None:
            arrays: Any = (observations[rows], shifts[rows], activations[groups], out[rows], pooled[rows])
            trunk_backprop.trunk_forward(trunk, packing.allocate_scratch(layout.net), *arrays)

        split_batch_over_threads(work, len(activations))
        context.layout = layout
        context.activations = activations
        context.save_for_backward(cells, *weights)
        return torch.from_numpy(out).view(len(cells), -1, channels), torch.from_numpy(pooled)

    @staticmethod
    def backward(context: Any, out: Tensor, pooled: Tensor) -> tuple[Tensor | None, ...]:  # noqa: ANN401
        """Return the gradients of shift, table, matrices and biases, given those of the two outputs."""
        layout = context.layout
        activations = context.activations
        cells, table, matrices, biases = context.saved_tensors
        transposed = layout.transpose_weights(matrices.detach())
        trunk: Any = packing.pack_trunk(layout.net, table, transposed, layout.blocks, biases, layout.reverse_neighbours)
        batch_arrays: list[Any] = [tensor.contiguous().flatten(1).numpy() for tensor in (cells, out, pooled)]
        shift: Any = np.zeros((len(cells), packing.padded_channels(layout.net)), np.float32)
        partials: list[tuple[packing.Array, ...]] = []

        def work(groups: slice, rows: slice) -> None:
            thread_grads: Any = tuple(
                packing.aligned_zeros(*weight.shape) for weight in (table, matrices, trunk.biases)
            )
            partials.append(thread_grads)
            observations, out_grad, pooled_grad = (array[rows] for array in batch_arrays)
            scratch = layout.gradient_scratch()
            trunk_backprop.trunk_backward(
                trunk, scratch, observations, activations[groups], out_grad, pooled_grad, shift[rows], *thread_grads
            )

        split_batch_over_threads(work, len(activations))
        layout.spare = [activations]

        # Add up the gradients of all threads. Those of the biases also have one entry per SIMD lane.
        totals = [torch.from_numpy(np.sum(grads, 0)) for grads in zip(*partials, strict=True)]
        table_grad, matrix_grad, bias_grad = totals
        bias_grad = bias_grad.view(*biases.shape, LANES).sum(2)
        return None, None, torch.from_numpy(shift), table_grad, layout.reorder_gradients(matrix_grad), bias_grad


def split_batch_over_threads(work: SliceWorker, groups: int) -> None:
    """Divide the groups of a batch among as many threads as torch may use."""
    bounds = np.linspace(0, groups, min(groups, torch.get_num_threads()) + 1).astype(int).tolist()
    parts = [(slice(first, last), slice(first * LANES, last * LANES)) for first, last in pairwise(bounds)]
    map_in_threads(lambda part: work(*part), parts, len(parts))
