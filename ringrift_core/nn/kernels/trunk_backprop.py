"""The trunk for training: a forward pass that keeps what its gradient needs, and the gradient.

Groups of LANES positions are independent but for the sums over them, so several threads can work on parts of a batch.
"""

from collections.abc import Sequence
from typing import NamedTuple

from numba import types

from ringrift_core.game.rules.jit import ARGUMENTS, Rows, entry, kernel
from ringrift_core.nn.kernels import arrays as at
from ringrift_core.nn.kernels.arrays import (
    FLOAT_ROWS,
    FLOATS,
    ONE,
    ZERO,
    FloatRows,
    Floats,
    Scratch,
    TrunkWeightArrays,
)
from ringrift_core.nn.kernels.float_matmul import LANES, OUTPUTS, TILE, matmul_tile
from ringrift_core.nn.kernels.forward import run_stem
from ringrift_core.nn.kernels.simd_rows import add_row, copy_row, transpose
from ringrift_core.nn.kernels.trunk import add_matmul, convolve, mean_max_pool, relu, run_residual_block

Activations = Sequence[Sequence[FloatRows]]
"""[group][step][cell][channel][lane]: for each block its input and what is between its convolutions, then the output.

All after ReLU.
"""
ARGUMENTS["kept"] = types.Array(types.float32, 4, "C")


class GradScratch(NamedTuple):
    """Scratch memory for the gradient of a group."""

    x: FloatRows  # [cell][channel][lane], as the next two
    active: FloatRows
    hidden: FloatRows
    pooled: FloatRows  # [2][channel][lane] mean and largest value, not a gradient
    of_pooled: FloatRows
    shift: FloatRows  # [1][channel][lane]
    ties: Floats  # [channel][lane]
    nothing: Floats  # zeros, as many
    turned: Floats  # [lane][channel] of one cell
    inputs: FloatRows  # [cell][part][lane][OUTPUTS]
    outputs: FloatRows  # [cell][part][lane][LANES]


ARGUMENTS["slopes"] = types.NamedTuple((*(FLOAT_ROWS,) * 6, *(FLOATS,) * 3, *(FLOAT_ROWS,) * 2), GradScratch)


@entry("trunk work bytes floats_rows kept floats_rows floats_rows")
def trunk_forward(
    n: TrunkWeightArrays,
    w: Scratch,
    cells: Rows,
    shift: FloatRows,
    saved: Activations,
    out: FloatRows,
    pooled: FloatRows,
) -> None:
    """Write the output [k][cell][channel] of the trunk and its pooled features [k][2][channel]."""
    for group in range(len(saved)):
        start = group * LANES
        steps = saved[group]
        count = min(LANES, len(cells) - start)
        run_stem(n, w, cells, shift, start, count)
        for block in range(len(n.blocks)):
            relu(w.x, steps[2 * block])
            run_residual_block(n, block, w, w.x, steps[2 * block], steps[2 * block + 1])
        last = steps[2 * len(n.blocks)]
        relu(w.x, last)
        mean_max_pool(last, w.pooled)
        unpack_lanes(last, w.turned, out, start, count)
        unpack_lanes(w.pooled, w.turned, pooled, start, count)


@kernel
def unpack_lanes(x: FloatRows, turned: Floats, out: FloatRows, start: int, count: int) -> None:
    """Write [row][channel] of each position to a row of `out`."""
    channels = len(turned) // LANES
    for row in range(len(x)):
        transpose(turned, x[row], channels, LANES)
        for lane in range(count):
            copy_row(out[start + lane][row * channels :], turned[lane * channels : (lane + 1) * channels])


@kernel
def pack_lanes(x: FloatRows, turned: Floats, out: FloatRows, start: int, count: int) -> None:
    """Take [row][channel] of each position from a row of x, and zeros for lanes without one."""
    channels = len(turned) // LANES
    for i in range(count * channels, len(turned)):
        turned[i] = 0.0
    for row in range(len(out)):
        for lane in range(count):
            copy_row(turned[lane * channels :], x[start + lane][row * channels : (row + 1) * channels])
        transpose(out[row], turned, LANES, channels)


@kernel
def transpose_panels(x: FloatRows, width: int, out: FloatRows) -> None:
    """Copy [row][channel][lane] to [row][part][lane][channel of the part], parts being `width` channels wide."""
    for row in range(len(x)):
        for first in range(0, len(x[row]), width * LANES):
            transpose(out[row][first:], x[row][first:], width, LANES)


@kernel
def relu_backward(gradient: FloatRows, active: FloatRows) -> None:
    """Set the gradient to zero where ReLU has cut off the activation."""
    for row in range(len(gradient)):
        source = active[row]
        target = gradient[row]
        for i in range(len(source)):
            target[i] = target[i] if source[i] > ZERO else ZERO


@kernel
def add_bias_gradient(gradient: FloatRows, bias: Floats) -> None:
    """Add to bias[channel][lane] its gradient, that of what it is added to."""
    for row in range(len(gradient)):
        add_row(bias, gradient[row])


@kernel
def pool_backward(active: FloatRows, pooled: FloatRows, gradient: FloatRows, ties: Floats, out: FloatRows) -> None:
    """Add to `out` the gradient of active, given that of its mean and largest value; equal largest values share it."""
    mean = gradient[0]
    largest = gradient[1]
    top = pooled[1]
    for i in range(len(ties)):
        ties[i] = 0.0
    for cell in range(len(active)):
        source = active[cell]
        for i in range(len(ties)):
            ties[i] += ONE if source[i] == top[i] else ZERO
    for i in range(len(ties)):
        ties[i] = largest[i] / ties[i]
        mean[i] /= len(active)
    for cell in range(len(active)):
        source = active[cell]
        target = out[cell]
        for i in range(len(ties)):
            target[i] += mean[i] + (ties[i] if source[i] == top[i] else ZERO)


@kernel
def add_outer_product(s: GradScratch, x: int, grad: int, inputs: int, out: Floats, start: int) -> None:
    """Add to out[start:][part of inputs][part of outputs] the gradient of a matrix, given transposed panels."""
    parts = len(s.turned) // LANES**2
    for part in range(inputs // OUTPUTS):
        for other in range(parts):
            tile = start + (part * parts + other) * TILE
            ours = grad + other * LANES * LANES
            theirs = x + part * LANES * OUTPUTS
            matmul_tile(out, tile, s.outputs, ours, s.inputs, theirs, LANES)


@kernel
def add_conv_gradient(
    t: TrunkWeightArrays, s: GradScratch, x: FloatRows, grad: FloatRows, out: Floats, start: int
) -> None:
    """Add the gradient of the weights of a convolution of x, given that of its result."""
    transpose_panels(x, OUTPUTS, s.inputs)
    transpose_panels(grad, LANES, s.outputs)
    channels = len(s.turned) // LANES
    for cell in range(len(x)):
        for pair in range(t.first[cell], t.first[cell + 1]):
            offset = t.seen[pair][0]
            tap = t.seen[pair][1]
            add_outer_product(s, cell * channels * LANES, offset, channels, out, start + tap * channels**2)


@kernel
def block_backward(
    t: TrunkWeightArrays,
    s: GradScratch,
    block: int,
    active: FloatRows,
    hidden: FloatRows,
    out: Floats,
    biases: FloatRows,
) -> None:
    """Turn the gradient of x after a block into that before it; add those of its weights to `out` and `biases`."""
    matrices = t.blocks[block]
    channels = len(s.turned) // LANES
    shift = s.shift[0]
    add_bias_gradient(s.x, biases[2 * block + 1])
    add_conv_gradient(t, s, hidden, s.x, out, matrices[at.SECOND])
    convolve(t, s.x, matrices[at.SECOND], s.nothing, s.hidden, False)
    relu_backward(s.hidden, hidden)
    for i in range(len(shift)):
        shift[i] = 0.0
    add_bias_gradient(s.hidden, shift)
    add_bias_gradient(s.shift, biases[2 * block])
    add_conv_gradient(t, s, active, s.hidden, out, matrices[at.FIRST])
    convolve(t, s.hidden, matrices[at.FIRST], s.nothing, s.active, False)
    if matrices[at.POOL] != at.NONE:
        mean_max_pool(active, s.pooled)
        transpose_panels(s.pooled, OUTPUTS, s.inputs)
        transpose_panels(s.shift, LANES, s.outputs)
        add_outer_product(s, 0, 0, 2 * channels, out, matrices[at.POOL])
        for row in range(2):
            grad = s.of_pooled[row]
            for i in range(len(grad)):
                grad[i] = 0.0
            add_matmul(t, s.shift, 0, channels, matrices[at.POOL] + row * channels**2, grad)
        pool_backward(active, s.pooled, s.of_pooled, s.ties, s.active)
    relu_backward(s.active, active)
    for cell in range(len(s.x)):
        add_row(s.x[cell], s.active[cell])


@kernel
def stem_backward(
    t: TrunkWeightArrays, s: GradScratch, cells: Rows, start: int, count: int, table: FloatRows, shift: FloatRows
) -> None:
    """The gradient of the first layer, from that of x."""
    channels = len(s.turned) // LANES
    for cell in range(len(s.x)):
        transpose(s.turned, s.x[cell], channels, LANES)
        for lane in range(count):
            seen = cells[start + lane]
            row = s.turned[lane * channels : (lane + 1) * channels]
            add_row(shift[start + lane], row)
            for field in range(len(t.fields)):
                value = min(seen[field * len(s.x) + cell], t.fields[field][1])
                if value >= t.fields[field][2]:
                    add_row(table[t.fields[field][0] + value], row)


@entry("trunk slopes bytes kept floats_rows floats_rows floats_rows floats_rows floats floats_rows")
def trunk_backward(
    t: TrunkWeightArrays, s: GradScratch, cells: Rows, saved: Activations, out: FloatRows, pooled: FloatRows,
    shift: FloatRows, table: FloatRows, matrices: Floats, biases: FloatRows,
) -> None:  # fmt: skip
    """Add to the last four the gradients of the weights, given those of trunk_forward's `out` and `pooled`.

    `t` has the matrices with inputs and outputs exchanged, and for each cell the cells that read it. Gradients of
    matrices are [tap][part of inputs][part of outputs][OUTPUTS][LANES], those of biases [channel][lane].
    """
    steps = 2 * len(t.blocks)
    for group in range(len(saved)):
        start = group * LANES
        count = min(LANES, len(cells) - start)
        pack_lanes(out, s.turned, s.x, start, count)
        pack_lanes(pooled, s.turned, s.of_pooled, start, count)
        mean_max_pool(saved[group][steps], s.pooled)
        pool_backward(saved[group][steps], s.pooled, s.of_pooled, s.ties, s.x)
        relu_backward(s.x, saved[group][steps])
        for behind in range(1, len(t.blocks) + 1):
            block = len(t.blocks) - behind
            active = saved[group][2 * block]
            hidden = saved[group][2 * block + 1]
            block_backward(t, s, block, active, hidden, matrices, biases)
        stem_backward(t, s, cells, start, count, table, shift)
