"""CpuLearner: trains a net with our own kernels for its trunk, on a CPU in fp32.

The heads, the losses and the optimiser are those of torch.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from ringrift_core.game.board import Board
from ringrift_core.nn.kernel_weights import (
    Array,
    Matrices,
    Pairs,
    add_blocks,
    aligned_zeros,
    cell_table,
    kernel_width,
    pad_channels,
    seen_arrays,
    seen_by_cells,
    trim_channels,
    trunk_arrays,
    work_arrays,
)
from ringrift_core.nn.kernels import layers, learning
from ringrift_core.nn.kernels.products import LANES, OUTPUTS
from ringrift_core.nn.net import Inputs, Net, Outputs

Work = Callable[[slice, slice], None]  # takes some groups of a batch, and their positions


class CpuLearner(nn.Module):
    """Computes what its net computes, and the gradient."""

    def __init__(self, net: Net) -> None:
        super().__init__()
        self.net = net
        self._plan = Plan(net)

    def forward(self, inputs: Inputs, *, auxiliary: bool = False) -> Outputs:
        """Evaluate positions, as the net does."""
        net, matrices = self.net, Matrices()
        vector = net.stem.vector(inputs.globals)
        _, biases = add_blocks(net, matrices)
        weights = cell_table(net), torch.cat(matrices.parts), biases
        shift = pad_channels(net, net.stem.globals(vector), 1)
        cells, pooled = Trunk.apply(self._plan, inputs.cells.flatten(1), shift, *weights)  # type: ignore[no-untyped-call]
        return net.heads(trim_channels(net, cells), trim_channels(net, pooled), vector, inputs, auxiliary=auxiliary)


class Plan:
    """What stays the same during a training run."""

    def __init__(self, net: Net) -> None:
        self.net = net
        with torch.no_grad():
            self.blocks, _ = add_blocks(net, Matrices())
        seen = seen_by_cells(Board.of(net.key.board_type))
        seeing: Pairs = [[] for _ in seen]
        for cell, pairs in enumerate(seen):
            for other, tap in pairs:
                seeing[other].append((cell, tap))
        self.seen, self.seeing = seen_arrays(seen, net), seen_arrays(seeing, net)  # what cells see, and what sees them
        self.spare: list[Array] = []  # the large array of the last step: new memory takes time

    @property
    def matrices(self) -> list[tuple[slice, int, int]]:
        """Place, inputs and taps of each matrix of the blocks; all have as many outputs as the net has channels."""
        channels = kernel_width(self.net)
        kinds = (
            (layers.FIRST, channels, layers.TAPS),
            (layers.SECOND, channels, layers.TAPS),
            (layers.POOL, 2 * channels, 1),
        )
        return [
            (slice(start, start + inputs * channels * taps), inputs, taps)
            for column, inputs, taps in kinds
            for start in self.blocks[:, column].tolist()
            if start != layers.NONE
        ]

    def exchanged(self, weights: Tensor) -> Tensor:
        """The matrices with inputs and outputs exchanged, each in the same place."""
        found = torch.empty_like(weights)
        for place, inputs, taps in self.matrices:
            matrix = weights[place].view(-1, taps, inputs, OUTPUTS).permute(2, 0, 3, 1).reshape(inputs, -1, taps)
            packed = Matrices()
            packed.add(matrix)
            found[place] = packed.parts[0]
        return found

    def ordered(self, gradients: Tensor) -> Tensor:
        """The gradients that `run_back` finds, in the order of the matrices."""
        found = torch.empty_like(gradients)
        for place, inputs, taps in self.matrices:
            tiles = gradients[place].view(taps, inputs // OUTPUTS, -1, OUTPUTS, LANES).permute(2, 4, 1, 3, 0)
            packed = Matrices()
            packed.add(tiles.reshape(-1, inputs, taps))
            found[place] = packed.parts[0]
        return found

    def memory(self, groups: int) -> Array:
        """An array for what a gradient needs of the forward pass."""
        shape = (groups, 2 * len(self.blocks) + 1, self.net.grid.cells, kernel_width(self.net) * LANES)
        spare = self.spare.pop() if self.spare else np.empty(0)
        return spare if spare.shape == shape else aligned_zeros(*shape)

    def slopes(self) -> learning.Slopes:
        """Scratch memory of a gradient."""
        cells, channels = self.net.grid.cells, kernel_width(self.net)
        rows = {
            "x": cells,
            "active": cells,
            "hidden": cells,
            "pooled": 2,
            "of_pooled": 2,
            "shift": 1,
            "inputs": cells,
            "outputs": cells,
        }
        arrays: dict[str, Any] = {name: aligned_zeros(count, channels * LANES) for name, count in rows.items()}
        arrays |= {name: aligned_zeros(channels * LANES) for name in ("ties", "nothing", "turned")}
        return learning.Slopes(**arrays)


class Trunk(torch.autograd.Function):
    """The trunk of a net as a function of its weights, as `trunk_arrays` takes them."""

    @staticmethod
    def forward(context: Any, plan: Plan, cells: Tensor, shift: Tensor, *weights: Tensor) -> tuple[Tensor, Tensor]:  # noqa: ANN401
        """The output [k, cells, channels] and its pooled features [k, 2 * channels]."""
        table, matrices, biases = weights
        trunk: Any = trunk_arrays(plan.net, table, matrices, plan.blocks, biases, plan.seen)
        saved = plan.memory(-(-len(cells) // LANES))
        seen, channels = cells.numpy(), kernel_width(plan.net)
        moved = shift.detach().numpy()
        out, pooled = (np.empty((len(cells), rows * channels), np.float32) for rows in (plan.net.grid.cells, 2))

        def work(groups: slice, rows: slice) -> None:
            arrays: Any = (seen[rows], moved[rows], saved[groups], out[rows], pooled[rows])
            learning.run_trunk(trunk, work_arrays(plan.net), *arrays)

        in_threads(work, len(saved))
        context.plan, context.kept = plan, saved
        context.save_for_backward(cells, *weights)
        return torch.from_numpy(out).view(len(cells), -1, channels), torch.from_numpy(pooled)

    @staticmethod
    def backward(context: Any, out: Tensor, pooled: Tensor) -> tuple[Tensor | None, ...]:  # noqa: ANN401
        """The gradients of shift, table, matrices and biases."""
        plan, saved = context.plan, context.kept
        cells, table, matrices, biases = context.saved_tensors
        trunk: Any = trunk_arrays(plan.net, table, plan.exchanged(matrices.detach()), plan.blocks, biases, plan.seeing)
        given: list[Any] = [it.contiguous().flatten(1).numpy() for it in (cells, out, pooled)]
        shift: Any = np.zeros((len(cells), kernel_width(plan.net)), np.float32)
        found: list[tuple[Array, ...]] = []

        def work(groups: slice, rows: slice) -> None:
            own: Any = tuple(aligned_zeros(*it.shape) for it in (table, matrices, trunk.biases))
            found.append(own)
            seen, of_out, of_pooled = (it[rows] for it in given)
            learning.run_back(trunk, plan.slopes(), seen, saved[groups], of_out, of_pooled, shift[rows], *own)

        in_threads(work, len(saved))
        plan.spare = [saved]
        of_table, of_matrices, of_biases = (torch.from_numpy(np.sum(it, 0)) for it in zip(*found, strict=True))
        of_biases = of_biases.view(*biases.shape, LANES).sum(2)
        return None, None, torch.from_numpy(shift), of_table, plan.ordered(of_matrices), of_biases


def in_threads(work: Work, groups: int) -> None:
    """Divide the groups of a batch among as many threads as torch may use."""
    bounds = np.linspace(0, groups, min(groups, torch.get_num_threads()) + 1).astype(int).tolist()
    parts = [(slice(first, last), slice(first * LANES, last * LANES)) for first, last in pairwise(bounds)]
    if len(parts) == 1:
        work(*parts[0])
        return
    with ThreadPoolExecutor(len(parts)) as pool:
        for done in [pool.submit(work, *part) for part in parts]:
            done.result()
